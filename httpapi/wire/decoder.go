package wire

import (
	"errors"
	"fmt"

	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

// Decoder decodes texts of the API. The zero value is ready for use. A Decoder isn't safe for
// concurrent use. Reusing it saves allocations.
//
// The strings and payloads in its results are copies that never change, so the caller may reuse the
// text. But results that were decoded shortly after each other share memory, up to 16 KiB or the
// length of the text, and each of them keeps all of it alive. To keep a few strings for a long
// time, clone them.
type Decoder struct {
	// Stored makes Event and Batch also accept stored events: they ignore the fields id and
	// processed_at.
	Stored bool

	scan   scanner
	errors errorList
	// requests is set by the first call of request.
	requests json.Options
	// element and member are the position in the text, for the pointer of an error. element is
	// noElement outside a batch.
	element int
	member  string
	// faultyTopic is the topic of the first event with an error.
	faultyTopic string
}

// FaultyTopic returns the topic of the first faulty event, after a call has failed to decode events or holds. It's ""
// if that topic wasn't decoded, and it may be invalid.
func (d *Decoder) FaultyTopic() string { return d.faultyTopic }

// errStop ends decoding early. The decoder's errors have the reason.
var errStop = errors.New("stop")

// Event decodes one event: the body of a request or a line of a stream. If the text isn't a valid
// event, the error is a [*SyntaxError], an [oncelog.ErrInvalid] or an [oncelog.ErrTooLarge].
func (d *Decoder) Event(text []byte) (oncelog.Event, error) {
	var e oncelog.Event
	err := d.read(text, func() error { return d.event(&e) })
	if err != nil {
		d.faultyTopic = e.Topic
		return oncelog.Event{}, err
	}
	return e, nil
}

// Batch decodes an array of 1 to [oncelog.MaxBatchEvents] events and appends them to dst. It
// returns the same errors as Event, with pointers that begin with the event's index ("/3/source").
// On error, it appends nothing.
func (d *Decoder) Batch(dst []oncelog.Event, text []byte) ([]oncelog.Event, error) {
	events, err := d.readBatch(dst, text,
		"must be an array of events; one event per line needs Content-Type: application/x-ndjson", d.event)
	if err != nil {
		return events, err
	}
	if len(events) == len(dst) {
		empty := []oncelog.FieldError{{Detail: "must have at least one event"}}
		return events, &oncelog.ValidationError{Fields: empty, What: "batch"}
	}
	return events, nil
}

// readBatch decodes an array, and calls event to decode each element. rule is the error for a text
// that isn't an array.
func (d *Decoder) readBatch(
	dst []oncelog.Event, text []byte, rule string, event func(*oncelog.Event) error,
) ([]oncelog.Event, error) {
	events := dst
	var eventErr error
	err := d.read(text, func() error {
		if d.scan.peek() != '[' {
			return d.rejectNoArray(rule)
		}
		d.element = 0
		return d.scan.elements(func() error {
			switch {
			case d.errors.full: // there are more errors than a response can contain
				return errStop
			case d.element == oncelog.MaxBatchEvents:
				return fmt.Errorf("a batch of more than %d events: %w", oncelog.MaxBatchEvents, oncelog.ErrTooLarge)
			}
			events = append(events, oncelog.Event{})
			e, before := &events[len(events)-1], len(d.errors.fields)
			eventErr = event(e)
			if before == 0 && (eventErr != nil || len(d.errors.fields) > 0) {
				d.faultyTopic = e.Topic
			}
			if eventErr != nil {
				return eventErr
			}
			d.element++
			return nil
		})
	})
	if err != nil {
		clear(events[len(dst):])
		return dst, d.nameElement(err, eventErr)
	}
	return events, nil
}

// nameElement adds the current event's pointer to the error of a batch, if that event has ended decoding with eventErr.
func (d *Decoder) nameElement(err, eventErr error) error {
	fault := oncelog.FieldError{Pointer: pointerOf(d.element, d.member)}
	switch {
	case errors.Is(eventErr, ErrNotJSON):
		fault.Detail = "is " + err.Error()
	case errors.Is(eventErr, errTooLong):
		fault.Detail = fmt.Sprintf("has more than %d bytes", oncelog.MaxPayloadBytes)
	default:
		return err
	}
	return &elementError{err, fault}
}

// read decodes the whole text with one call of value, and returns the errors that it finds.
func (d *Decoder) read(text []byte, value func() error) error {
	d.errors = errorList{}
	d.element = noElement
	d.member = ""
	d.faultyTopic = ""
	s := &d.scan
	s.reset(text)
	defer s.release()
	s.skipSpace()
	err := value()
	if err == nil {
		err = s.end()
	}
	if err != nil {
		if encoding := otherEncoding(text); encoding != "" {
			return &SyntaxError{0, encoding}
		}
	}
	switch {
	case errors.Is(err, errTooDeep):
		d.errors.add(d.element, d.member, fmt.Sprintf("nests deeper than %d levels", oncelog.MaxPayloadDepth))
	case errors.Is(err, errTooLong):
		return fmt.Errorf("a value of more than %d bytes: %w", oncelog.MaxPayloadBytes, oncelog.ErrTooLarge)
	case err != nil && !errors.Is(err, errStop):
		return err
	}
	return d.errors.err()
}

// rejectNoArray reads a value that should be a batch but isn't an array. Several objects in a row
// aren't JSON, and are usually events on separate lines, so that error contains the rule too.
func (d *Decoder) rejectNoArray(rule string) error {
	s := &d.scan
	d.errors.what = "batch"
	d.addError("", rule)
	isObject := s.peek() == '{'
	if err := s.skip(); err != nil {
		return err
	}
	s.skipSpace()
	if isObject && s.peek() == '{' {
		return &SyntaxError{s.pos, "the text " + rule + "; a second object begins"}
	}
	return nil
}
