package eventfile

import (
	"cmp"
	"fmt"
	"strings"
	"time"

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
	// Time has the fields with the timestamp, whose values are joined with spaces. Without them, all events have
	// Timestamp. If that is zero too, they have the time in the field "timestamp" if any payload has one, and
	// otherwise the time of their publication. With Lines, that is decided for each line.
	Time      []Field
	Timestamp time.Time
	// IsNow gives each event the time of its publication, even if it has the field "timestamp".
	IsNow bool
	// Numbers and Booleans are the columns of a table whose cells don't become strings.
	Numbers, Booleans []Field
	// Decimal is the decimal mark of the Numbers. If it's zero, the mark is a point, and a number that
	// could also be read with a comma is invalid.
	Decimal DecimalMark
	// Trim removes the white space around each cell of a table.
	Trim bool

	dates *dates
}

// with returns a copy for one pass over an input.
func (p *Payloads) with(d *dates) *Payloads {
	copied := *p
	copied.dates = d
	return &copied
}

func (p *Payloads) hasTypes() bool { return len(p.Numbers)+len(p.Booleans) > 0 }

// acceptsUnfinished warns about a last line without a line break, and reports whether to publish it. Many whole
// files end that way, but so does a file that is still being written, where "acme,25" may become "acme,2500".
func (o *Options) acceptsUnfinished(line int, found *findings) bool {
	switch {
	case o.Payloads != nil && o.Payloads.WholeLines:
		found.say("line %d has no line break yet, so it's left out", line)
		return false
	case o.IsGrowing != nil && o.IsGrowing():
		found.say("line %d has no line break yet, and the file is still being written, so it's left for the next run", line)
		return false
	case o.Payloads != nil:
		found.say("line %d has no line break, so it may be incomplete; for a file that is still being written, add --whole-lines", line)
	}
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

// timeFields returns the fields with the timestamp. They are only known after the first payload.
func (p *Payloads) timeFields() []Field {
	if len(p.Time) > 0 {
		return p.Time
	}
	return p.dates.implied
}

func (p *Payloads) timeOf(payload []byte) (time.Time, error) {
	if err := p.dates.imply(payload); err != nil {
		return time.Time{}, err
	}
	if len(p.timeFields()) == 0 {
		return cmp.Or(p.Timestamp, time.Now()), nil
	}
	at, err := p.dates.in(payload, p.timeFields())
	if err != nil && len(p.Time) == 0 {
		return at, fmt.Errorf("%w; %s", err, adviceOnNow)
	}
	return at, err
}

var withEscapedSlashes = strings.NewReplacer("~", "~0", "/", "~1").Replace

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
			parts[i] = withEscapedSlashes(value)
		}
	}
	return strings.Join(parts, "/"), nil
}
