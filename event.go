package oncelog

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"time"
	"unicode/utf8"
)

// Event is a published event. It has the JSON format of the API.
type Event struct {
	// Topic and EventID form the event's [Key].
	Topic   string `json:"topic"`
	EventID string `json:"event_id"`
	// Timestamp is when the event happened, according to its publisher. The log isn't sorted by it.
	Timestamp time.Time `json:"timestamp"`
	// Source names the sender of the event.
	Source string `json:"source"`
	// Payload is one JSON object without white space between its tokens. [json.Marshal] escapes <,
	// > and & in it, which results in a different payload. To keep these characters, call
	// [json.Encoder.SetEscapeHTML] with false.
	Payload json.RawMessage `json:"payload"`
	// Limits makes the log refuse the event if it would take a [Meter] above a total. Limits aren't
	// stored, and a retry may have other ones.
	Limits Limits `json:"limits,omitempty"`
}

// NewEvent returns an event with the current time, a new event_id and this machine's hostname as
// its source. The payload is a JSON object as a string or []byte, or a value that [json.Marshal]
// turns into one, such as a struct or a map.
//
// If publishing fails, retry with the same Event. A second call of NewEvent returns an event with
// another event_id, so the log would store both.
func NewEvent(topic string, payload any) (Event, error) {
	text, err := encodePayload(payload)
	if err != nil {
		return Event{}, err
	}
	source, err := os.Hostname()
	if err != nil {
		return Event{}, fmt.Errorf("the name of this machine: %w", err)
	}
	e := Event{
		Topic: topic, EventID: rand.Text(), Timestamp: time.Now().Round(0).UTC(), // without the monotonic clock
		Source: source, Payload: text,
	}
	return e, e.Validate()
}

// encodePayload returns the payload of [NewEvent] as JSON.
func encodePayload(payload any) (json.RawMessage, error) {
	switch text := payload.(type) {
	case string:
		payload = json.RawMessage(text)
	case []byte:
		payload = json.RawMessage(text)
	}
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(payload); err != nil {
		return nil, fmt.Errorf("the payload: %w", err)
	}
	if text.Bytes()[0] != '{' {
		return nil, &ValidationError{Fields: []FieldError{{Pointer: "/payload", Detail: "must be a JSON object"}}}
	}
	return bytes.TrimSpace(text.Bytes()), nil
}

// Key identifies an event. The log stores at most one event per key.
type Key struct {
	Topic   string
	EventID string
}

// Key returns the event's key.
func (e *Event) Key() Key { return Key{Topic: e.Topic, EventID: e.EventID} }

// Record is a stored event. It has the JSON format of the API.
type Record struct {
	// ID is the event's position in the log: 1, 2, 3 and so on without gaps. It's the same on every
	// node.
	ID uint64 `json:"id"`
	Event
	// ProcessedAt is when the leader received the event, according to the leader's clock. If that
	// clock is more than a second behind, the clocks of a majority count instead.
	ProcessedAt time.Time `json:"processed_at"`
}

// Validate returns a [*ValidationError] that lists the errors of all fields, an error that matches
// [ErrTooLarge], or nil. It checks the names, the range of the timestamp and the size of the
// payload. It doesn't check that the payload is one JSON object without white space between its
// tokens, or the limits: only a node knows the meters.
func (e *Event) Validate() error {
	var f faults
	f.add("/topic", nameFault(e.Topic))
	f.add("/event_id", nameFault(e.EventID))
	f.add("/timestamp", timestampFault(e.Timestamp))
	f.add("/source", nameFault(e.Source))
	f.check(len(e.Payload) > 0, "/payload", "is required")
	if err := f.err(""); err != nil {
		return err
	}
	if len(e.Payload) > MaxPayloadBytes {
		return fmt.Errorf("payload of %d bytes: %w (at most %d)", len(e.Payload), ErrTooLarge, MaxPayloadBytes)
	}
	return nil
}

// Validate returns a [*ValidationError] unless an event can have this key.
func (k Key) Validate() error {
	var f faults
	f.add("/topic", nameFault(k.Topic))
	f.add("/event_id", nameFault(k.EventID))
	return f.err("key")
}

// nameFault describes what is wrong with a topic, an event_id or a source. It returns "" if nothing
// is.
func nameFault(s string) string {
	switch {
	case s == "":
		return "must not be empty"
	case len(s) > MaxNameBytes:
		return fmt.Sprintf("is %d bytes long; at most %d are allowed", len(s), MaxNameBytes)
	}
	for i, r := range s {
		if r < 0x20 || (r >= 0x7f && r <= 0x9f) {
			return fmt.Sprintf("has the control character %U at byte %d", r, i)
		}
		if r == utf8.RuneError {
			if _, size := utf8.DecodeRuneInString(s[i:]); size == 1 {
				return fmt.Sprintf("is not valid UTF-8 at byte %d", i)
			}
		}
	}
	return ""
}

// Status reports whether a published event was new.
type Status uint8

// A published event has one of these values.
const (
	// Stored means that the event was new. The log stores exactly one event per key.
	Stored Status = iota + 1
	// Duplicate means that the log already had an event with the same key.
	Duplicate
	// Refused means that the event, or an earlier one with the same key, didn't pass one of its [Limits].
	// It has no position, and no event with its key will ever be stored.
	Refused
)

