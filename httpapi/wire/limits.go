package wire

import (
	"encoding/json"

	"github.com/oncelog/oncelog"
)

// limits decodes the limits of an event. It keeps a value that isn't a number, because only the log
// knows whether that matters: a retry of a stored event is a duplicate, whatever its limits are.
func (d *Decoder) limits(e *oncelog.Event) error {
	s := &d.scan
	d.member = "limits"
	if s.peek() != '{' {
		// Even null is an error. It usually comes from a failed lookup, which must not switch a limit off.
		d.addError(d.member, `must be a JSON object, such as {"tokens": 1000000}`)
		return s.skip()
	}
	return s.members(func(name []byte) (err error) {
		meter, value, at := string(name), "", s.pos
		if s.peek() == '"' {
			value, err = s.string()
		} else if err = s.skip(); err == nil {
			value = string(s.text[at:s.pos])
		}
		if e.Limits == nil {
			e.Limits = make(oncelog.Limits, 1)
		}
		if len(e.Limits) <= oncelog.MaxLimits { // one too many is enough for the error
			e.Limits[meter] = json.Number(value)
		}
		return err
	})
}

// appendLimits appends the member with an event's limits, if it has any.
func appendLimits(dst []byte, limits oncelog.Limits) []byte {
	if len(limits) == 0 {
		return dst
	}
	dst = append(dst, `,"limits":{`...)
	for _, meter := range limits.Meters() {
		dst = append(appendString(append(appendString(dst, meter), ':'), string(limits[meter])), ',')
	}
	return append(dst[:len(dst)-1], '}')
}

// appendTotalsAndLeft appends the members "totals" and "left", each unless it's zero.
func appendTotalsAndLeft(dst []byte, totals, left oncelog.MeterTotals) []byte {
	if !totals.IsZero() {
		dst = appendMeterTotals(append(dst, `,"totals":`...), totals)
	}
	if !left.IsZero() {
		dst = appendMeterTotals(append(dst, `,"left":`...), left)
	}
	return dst
}

// appendMeterTotals appends totals as an object. They must not be zero.
func appendMeterTotals(dst []byte, totals oncelog.MeterTotals) []byte {
	dst = append(dst, '{')
	for meter, total := range totals.All() {
		dst = append(appendString(append(appendString(dst, meter), ':'), total), ',')
	}
	return append(dst[:len(dst)-1], '}')
}

// meterTotals decodes what appendMeterTotals appends.
func (d *Decoder) meterTotals() (totals oncelog.MeterTotals, err error) {
	err = d.object(func(name []byte) error {
		meter := string(name)
		total, err := d.stringValue()
		totals = totals.With(meter, total)
		return err
	})
	return totals, err
}
