package wire

import (
	"errors"
	"math"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
)

// A form is how the API writes a type. Rare and small documents are encoded with reflection, in the
// forms of all their parts.
type form struct {
	marshal   *json.Marshalers
	unmarshal *json.Unmarshalers
}

// forms has the forms of the types of package oncelog. Most of them are structs with the same
// fields and the names of the API, so Go can convert one to the other.
var forms = newForms(
	form{json.MarshalToFunc(marshalTime), json.UnmarshalFromFunc(unmarshalTime)},
	form{json.MarshalToFunc(marshalDuration), json.UnmarshalFromFunc(unmarshalDuration)},
	like(func(s *oncelog.Stats) any { return (*statsDocument)(s) }),
	like(func(t *oncelog.TopicStats) any { return (*topicDocument)(t) }),
	like(func(c *oncelog.Cluster) any { return (*clusterDocument)(c) }),
	like(func(h *oncelog.Health) any { return (*healthDocument)(h) }),
	like(func(c *oncelog.LostChange) any { return (*lostChangeDocument)(c) }),
	like(func(m *oncelog.Member) any { return (*memberDocument)(m) }),
	like(func(d *oncelog.Departure) any { return (*departureDocument)(d) }),
	like(func(s *oncelog.Sample) any { return (*sampleDocument)(s) }),
	like(func(h *oncelog.History) any { return (*historyDocument)(h) }),
	like(func(f *oncelog.Frame) any { return (*frameDocument)(f) }),
	like(func(c *oncelog.ConsumerClaim) any { return (*claimDocument)(c) }),
	like(func(e *oncelog.FailingEvent) any { return (*failingEvent)(e) }),
	like(func(l *oncelog.DeadLetter) any { return (*deadLetterDocument)(l) }),
	like(func(a *oncelog.Acked) any { return (*ackedDocument)(a) }),
	like(func(r *oncelog.RetentionRule) any { return (*ruleDocument)(r) }),
	like(func(s *oncelog.Schema) any { return (*schemaDocument)(s) }),
	like(func(f *oncelog.FieldError) any { return (*faultDocument)(f) }),
	like(func(s *oncelog.Skipped) any { return (*skippedDocument)(s) }),
	like(func(w *oncelog.Warning) any { return (*warningDocument)(w) }),
	like(func(t *access.Token) any { return (*tokenDocument)(t) }),
	copied(newErasureRecordDocument, (*erasureRecordDocument).record),
	copied(newChangeDocument, (*changeDocument).change),
	copied(newConsumerDocument, (*consumerDocument).consumer),
)

// like returns the form of a type that looks like the struct that as returns for it.
func like[T any](as func(*T) any) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return json.MarshalEncode(e, as(v)) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error { return json.UnmarshalDecode(d, as(v)) }),
	}
}

// copied returns the form of a type whose document has other fields.
func copied[T, D any](document func(*T) D, value func(*D) T) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return json.MarshalEncode(e, document(v)) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error {
			var doc D
			err := json.UnmarshalDecode(d, &doc)
			*v = value(&doc)
			return err
		}),
	}
}

func newForms(all ...form) json.Options {
	var marshal []*json.Marshalers
	var unmarshal []*json.Unmarshalers
	for _, f := range all {
		marshal, unmarshal = append(marshal, f.marshal), append(unmarshal, f.unmarshal)
	}
	return json.JoinOptions(json.WithMarshalers(json.JoinMarshalers(marshal...)), json.WithUnmarshalers(json.JoinUnmarshalers(unmarshal...)))
}

// unitOf returns the unit of a time or a duration in the API. Times are text if their unit is a
// second.
func unitOf(field jsontext.Pointer) time.Duration {
	switch field.LastToken() {
	case "at", "seen_at", "clock", "token_expires_at", "certificate_expires_at", "p50", "p99":
		return time.Millisecond
	}
	return time.Second
}

// marshalTime writes the milliseconds since 1970, and 0 for the zero time.
func marshalTime(e *jsontext.Encoder, t *time.Time) error {
	switch {
	case unitOf(e.StackPointer()) == time.Second:
		return errors.ErrUnsupported
	case t.IsZero():
		return e.WriteToken(jsontext.Int(0))
	}
	return e.WriteToken(jsontext.Int(t.UnixMilli()))
}

func unmarshalTime(d *jsontext.Decoder, t *time.Time) error {
	if d.PeekKind() != jsontext.KindNumber {
		return errors.ErrUnsupported
	}
	var ms int64
	err := json.UnmarshalDecode(d, &ms)
	if *t = time.UnixMilli(ms).UTC(); ms == 0 {
		*t = time.Time{}
	}
	return err
}

// marshalDuration writes two decimals.
func marshalDuration(e *jsontext.Encoder, d *time.Duration) error {
	n := float64(*d) / float64(unitOf(e.StackPointer()))
	return e.WriteToken(jsontext.Float(math.Round(n*100) / 100))
}

func unmarshalDuration(d *jsontext.Decoder, v *time.Duration) error {
	var n float64
	err := json.UnmarshalDecode(d, &n)
	*v = time.Duration(math.Round(n*100)) * (unitOf(d.StackPointer()) / 100)
	return err
}

func appendDocument(dst []byte, doc any) ([]byte, error) {
	text, err := json.Marshal(doc, forms)
	return append(dst, text...), err
}

// appendText is appendDocument for documents that have only texts, numbers and truth values. It
// replaces invalid UTF-8, which a message can contain, so there are no errors.
func appendText(dst []byte, doc any) []byte {
	text, _ := json.Marshal(doc, forms, jsontext.AllowInvalidUTF8(true))
	return append(dst, text...)
}

func decode[T any](text []byte) (v T, err error) {
	err = json.Unmarshal(text, &v, forms)
	return v, err
}
