package erase

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// Retention only hides events. Once a day, each node purges their payloads from its files, in a round. No entry asks
// for a round, so it makes no node pending, and it changes neither the erasures nor the epoch.

const (
	// day is the time between two rounds, in the log's own time.
	day = 24 * time.Hour
	// roundPoll is how often a node checks whether a round is due.
	roundPoll = time.Second
)

var errNoSpace = errors.New("the disk has no room for a copy of the Raft log")

// SweepStore purges the store of what retention has removed so far, and returns the number of those events. If ctx
// ends before that, it returns an [ErrPurging], and the sweep continues.
func (e *Eraser) SweepStore(ctx context.Context) (removed uint64, err error) {
	removed, err = e.Group.Store.Sweep(ctx)
	if err != nil && ctx.Err() != nil {
		return 0, ErrPurging
	}
	return removed, err
}

// purgeExpired runs the rounds, until ctx ends.
func (e *Eraser) purgeExpired(ctx context.Context) {
	for sleep.For(ctx, roundPoll) {
		if err := e.runRoundIfDue(ctx); err != nil && ctx.Err() == nil {
			e.Logger.Warn("the events that retention has removed could not be purged; retrying", "error", err)
			sleep.For(ctx, e.Pause)
		}
	}
}

func (e *Eraser) runRoundIfDue(ctx context.Context) error {
	g := e.Group
	if g.Store.RemovedEvents() == 0 {
		return nil
	}
	due, err := g.Store.NextRound()
	if err != nil || g.LogTime() < due {
		return err
	}
	next := g.LogTime().Truncate(day) + day
	// A node that was down would otherwise spend the day's round before it has heard of the latest removals.
	if err := g.CatchUp(ctx); err != nil {
		return err
	}
	e.Logger.Debug("purging the events that retention has removed")
	begun := time.Now()
	removed, err := g.Store.SweepSlowly(ctx)
	if err != nil {
		return err
	}
	// The log is cut even on a day without removals, because a publisher's retry puts a payload back.
	isComplete, err := e.cutLog(ctx, next)
	if err != nil {
		return err
	}
	if err := g.Store.SetNextRound(next); err != nil {
		return err
	}
	e.Logger.Info("purged the events that retention has removed",
		"removed_so_far", removed, "raft_log_complete", isComplete, "took", time.Since(begun).String())
	return nil
}

// cutLog removes the applied entries from the Raft log's files. Unlike an erasure, it never costs anyone a full copy:
// what is still needed stays until a later round, and isComplete is false. next is when that round is due.
func (e *Eraser) cutLog(ctx context.Context, next time.Duration) (isComplete bool, err error) {
	g := e.Group
	index := g.Store.Applied().Index
	if err := e.awaitEntryAfter(ctx, index); err != nil {
		return false, err
	}
	// The wait must not delay the next sweep, which a test clock can make due at any moment.
	awaitFor(ctx, e.Patience, func() bool { return e.firstNeeded() > index || g.LogTime() >= next })
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	needed := e.firstNeeded()
	if needed == 0 { // a member's progress is unknown
		return false, nil
	}
	cut := min(index, needed-1)
	if !e.Tracker.CanSpareCopy(cut) {
		return false, errNoSpace
	}
	return cut == index, g.CutLog(ctx, cut)
}

// firstNeeded returns the first entry that the log must keep. A member needs its own last entry too, because Raft
// continues there.
func (e *Eraser) firstNeeded() uint64 {
	// slowest misses the receiver of a copy while that is briefly silent.
	return min(e.slowest(), e.Group.Truncation.HeldFrom())
}

// awaitEntryAfter waits until this node has applied an entry after index, because the log must keep one. If the cluster
// is idle, it has one appended.
func (e *Eraser) awaitEntryAfter(ctx context.Context, index uint64) error {
	hasPassed := func() bool { return e.hasPassed(index) }
	for patience := idlePoll; !awaitFor(ctx, patience, hasPassed); patience = retryPause {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// Only a follower proposes, because its leader may not be in a round. A leader's own entry keeps the
		// digest, which people compare after they have restored a node.
		if leader, isKnown, _ := e.Group.Leader(); isKnown && leader != e.Group.Self {
			_ = e.proposeNothing(ctx) // it fails without a majority, which the node reports anyway
		}
	}
	return nil
}
