// Package conflicts tells real conflicts from retries that only spell their payload differently, and makes the
// real ones known.
//
// The state machine compares hashes of the payloads' bytes, and that is a stored format. So the node that has
// received an event takes a second look after the fact. It only changes the event's receipt, never the log.
package conflicts

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/loglimit"
	"github.com/oncelog/oncelog/node/internal/recent"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// maxTopics limits the status, which nodes exchange every second, and the series of the metrics.
const maxTopics = 10

// Store has this node's copy of the log.
type Store interface {
	LastID() uint64
	EventsAt(ctx context.Context, ids []uint64) iter.Seq2[oncelog.Record, error]
}

// Rechecker rechecks the conflicts of the events that one node has received. It's safe for concurrent use.
type Rechecker struct {
	Store Store
	// CatchUp waits until Store has every event that was acknowledged before the call.
	CatchUp func(context.Context) error
	Logger  *slog.Logger

	topics recent.List[string, oncelog.TopicConflicts]
	lines  loglimit.Limiter
}

// Recheck clears Conflict in the outcome of each record whose payload is the same JSON value as the stored one. A
// conflict remains if the stored event was removed or erased. After an error, some conflicts are undecided.
func (r *Rechecker) Recheck(ctx context.Context, records []byte, outcomes []store.Outcome) error {
	retries := make(map[uint64][]retry)
	for i, e := range store.SplitRecords(records) {
		if o := &outcomes[i]; o.Conflict {
			retries[o.ID] = append(retries[o.ID], retry{e.Payload, o})
		}
	}
	if len(retries) == 0 {
		return nil
	}
	if err := r.compare(ctx, retries); err != nil {
		return fmt.Errorf("compare an event with the stored event that has the same event_id: %w", err)
	}
	return nil
}

// retry is a record whose payload has other bytes than the stored one.
type retry struct {
	payload []byte
	outcome *store.Outcome
}

// compare decides the retries of the event at each position. It follows the log's order, so each block is read once.
func (r *Rechecker) compare(ctx context.Context, retries map[uint64][]retry) error {
	ids := slices.Sorted(maps.Keys(retries))
	// The leader may have responded before this node has applied the events.
	if r.Store.LastID() < ids[len(ids)-1] {
		if err := r.CatchUp(ctx); err != nil {
			return err
		}
	}
	for stored, err := range r.Store.EventsAt(ctx, ids) {
		if err != nil {
			return err
		}
		for _, again := range retries[stored.ID] {
			again.outcome.Conflict = !sameValue(again.payload, stored.Payload)
		}
	}
	return nil
}

// Report remembers and logs the conflicts among the outcomes of records. It never mentions an event_id or a
// payload, because that would outlive an erasure.
func (r *Rechecker) Report(records []byte, outcomes []store.Outcome) {
	for i, e := range store.SplitRecords(records) {
		if !outcomes[i].Conflict {
			continue
		}
		topic := string(e.Topic)
		r.topics.Add(topic, maxTopics, func(t *oncelog.TopicConflicts) {
			*t = oncelog.TopicConflicts{Topic: topic, Count: t.Count + 1, Position: outcomes[i].ID, At: time.Now().UTC()}
		})
		if skipped, ok := r.lines.Allow(time.Minute); ok {
			r.Logger.Warn("an event was not stored, because its event_id is in use with another payload",
				"topic", topic, "position", outcomes[i].ID, "not_logged", skipped)
		}
	}
}

// Recent returns the topics with reported conflicts in the last day, or nil if there are none.
func (r *Rechecker) Recent() *oncelog.ConflictStatus {
	topics := r.topics.Values()
	if topics == nil {
		return nil
	}
	return &oncelog.ConflictStatus{Topics: topics}
}
