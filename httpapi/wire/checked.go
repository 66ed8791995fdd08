package wire

import (
	"fmt"

	"github.com/oncelog/oncelog"
)

// Checked returns a Go program's event as the log stores it: without white space between the tokens
// of its payload. It returns the same errors as [Decoder.Event], and a [*SyntaxError] also matches
// [*oncelog.ValidationError].
func Checked(e oncelog.Event) (oncelog.Event, error) {
	if len(e.Payload) > 0 { // Validate reports a missing payload
		payload, err := CompactPayload(e.Payload)
		if err != nil {
			return e, asInvalidEvent(err)
		}
		e.Payload = payload
	}
	return e, e.Validate()
}

// CheckedBatch returns the result of Checked for each event, in a new slice. A batch has the same
// limits as in the API: [oncelog.MaxBatchEvents], with [oncelog.MaxBodyBytes] of payload.
func CheckedBatch(events []oncelog.Event) ([]oncelog.Event, error) {
	size := 0
	for i := range events {
		size += len(events[i].Payload)
	}
	switch {
	case len(events) == 0:
		return nil, fmt.Errorf("%w: no events", oncelog.ErrInvalid)
	case len(events) > oncelog.MaxBatchEvents:
		return nil, fmt.Errorf("%d events: %w (at most %d)", len(events), oncelog.ErrTooLarge, oncelog.MaxBatchEvents)
	case size > oncelog.MaxBodyBytes:
		return nil, fmt.Errorf("%d bytes of payload: %w (at most %d)", size, oncelog.ErrTooLarge, oncelog.MaxBodyBytes)
	}
	checked := make([]oncelog.Event, len(events))
	for i, e := range events {
		var err error
		if checked[i], err = Checked(e); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	return checked, nil
}
