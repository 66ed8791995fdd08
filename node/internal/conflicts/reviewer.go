// Package conflicts tells real conflicts from retries that only spell their payload differently, and makes the
// real ones known.
//
// The state machine compares hashes of the payloads' bytes, and that is a stored format. So the node that has
// received an event takes a second look after the fact. It only changes the event's receipt, never the log.
package conflicts

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/loglimit"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Store has this node's copy of the log.
type Store interface {
	LastID() uint64
	Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error]
}

// Reviewer reviews the conflicts of the events that one node has received. It's safe for concurrent use.
type Reviewer struct {
	Store Store
	// CatchUp waits until Store has every event that was acknowledged before the call.
	CatchUp func(context.Context) error
	Logger  *slog.Logger

	recent recent
	lines  loglimit.Limiter
}

// Review clears Conflict in the outcome of each record whose payload is the same JSON value as the stored one. A
// conflict remains if the stored event was removed or erased. After an error, some conflicts are undecided.
func (r *Reviewer) Review(ctx context.Context, records []byte, outcomes []store.Outcome) error {
	for i, e := range store.SplitRecords(records) {
		if !outcomes[i].Conflict {
			continue
		}
		stored, err := r.payloadAt(ctx, outcomes[i].ID)
		if err != nil {
			return fmt.Errorf("compare an event with event %d, which has the same event_id: %w", outcomes[i].ID, err)
		}
		outcomes[i].Conflict = !sameValue(e.Payload, stored)
	}
	return nil
}

// payloadAt returns the payload of the event at a position, or nil if the event is gone.
func (r *Reviewer) payloadAt(ctx context.Context, id uint64) ([]byte, error) {
	// The leader may have responded before this node has applied the event.
	if r.Store.LastID() < id {
		if err := r.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	for record, err := range r.Store.Events(ctx, oncelog.Query{After: id - 1, Before: id + 1, Limit: 1}) {
		if errors.Is(err, oncelog.ErrTrimmed) {
			break
		}
		return record.Payload, err
	}
	return nil, nil
}

// Report remembers and logs the conflicts among the outcomes of records. It never mentions an event_id or a
// payload, because that would outlive an erasure.
func (r *Reviewer) Report(records []byte, outcomes []store.Outcome) {
	for i, e := range store.SplitRecords(records) {
		if !outcomes[i].Conflict {
			continue
		}
		topic := string(e.Topic)
		r.recent.add(topic, outcomes[i].ID, time.Now())
		if skipped, ok := r.lines.Allow(time.Minute); ok {
			r.Logger.Warn("an event was not stored, because its event_id is in use with another payload",
				"topic", topic, "position", outcomes[i].ID, "not_logged", skipped)
		}
	}
}

// Recent returns the topics with reported conflicts in the last day, or nil if there are none.
func (r *Reviewer) Recent() *oncelog.ConflictStatus { return r.recent.status(time.Now()) }
