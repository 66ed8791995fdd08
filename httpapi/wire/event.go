package wire

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
)

// maxMembers limits the fields of an event, including unknown ones. With more fields, checking for
// duplicate names would take too much memory.
const maxMembers = 1000

// The fields of an event, as bits.
const (
	topicField = 1 << iota
	eventIDField
	timestampField
	sourceField
	payloadField

	allFields = payloadField<<1 - 1
)

var fieldNames = [...]string{"topic", "event_id", "timestamp", "source", "payload"}

// fieldSet records which fields of an event were read.
type fieldSet struct {
	// present has a bit for each field in the text. invalid has a bit for each field whose value
	// couldn't be decoded. The error of that field is already recorded.
	present, invalid uint8
	count            int
}

func (d *Decoder) event(e *oncelog.Event) error { return d.eventWith(e, nil) }

// eventWith decodes an event that may have more fields. Unless more is nil, it gets the name of each
// member first, and decodes the value if it knows that name.
func (d *Decoder) eventWith(e *oncelog.Event, more func(name []byte) (known bool, err error)) error {
	if d.scan.peek() != '{' {
		d.member = ""
		d.addError("", "must be a JSON object")
		return d.scan.skip()
	}
	var f fieldSet
	decode := func(name []byte) error {
		if more != nil {
			if known, err := more(name); known {
				return err
			}
		}
		return d.field(e, &f, name)
	}
	if err := d.scan.members(func(name []byte) error { return d.leaveMember(name, decode(name)) }); err != nil {
		return err
	}
	return d.validate(e, &f)
}

// leaveMember takes the outcome of decoding a member. It makes sure that an error blames this member, and that a later
// one doesn't.
func (d *Decoder) leaveMember(name []byte, err error) error {
	d.member = ""
	if err != nil {
		d.member = string(name)
	}
	return err
}

// field decodes one member of an event.
func (d *Decoder) field(e *oncelog.Event, f *fieldSet, name []byte) error {
	f.count++
	if f.count > maxMembers {
		d.member = ""
		d.addError("", fmt.Sprintf("has more than %d fields", maxMembers))
		return errStop
	}
	switch string(name) {
	case "topic":
		return d.text(&e.Topic, f, topicField)
	case "event_id":
		return d.text(&e.EventID, f, eventIDField)
	case "source":
		return d.text(&e.Source, f, sourceField)
	case "timestamp":
		return d.timestamp(e, f)
	case "payload":
		return d.payload(e, f)
	case "limits":
		return d.limits(e)
	case "id", "processed_at":
		if d.Stored {
			return d.scan.skip()
		}
	case "specversion":
		return d.rejectCloudEvent()
	}
	d.member = string(name)
	d.addError(d.member, unknownField(d.member))
	return d.scan.skip()
}

// rejectCloudEvent ends decoding with the single error that helps a publisher of CloudEvents.
func (d *Decoder) rejectCloudEvent() error {
	d.errors = errorList{}
	d.member = "specversion"
	if d.element == noElement {
		d.addError(d.member, "is of a CloudEvent, which POST /publish takes as application/cloudevents+json")
	} else {
		d.addError(d.member, "is of a CloudEvent; POST /publish/batch takes them as application/cloudevents-batch+json")
	}
	return errStop
}

func unknownField(name string) string {
	for _, known := range append(fieldNames[:], "limits") {
		if strings.EqualFold(known, name) {
			return fmt.Sprintf("is not a field of an event; its name is %q", known)
		}
	}
	if name == "holder" || name == "ttl" {
		return "is not a field of an event; send a hold to POST /holds, and leave this field out of its settlement"
	}
	return "is not a field of an event"
}

// text decodes a field that must be a string. Validate checks its value later.
func (d *Decoder) text(dst *string, f *fieldSet, field uint8) (err error) {
	f.present |= field
	if d.scan.peek() != '"' {
		return d.wrongType(f, field, "must be a string")
	}
	*dst, err = d.scan.string()
	return err
}

// timestamp decodes a timestamp: a string, or a number with a Unix time.
func (d *Decoder) timestamp(e *oncelog.Event, f *fieldSet) (err error) {
	f.present |= timestampField
	s := &d.scan
	before, text := len(s.out), ""
	switch next := s.peek(); {
	case next == '"':
		text, err = s.string()
	case next == '-' || isDigit(next):
		at := s.pos
		err = s.number()
		text = string(s.text[at:s.pos])
	default:
		return d.wrongType(f, timestampField, "must be a string, or a number with a Unix time")
	}
	if err != nil {
		return err
	}
	if e.Timestamp, err = oncelog.ParseTimestamp(text); err != nil {
		f.invalid |= timestampField
		d.addError("timestamp", fmt.Sprintf("%q %v", clip([]byte(text)), err))
	}
	// Nothing uses the text any longer, so its memory can be reused.
	s.out = s.out[:before]
	return nil
}

func (d *Decoder) payload(e *oncelog.Event, f *fieldSet) (err error) {
	f.present |= payloadField
	if d.scan.peek() != '{' {
		return d.wrongType(f, payloadField, "must be a JSON object")
	}
	d.member = "payload"
	e.Payload, err = d.scan.compact()
	return err
}

// wrongType records that a field's value has the wrong JSON type, and skips the value.
func (d *Decoder) wrongType(f *fieldSet, field uint8, detail string) error {
	f.invalid |= field
	d.member = fieldNames[bits.TrailingZeros8(field)]
	d.addError(d.member, detail)
	return d.scan.skip()
}

// validate checks an event that was completely decoded.
func (d *Decoder) validate(e *oncelog.Event, f *fieldSet) error {
	err := e.Validate()
	if err == nil && f.present == allFields {
		return nil
	}
	for i, name := range fieldNames {
		if f.present&(1<<i) == 0 {
			d.addError(name, "is required")
		}
	}
	var invalid *oncelog.ValidationError
	if !errors.As(err, &invalid) {
		return err
	}
	for _, fault := range invalid.Fields {
		i := slices.Index(fieldNames[:], strings.TrimPrefix(fault.Pointer, "/"))
		// A missing or undecodable field already has an error.
		if i >= 0 && f.present&^f.invalid&(1<<i) != 0 {
			d.addError(fieldNames[i], fault.Detail)
		}
	}
	return nil
}

func (d *Decoder) addError(member, detail string) { d.errors.add(d.element, member, detail) }
