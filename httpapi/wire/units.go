package wire

import (
	"errors"
	"math"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// timeForms returns the forms of times and durations in a document with this unit.
func timeForms(unit time.Duration) []form {
	marshalTime := func(e *jsontext.Encoder, t *time.Time) error {
		switch {
		case unit == time.Second:
			return errors.ErrUnsupported // the default is RFC 3339
		case t.IsZero():
			return e.WriteToken(jsontext.Int(0))
		}
		return e.WriteToken(jsontext.Int(t.UnixMilli()))
	}
	// Durations have two decimals.
	marshalDuration := func(e *jsontext.Encoder, d *time.Duration) error {
		return e.WriteToken(jsontext.Float(math.Round(float64(*d)/float64(unit)*100) / 100))
	}
	unmarshalDuration := func(d *jsontext.Decoder, v *time.Duration) error {
		var n float64
		err := json.UnmarshalDecode(d, &n)
		*v = time.Duration(math.Round(n*100)) * (unit / 100)
		return err
	}
	return []form{
		{json.MarshalToFunc(marshalTime), json.UnmarshalFromFunc(unmarshalTime)},
		{json.MarshalToFunc(marshalDuration), json.UnmarshalFromFunc(unmarshalDuration)},
	}
}

// unmarshalTime reads a time in either unit: a number is milliseconds since 1970, or 0 for the zero
// time.
func unmarshalTime(d *jsontext.Decoder, t *time.Time) error {
	if d.PeekKind() != jsontext.KindNumber {
		return errors.ErrUnsupported
	}
	var ms int64
	err := json.UnmarshalDecode(d, &ms)
	*t = time.UnixMilli(ms).UTC()
	if ms == 0 {
		*t = time.Time{}
	}
	return err
}
