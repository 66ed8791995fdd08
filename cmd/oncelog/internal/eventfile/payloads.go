package eventfile

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Payloads creates events from an input that contains only their payloads.
type Payloads struct {
	Topic, Source string
	// Limits are the limits of each event.
	Limits oncelog.Limits
	// Lines is set for a log file, in which each line is a payload or a message. IDs and Time then
	// apply to the lines that have these fields.
	Lines bool
	// Rows is set for a table without ids, whose ids come from a hash that starts with Seed. Don't skip an
	// invalid row then: correcting it would change the ids of all later rows.
	Rows bool
	Seed string
	// AnyOrder makes the ids of Rows independent of their order.
	AnyOrder bool
	// WholeLines leaves out the last line of a table or a log file if it has no line break.
	WholeLines bool
	// IDs are the fields that together identify a payload. Without Lines or Rows, there must be at least one.
	IDs []Field
	// Time is the field with the timestamp. If it is nil, all events have the same timestamp, or
	// the time of their publication if Timestamp is zero.
	Time      *Field
	Timestamp time.Time
	// Numbers and Booleans are the columns of a table whose cells don't become strings.
	Numbers, Booleans []Field
	// Decimal is the decimal mark of the Numbers. If it's zero, the mark is a point, and a number that
	// could also be read with a comma is invalid.
	Decimal DecimalMark
	// Trim removes the white space around each cell of a table.
	Trim bool

	parseTime timeParser
}

// with returns a copy for one pass over an input.
func (p *Payloads) with(parseTime timeParser) *Payloads {
	copied := *p
	copied.parseTime = parseTime
	return &copied
}

func (p *Payloads) hasTypes() bool { return len(p.Numbers)+len(p.Booleans) > 0 }

// acceptsUnfinished warns about a last line without a line break, and reports whether to publish it. Many whole
// files end that way, but so does a file that is still being written, where "acme,25" may become "acme,2500".
func (p *Payloads) acceptsUnfinished(line int, w *warnings) bool {
	if p.WholeLines {
		w.say("line %d has no line break yet, so it's left out", line)
		return false
	}
	w.say("line %d has no line break, so it may be incomplete; for a file that is still being written, add --whole-lines", line)
	return true
}

// event returns the event for a payload.
func (p *Payloads) event(text []byte) (oncelog.Event, error) { return p.identified(text, p.id) }

// identified returns the event for a payload, with the event_id that a function finds.
func (p *Payloads) identified(text []byte, id func(payload []byte) (string, error)) (e oncelog.Event, err error) {
	e = oncelog.Event{Topic: p.Topic, Source: p.Source, Limits: p.Limits}
	if e.Payload, err = wire.CompactPayload(text); err != nil {
		return e, err
	}
	if e.EventID, err = id(e.Payload); err != nil {
		return e, err
	}
	if e.Timestamp, err = p.timeOf(e.Payload); err != nil {
		return e, err
	}
	return e, e.Validate()
}

func (p *Payloads) timeOf(payload []byte) (time.Time, error) {
	if p.Time == nil {
		return cmp.Or(p.Timestamp, time.Now()), nil
	}
	value, _, err := p.Time.of(payload)
	if err != nil {
		return time.Time{}, err
	}
	at, err := p.parseTime(value)
	if err != nil {
		return at, fmt.Errorf("%s %.40q %w", p.Time, value, err)
	}
	return at, nil
}

// identify is the [identifier] of payloads.
func (p *Payloads) identify(payload []byte) error {
	if len(p.IDs) == 0 {
		return errors.New("no flag names the payload's id")
	}
	// In an invalid payload, such as one in Latin-1, every field would seem to be missing.
	if !jsontext.Value(payload).IsValid() {
		return errors.New("the payload isn't I-JSON")
	}
	_, err := p.id(payload)
	return err
}

// id returns the event_id of a payload. Several parts are joined with slashes, so a slash within a
// part is escaped as in a JSON pointer: otherwise, two payloads could get the same id.
func (p *Payloads) id(payload []byte) (string, error) {
	parts := make([]string, len(p.IDs))
	for i := range p.IDs {
		value, isNumber, err := p.IDs[i].of(payload)
		if err != nil {
			return "", err
		}
		if isNumber && strings.ContainsAny(value, "eE") {
			return "", fmt.Errorf("%s is %s, which lacks digits of the number; write all of them", &p.IDs[i], value)
		}
		parts[i] = value
		if len(p.IDs) > 1 {
			parts[i] = strings.NewReplacer("~", "~0", "/", "~1").Replace(value)
		}
	}
	return strings.Join(parts, "/"), nil
}
