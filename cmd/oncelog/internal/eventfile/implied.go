package eventfile

import (
	"bytes"
	"fmt"
	"strings"
	"time"
)

const adviceOnNow = "to give the events the current time instead, add --timestamp now"

// lateTimeError is the error of the first payload with a time in the field "timestamp", if earlier ones had none.
type lateTimeError struct{ field Field }

func (e lateTimeError) Error() string {
	return fmt.Sprintf("%s has a time, but the events before it had none, and got the current time; "+
		"to skip those and publish the others with their own times, add --timestamp-from %[1]s --keep-going; %s",
		e.field.name, adviceOnNow)
}

// imply takes the timestamps from the field "timestamp" once a payload has a valid one.
func (d *dates) imply(payload []byte) error {
	if !d.mayImply {
		return nil
	}
	field, text := timestampIn(payload)
	switch zone := d.options.Zone; {
	case text != "" && !isValidTime(text):
		d.findings.doubt("--timestamp-from", "%s %.40q can't be read as a time, so the events would get the current time; "+
			"write it with an offset such as -08:00, or add --timestamp now", field.name, text)
	case text != "" && d.hasUntimed:
		return lateTimeError{field}
	case text != "":
		d.implied = []Field{field}
		d.mayImply = false
		return nil
	case d.options.DateOrder != "" || zone != nil && zone != time.UTC:
		d.findings.doubt("--timestamp-from", "the events get the current time, so --zone and --date-order have no effect; "+
			"add --timestamp-from with the field that has their time")
	}
	d.hasUntimed = true
	return nil
}

// ofLine returns the time in the field "timestamp" of a log's line, and reports whether to use it.
func (d *dates) ofLine(payload []byte) (time.Time, bool) {
	if !d.isPerLine {
		return time.Time{}, false
	}
	field, text := timestampIn(payload)
	if text == "" && d.options.DateOrder != "" {
		d.findings.warn("no timestamp", "line %d and others without the field timestamp get the current time, so --date-order has no "+
			"effect on them; add --timestamp-from with the field that has their time", d.findings.text.line)
	}
	if text == "" {
		return time.Time{}, false
	}
	at, err := d.parse(text)
	if err != nil {
		d.findings.warn("timestamp", "line %d and others like it get the current time, because %s %.40q %v",
			d.findings.text.line, field.name, text, err)
	}
	return at, err == nil
}

// timestampIn returns a payload's field "timestamp", in any case, and its text. The text is "" unless it's a time.
func timestampIn(payload []byte) (found Field, text string) {
	// This is much quicker than decoding a payload that lacks the field.
	if !bytes.Contains(payload, []byte(`tamp"`)) && !bytes.Contains(payload, []byte(`TAMP"`)) {
		return found, ""
	}
	for name, value := range members(payload) {
		// Of several spellings, the greatest wins, and "timestamp" is greater than all others.
		if !bytes.EqualFold(name, []byte("timestamp")) || string(name) < found.name {
			continue
		}
		field := Field{string(name), []string{string(name)}}
		if own, _, err := field.textOf(value); err == nil && isTime(own) {
			found, text = field, strings.TrimSpace(own)
		}
		if found.name == "timestamp" {
			break
		}
	}
	return found, text
}
