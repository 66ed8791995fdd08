package erase

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// poll is how often a node checks the progress of the store's purge and of the other members.
	poll = 100 * time.Millisecond
	// idlePoll is how often it looks for a new erasure, and so also the pause between two purges.
	idlePoll = 500 * time.Millisecond
	// retryPause is the pause after a failed purge of the Raft log, for example on a full disk.
	retryPause = 10 * time.Second
)

// ErrPurging means that the store still contains erased or removed events.
var ErrPurging error = busyError("this node is still purging erased or removed events from its files; try again")

// AwaitStore waits until a new checkpoint of the store is purged up to a log index. If ctx ends
// before that, it returns an [ErrPurging].
func (e *Eraser) AwaitStore(ctx context.Context, index uint64) error {
	if !await(ctx, func() bool { return e.Group.Store.Purged() >= index }) {
		return ErrPurging
	}
	return nil
}

// Run starts the purges that retries require, runs the daily rounds, and purges this node's Raft log, until ctx ends.
func (e *Eraser) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { e.purgeRetries(ctx) })
	running.Go(func() { e.purgeExpired(ctx) })
	defer running.Wait()
	looked := time.Now()
	for pause := idlePoll; sleep.For(ctx, pause); {
		pause = idlePoll
		// An erasure may have arrived right after the last look, and already waited for the previous purge.
		deadline := looked.Add(e.Patience)
		looked = time.Now()
		index := e.started() // one purge covers all entries before it
		if index <= e.Group.Log.Purged() {
			continue
		}
		if err := e.purgeLog(ctx, index, deadline); err == nil {
			e.Logger.Info("purged the erased events from the Raft log", "index", index)
		} else if ctx.Err() == nil {
			e.Logger.Warn("the erased events could not be purged from the Raft log; retrying", "error", err)
			pause = retryPause
		}
	}
}

// purgeLog removes from the Raft log's file whatever the entries up to index have erased.
//
// A member that lacks an entry that the log has dropped needs a copy of the whole store, and its disk
// may have no room for one. So the log keeps what the slowest member needs. If that includes an
// erased event, the purge waits until the deadline for the member, which is pending anyway. It waits for
// the backups in the same way.
func (e *Eraser) purgeLog(ctx context.Context, index uint64, deadline time.Time) error {
	g := e.Group
	// The store comes first. A follower that is receiving an older copy of the store needs the entries
	// after that copy, and a follower that needs a copy later should get a purged one.
	if !await(ctx, func() bool { return g.Store.AllPurged() >= index && e.hasPassed(index) }) {
		return context.Cause(ctx)
	}
	// A follower can't take entries while it gets a copy, so its time only begins afterwards. Otherwise, a long
	// copy would be followed by another one.
	if afterCopy := g.LastCopy().Add(e.Patience); afterCopy.After(deadline) {
		deadline = afterCopy
	}
	g.Log.ReadAhead(ctx)
	cut, err := e.lastToDrop(ctx, index)
	if err != nil {
		return err
	}
	isUnneeded := func() bool {
		first, _ := g.Log.FirstIndex() // after an error, the log has stopped the node
		return e.slowest() > cut || first > cut || first == 0
	}
	if !awaitFor(ctx, time.Until(deadline), isUnneeded) && ctx.Err() == nil {
		e.Logger.Warn("a member or the backup has been behind for too long, and will need a full copy",
			"waited", e.Patience.String())
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if e.slowest() > index {
		cut = index // the purge copies the rest of the log, so the shorter, the better
	}
	return g.PurgeLog(ctx, index, cut)
}

// hasPassed reports whether this node has applied an entry after index. The log must keep an entry,
// because Raft can only continue a log from an entry that both nodes have. If the cluster is idle,
// the leader appends an entry that changes nothing.
func (e *Eraser) hasPassed(index uint64) bool {
	g := e.Group
	if _, err := g.Leads(); err == nil && g.Store.Applied().Index == index {
		_, _ = g.Propose(raftfsm.EncodeOpen(g.FSM.Cluster())) // after a failure, the next call tries again
	}
	return g.Store.Applied().Index > index
}

// lastToDrop returns the last entry up to index that may contain something erased. It only reads the
// entries that a member still needs, and assumes the worst of the others.
func (e *Eraser) lastToDrop(ctx context.Context, index uint64) (uint64, error) {
	// Carries doesn't recognize the retry of a refused event. Only the store does, or the node that has
	// started a purge without an entry.
	if index > e.Group.FSM.Erasures().Index {
		return index, nil
	}
	retried := e.Group.Store.Retried()
	// The slowest member needs its own last entry too, because Raft continues there.
	for ; index > retried && index >= e.slowest(); index-- {
		var entry raft.Log
		err := e.Group.Log.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // the log begins later
		}
		if err != nil {
			return 0, err
		}
		if err := context.Cause(ctx); err != nil {
			return 0, err
		}
		if carries, err := e.Group.FSM.Carries(&entry); carries || err != nil {
			return index, err
		}
	}
	return index, nil
}

// slowest returns the last entry that the backups and all other members have. Those that need a full copy anyway
// don't count. It's 0 if a member's progress is unknown.
func (e *Eraser) slowest() uint64 {
	answers := e.Cluster.Answers()
	applied := e.Tracker.NeededForBackup()
	for id := range e.Cluster.Members() {
		if id != e.Group.Self && !e.Tracker.HasGivenUp(id) {
			applied = min(applied, max(answers[id].Applied, e.Tracker.Applied(id)))
		}
	}
	return applied
}

// awaitFor is await with a time limit.
func awaitFor(ctx context.Context, limit time.Duration, isMet func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return await(ctx, isMet)
}

// await polls a condition until it's met. It returns false if ctx ends before that.
func await(ctx context.Context, isMet func() bool) bool {
	for !isMet() {
		if !sleep.For(ctx, poll) {
			return false
		}
	}
	return true
}
