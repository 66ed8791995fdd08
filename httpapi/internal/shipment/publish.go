package shipment

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Publisher stores a batch of events, and returns a receipt for each. If it returns an
// [oncelog.ValidationError], the records that the error names are rejected, and the others are
// published again.
type Publisher func(context.Context, []oncelog.Event) ([]oncelog.Receipt, error)

// Publish stores the events in order, and completes the results. After an error, the first events
// may be stored. A retry of the request then finds them to be duplicates, unless their ids are random.
func (s *Shipment) Publish(ctx context.Context, publish Publisher) error {
	// The response may wait a long time for its client, and needs only the results.
	defer func() { s.events, s.body, s.parts = nil, nil, nil }()
	if !s.inParts {
		return publish.batch(ctx, s.Results, s.events)
	}
	w := &partWriter{results: s.Results, publish: func(results []Result, events []oncelog.Event) error {
		return publish.batch(ctx, results, events)
	}}
	s.parts = w
	err := s.decode(s, s.body)
	if err == nil {
		err = w.flush()
	}
	// The decoder may have taken the log's error for its own, such as an io.EOF.
	if w.err != nil {
		err = w.err
	}
	if err != nil && w.done > 0 {
		return fmt.Errorf("after the first %d of %d records were handled: %w", w.done, len(s.Results), err)
	}
	return err
}

// A part ends when it has partEvents or partBytes. Larger parts wouldn't be faster, because a node
// sends the events of one request to the leader 2 MiB at a time.
const (
	partEvents = 20_000
	partBytes  = 2 << 20
)

// partWriter publishes records whose results already have their keys and faults.
type partWriter struct {
	publish func([]Result, []oncelog.Event) error
	// results[:done] are complete, and results[done:next] belong to the current part.
	results    []Result
	done, next int
	// events has the events of the current part, and size is the memory for their texts.
	events []oncelog.Event
	size   int
	// err is the error of the last part.
	err error
}

// add adds the event of the next record, and publishes the part if it is full.
func (w *partWriter) add(e oncelog.Event) error {
	e.Topic = w.results[w.next].Topic
	e.EventID = w.results[w.next].EventID
	w.events = append(w.events, e)
	w.size += cap(e.Payload) + len(e.Source)
	w.next++
	if len(w.events) < partEvents && w.size < partBytes {
		return nil
	}
	return w.flush()
}

// skip passes over a rejected record.
func (w *partWriter) skip() { w.next++ }

func (w *partWriter) flush() error {
	w.err = w.publish(w.results[w.done:w.next], w.events)
	if w.err != nil {
		return w.err
	}
	w.done = w.next
	w.events = w.events[:0]
	w.size = 0
	return nil
}

// batch stores events that fit in a batch. open has their results, and those of rejected records.
func (publish Publisher) batch(ctx context.Context, open []Result, events []oncelog.Event) error {
	small := false
	for len(events) > 0 {
		next := events
		if small {
			next = smallBatch(next)
		}
		receipts, err := publish(ctx, next)
		if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
			// In a large batch, each payload gets fewer steps for its schema. A shipper never retries a
			// rejected record, so only the result for a small batch counts.
			if len(smallBatch(next)) < len(next) && slices.ContainsFunc(invalid.Fields, isInPayload) {
				small = true
				continue
			}
			if kept := reject(open, events, wire.ErrorsByEvent(invalid.Fields), reasonOf(err)); len(kept) < len(events) {
				if ctx.Err() != nil {
					return oncelog.ErrNotApplied
				}
				events = kept
				continue
			}
		}
		if err != nil {
			return err
		}
		for ; len(receipts) > 0; open = open[1:] {
			if r := &receipts[0]; open[0].Fault == "" {
				open[0] = Result{Key: r.Key, ID: r.ID, Status: r.Status, Conflict: r.Conflict}
				receipts = receipts[1:]
			}
		}
		events = events[len(next):]
	}
	return nil
}

func isInPayload(f oncelog.FieldError) bool { return strings.Contains(f.Pointer, "/payload") }

// smallBatch returns the first events, up to the size at which a schema's budget starts to shrink.
func smallBatch(events []oncelog.Event) []oncelog.Event {
	const mostEvents, mostBytes = 1000, 2_000_000
	size := 0
	for i := range events {
		size += len(events[i].Payload)
		if i == mostEvents || size > mostBytes {
			return events[:i]
		}
	}
	return events
}

// reject rejects the events that have faults, given by their index, and returns the others. open has
// the results of the records that aren't published yet.
func reject(open []Result, events []oncelog.Event, faults map[int][]oncelog.FieldError, reason uint8) []oncelog.Event {
	// An error lists only the first events. Rejecting the other events of a forbidden topic too saves
	// up to a thousand attempts.
	forbidden := make(map[string]string)
	kept, index := events[:0], 0
	for i := range open {
		r := &open[i]
		if r.Fault != "" {
			continue
		}
		if own := faults[index]; own == nil {
			r.Fault = forbidden[r.Topic]
		} else {
			r.Fault = describe(own[0])
			if own[0].Pointer == "/topic" {
				forbidden[r.Topic] = r.Fault
			}
		}
		if r.Fault == "" {
			kept = append(kept, events[index])
		} else {
			r.reason = reason
		}
		index++
	}
	return kept
}