// Refundable is the status of a [Refund] that would be stored if it weren't a dry run. No published event has it.
const Refundable = Refused + 1

// String returns the API's name for s. The zero Status, which a failed publication has, is
// "unknown".
func (s Status) String() string {
	switch s {
	case Stored:
		return "stored"
	case Duplicate:
		return "duplicate"
	case Refused:
		return "refused"
	case Refundable:
		return "refundable"
	}
	return "unknown"
}

// Receipt acknowledges a published event. A majority of the nodes has the event, or its refusal, on
// disk.
type Receipt struct {
	Key
	Status Status
	// ID is the position of the stored event. For a duplicate, it's the position of the first event
	// with the same key.
	ID uint64
	// Conflict reports whether a duplicate has another payload than the stored event, which doesn't
	// change. While that event is kept, the payloads are compared as JSON values.
	Conflict bool
	// Meter is the meter that refused the event. If the event exceeds several limits, it's the first
	// name in byte order. A repeated refusal only names it if the event has limits.
	Meter string
	// Totals has the total of the event's row for each of its limits. It includes the event if that is
	// stored, and may include later events if the event was retried.
	Totals MeterTotals
	// Left has each limit minus that total, and minus what is held in the row. It can be negative. For a
	// meter with [Meter.Grants], it's the room that remains at the event's timestamp.
	Left MeterTotals
	// Resets is when the window of the row that refused the event ends, in UTC. It's zero if Meter is "",
	// or has no window.
	Resets time.Time
	// MeterRemoved means that the event wasn't refused for its amount: the meter of one of its limits was
	// removed while the event was on its way, or changed so that it no longer counts the event. Resets is zero then.
	MeterRemoved bool
	// Balances is only set for a refused event. It has the [Balance.Amount] at the event's timestamp for each
	// of its limits on a meter with [Meter.Grants]. If that covers the event, only open holds were in the way.
	Balances MeterTotals
	// WindowExpired is like MeterRemoved, but the meter had just stopped keeping the event's window; see [Meter.Keep].
	WindowExpired bool
	// WindowEnds has the end of the row's window for each meter in Left that has windows.
	WindowEnds MeterTimes
	// RetryAt is when the windows of all limits that a refused event exceeds have ended. It promises no room. It's
	// zero if new windows won't help, because one of these limits has no window, or is below the event's amount.
	RetryAt time.Time
	// RefusedEarlier means that Meter has room for the event now, but an earlier attempt with its key was refused,
	// which is final.
	RefusedEarlier bool
	// Erased means that the event is a duplicate of an erased event. Conflict is then false for any payload, so nothing
	// shows whether the stored event was yours.
	Erased bool
}

// Err returns a [*ConflictError] if the event wasn't stored because the log has another payload for
// its key, and an [*OverLimitError] if it was refused. Otherwise, it returns nil.
func (r Receipt) Err() error {
	if r.Status == Refused {
		return &OverLimitError{
			Key: r.Key, Meter: r.Meter, Totals: r.Totals, Left: r.Left, Resets: r.Resets, MeterRemoved: r.MeterRemoved,
			Balances: r.Balances, WindowExpired: r.WindowExpired, WindowEnds: r.WindowEnds, RetryAt: r.RetryAt,
			RefusedEarlier: r.RefusedEarlier,
		}
	}
	if !r.Conflict {
		return nil
	}
	return &ConflictError{Key: r.Key, ID: r.ID}
}

// Receipt returns the receipt of the refused event. It's the inverse of [Receipt.Err]. A receipt has no
// field for [OverLimitError.Hold].
func (e *OverLimitError) Receipt() Receipt {
	return Receipt{
		Key: e.Key, Status: Refused, Meter: e.Meter, Totals: e.Totals, Left: e.Left, Resets: e.Resets, MeterRemoved: e.MeterRemoved,
		Balances: e.Balances, WindowExpired: e.WindowExpired, WindowEnds: e.WindowEnds, RetryAt: e.RetryAt,
		RefusedEarlier: e.RefusedEarlier,
	}
}

// These limits apply to requests, and bound the memory that a request needs. Sizes are in bytes
// after decompression.
const (
	// MaxNameBytes is the maximum length of a topic, an event_id and a source. None of them may be
	// empty.
	MaxNameBytes = 255
	// MaxPayloadBytes is the maximum size of a payload, without white space between its tokens.
	MaxPayloadBytes = 1 << 20
	// MaxPayloadDepth is how deeply objects and arrays may be nested in a payload. The payload
	// itself is the first level.
	MaxPayloadDepth = 64
	// MaxBatchEvents is the maximum number of events in a batch.
	MaxBatchEvents = 100_000
	// MaxBodyBytes is the maximum size of a request body that isn't a stream.
	MaxBodyBytes = 32 << 20
	// MinYear is the first valid year of a timestamp, in UTC. 64-bit nanoseconds can represent all
	// years from MinYear to MaxYear.
	MinYear = 1678
	// MaxYear is the last valid year of a timestamp, in UTC.
	MaxYear = 2261
)
