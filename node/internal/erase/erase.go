// Package erase erases events through the log, and purges them from this node's files.
//
// An entry of the Raft log requires a purge if it erases events, or carries the bytes of an erased
// event. A node is pending until it has purged both its store and its Raft log through the last such
// entry, which is [raftfsm.FSM.PurgeDue]. The store purges itself.
//
//   - erase.go turns a request into an entry.
//   - retries.go starts one purge for many retries of erased events.
//   - purge.go purges the Raft log.
//   - pending.go finds the nodes that are pending.
//   - expired.go purges what retention has removed, once a day.
package erase

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/catchup"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Eraser serves erasures on one node. Its methods may be called from any goroutine.
type Eraser struct {
	Group   *consensus.Group
	Cluster part.Cluster
	// Pause is how long retries of erased events are collected before one purge removes them all. It's also the
	// pause after a daily round has failed.
	Pause time.Duration
	// Patience is how long the Raft log keeps an erased event for a member that lacks its entry. A daily round
	// waits as long for such a member, but then keeps the entry.
	Patience time.Duration
	Tracker  *catchup.Tracker
	Logger   *slog.Logger
	// ClearReasons replaces the reasons for the failures of removed events, and returns the consumers where it can't yet.
	ClearReasons func(context.Context) (left []string, err error)

	// interrupted contains the events that the last call of lookUp has found, if it was interrupted.
	interrupted atomic.Pointer[[]store.ErasedEvent]
	// unlisted is the last entry through which this node has started a purge on its own, see startPurge.
	unlisted atomic.Uint64
	// mu guards heard, which is the last result of latestAnswers. It's never modified.
	mu    sync.Mutex
	heard map[uuid.UUID]membership.Answer
}

// Erase erases events. by names who asked for it.
func (e *Eraser) Erase(ctx context.Context, r oncelog.Erasure, by string) (done oncelog.Erased, err error) {
	if err := r.Validate(); err != nil {
		return done, err
	}
	if err := e.Cluster.CatchUp(ctx); err != nil {
		return done, err
	}
	events, err := e.plan(ctx, &r)
	if err != nil {
		return done, err
	}
	if r.Refused {
		if err := e.purgeRefused(ctx, by, r.Reason); err != nil {
			return done, err
		}
	}
	if r.Expired { // Workers' reasons for failures outlive the events that retention has removed.
		if done.ReasonsLeft, err = e.ClearReasons(ctx); err != nil {
			return done, err
		}
	}
	for more := len(events) > 0 || r.Expired; more; more = len(events) > 0 {
		n := min(len(events), raftfsm.MaxErasureEvents)
		plan := raftfsm.ErasurePlan{Events: events[:n], Expired: r.Expired, By: by, Reason: r.Reason}
		count, err := e.Cluster.Propose(ctx, raftfsm.NewErasure(plan))
		if errors.Is(err, raftfsm.ErrTooManyErased) {
			const remedy = "let retention remove the events, and then erase what has expired"
			field := oncelog.FieldError{
				Pointer: "/ids", Detail: fmt.Sprintf("are too many, because %v; %s", err, remedy),
			}
			return done, &oncelog.ValidationError{Fields: []oncelog.FieldError{field}, What: "erasure"}
		}
		if err != nil {
			return done, err
		}
		done.Count += count
		events = events[n:]
	}
	// A purge takes longer than this response, so there's no need to ask anyone.
	done.Pending = e.names(func(uuid.UUID) bool { return true })
	return done, nil
}

// purgeRefused has all nodes purge the holds and refused events from their Raft logs.
func (e *Eraser) purgeRefused(ctx context.Context, by, reason string) error {
	_, err := e.Cluster.Propose(ctx, raftfsm.NewErasureNote("purged holds and refused events", by, reason))
	return err
}

// plan returns the events that a request erases.
func (e *Eraser) plan(ctx context.Context, r *oncelog.Erasure) ([]store.ErasedEvent, error) {
	s, fsm := e.Group.Store, e.Group.FSM
	last, log := s.LastID(), fsm.Cluster().String()
	if r.Log != "" && r.Log != log {
		return nil, &oncelog.CursorAheadError{Last: e.sharedWith(r.Log), Log: log}
	}
	if len(r.IDs) > 0 && slices.Max(r.IDs) > last {
		return nil, &oncelog.CursorAheadError{Last: last, Log: log}
	}
	return e.lookUp(ctx, r.IDs)
}

// lookUp is [store.Store.PlanErasure]. On a slow or busy machine, thousands of scattered events can
// take longer than a request may. So the next call continues where an interrupted one has stopped.
func (e *Eraser) lookUp(ctx context.Context, ids []uint64) ([]store.ErasedEvent, error) {
	ctx, cancel := leaveTimeToCommit(ctx)
	defer cancel()
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	var events []store.ErasedEvent
	if before := e.interrupted.Swap(nil); before != nil {
		for i := 0; i < min(len(ids), len(*before)) && (*before)[i].ID == ids[i]; i++ {
			events = append(events, (*before)[i])
		}
	}
	more, err := e.Group.Store.PlanErasure(ctx, ids[len(events):])
	events = append(events, more...)
	if err != nil && ctx.Err() != nil {
		e.interrupted.Store(&events)
		return nil, busyError(fmt.Sprintf("only %d of the %d events were found in time, and none was erased; "+
			"a retry at this node continues from there", len(events), len(ids)))
	}
	return events, err
}

// leaveTimeToCommit returns a context that ends after three quarters of the time that ctx has left. If a
// lookup ended just before the deadline, the commit would fail as if the majority were missing.
func leaveTimeToCommit(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(deadline)/4*3)
}

// busyError means that this node needs more time. It matches [oncelog.ErrUnavailable], so clients retry,
// but doesn't have its text, which claims that there is no quorum.
type busyError string

func (e busyError) Error() string { return string(e) }
func (busyError) Unwrap() error   { return oncelog.ErrUnavailable }

// sharedWith returns the last event that this log has in common with another one, or 0.
func (e *Eraser) sharedWith(log string) uint64 {
	for _, a := range e.Group.FSM.Ancestors() {
		if a.Cluster.String() == log {
			return a.Events
		}
	}
	return 0
}
