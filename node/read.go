package node

import (
	"context"
	"errors"
	"iter"
	"math"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/pin"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Events yields the stored events that q selects, up to the last event that existed when the
// iteration began. An error also ends the iteration: an [oncelog.ErrUnavailable] if c requests a
// linearizable read and no quorum replied in time.
func (s service) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		if err := s.prepare(ctx, c); err != nil {
			yield(oncelog.Record{}, err)
			return
		}
		s.aggregations.Events(ctx, q)(yield)
	}
}

// eventByKey returns the event with a topic and an event_id. The error is an [oncelog.ErrNotFound] if the log
// has no such event, an [oncelog.ErrTrimmed] if retention removed it, or an [oncelog.ErrErased].
func (s service) eventByKey(ctx context.Context, key oncelog.Key, c oncelog.Consistency) (oncelog.Record, error) {
	if key.EventID == "" { // The query would select any event of the topic.
		return oncelog.Record{}, oncelog.ErrNotFound
	}
	r, err := s.find(ctx, oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID}, c)
	if isGone(err) && s.isErasedKey(key) {
		err = oncelog.ErrErased
	}
	return r, err
}

// isGone reports whether an error of find could also mean that the event was erased.
func isGone(err error) bool {
	return errors.Is(err, oncelog.ErrNotFound) || errors.Is(err, oncelog.ErrTrimmed)
}

// find returns the event that q selects. If there is none, find repeats the query with
// [oncelog.Query.Whole], which fails if retention removed the event.
func (s service) find(ctx context.Context, q oncelog.Query, c oncelog.Consistency) (oncelog.Record, error) {
	q.Limit = 1
	for record, err := range s.Events(ctx, q, c) {
		return record, err
	}
	q.Whole = 1
	for record, err := range s.Events(ctx, q, oncelog.Stale) {
		return record, err
	}
	return oncelog.Record{}, oncelog.ErrNotFound
}

// Stats returns the log's counters and this node's progress.
func (s service) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	if err := s.prepare(ctx, c); err != nil {
		return oncelog.Stats{}, err
	}
	state, digest := s.group.FSM.State()
	stats := s.newStats(state.Applied, state.Counters, state.Retained)
	stats.Topics = state.Topics
	stats.Digest = digest.String()
	return stats, nil
}

// These constants limit the topics and consumers in a frame.
const (
	shownTopics    = 100
	shownConsumers = 8
)

// briefStats returns statistics that are cheap even with many topics: they include only the largest
// topics and no digest. It also returns the total number of topics.
func (n *Node) briefStats() (stats oncelog.Stats, all int) {
	progress := n.group.Store.Progress()
	stats = n.newStats(progress.Applied, progress.Counters, progress.Retained)
	stats.Topics, all = n.group.Store.LargestTopics(shownTopics)
	return stats, all
}

// newStats returns statistics without the topics and the digest.
func (n *Node) newStats(applied store.RaftPosition, c store.Counters, retained uint64) oncelog.Stats {
	stats := oncelog.Stats{
		Received:     c.Received,
		Unique:       c.Unique,
		Duplicates:   c.Duplicates,
		Conflicts:    c.Conflicts,
		Retained:     retained,
		AppliedIndex: applied.Index,
		Term:         n.group.CurrentTerm(),
		Node:         n.config.Name,
		Uptime:       time.Since(n.started),
	}
	if leader, known, _ := n.group.Leader(); known {
		stats.Leader = n.cluster.NameOf(leader)
	}
	return stats
}

// prepare waits until this node has applied everything that a read with consistency c must see.
func (n *Node) prepare(ctx context.Context, c oncelog.Consistency) error {
	if c == oncelog.Stale {
		return nil
	}
	if err := n.checkServing(oncelog.ErrUnavailable); err != nil {
		return err // the events since the backup are in the other cluster
	}
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	if err := n.group.CatchUp(ctx); err != nil {
		return err
	}
	return n.guard.Await(ctx)
}

// lineage returns the logs that this log continues, oldest first, followed by this log.
func (n *Node) lineage() (logs pin.Lineage) {
	// Read the cluster first: if it changes before the next read, it is the last of its own
	// ancestors.
	own, ancestors := n.group.FSM.Cluster(), n.group.FSM.Ancestors()
	if own == uuid.Nil {
		return nil
	}
	for _, a := range ancestors {
		logs = append(logs, pin.Ancestor{Log: a.Cluster.String(), Last: a.Events})
	}
	return append(logs, pin.Ancestor{Log: own.String(), Last: math.MaxUint64})
}
