package erase

import (
	"context"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// purgeRetries starts a purge after a publisher has retried an erased event, until ctx ends. All
// nodes are pending from the retry until that purge is complete.
//
// It first waits for Pause, so a job that repeats the event every second costs one purge per Pause.
// Every node does this, because the leader may run a version that doesn't notice retries.
func (e *Eraser) purgeRetries(ctx context.Context) {
	for sleep.For(ctx, idlePoll) {
		started := e.started()
		if e.Group.FSM.PurgeDue() <= started {
			continue
		}
		// Any purge that starts in the meantime covers the retry, whichever node asks for it.
		hasStarted := func() bool { return e.started() > started }
		if awaitFor(ctx, e.Pause, hasStarted) || ctx.Err() != nil {
			continue
		}
		e.Logger.Info("the Raft log may contain erased events again, usually after a publisher's retry; purging it")
		if err := e.startPurge(ctx); err != nil && !raftfsm.IsRejection(err) && ctx.Err() == nil {
			e.Logger.Warn("the purge could not be started; retrying", "error", err)
		}
	}
}

// startPurge starts a purge of all retries so far.
//
// Until a stored event is erased, an entry that starts a purge is listed among the erasures, where it would
// soon displace people's requests. So this node then purges its Raft log without such an entry, and the
// others follow it.
func (e *Eraser) startPurge(ctx context.Context) error {
	fsm := e.Group.FSM
	if fsm.Erasures().Count > 0 {
		_, err := e.Cluster.Propose(ctx, fsm.NewPurge())
		return err
	}
	due := fsm.PurgeDue()
	if err := e.proposeNothing(ctx); err != nil {
		return err
	}
	e.unlisted.Store(due)
	return nil
}

// proposeNothing appends an entry that changes nothing, because the log must keep an entry after the purged ones.
func (e *Eraser) proposeNothing(ctx context.Context) error {
	_, err := e.Cluster.Propose(ctx, raftfsm.NewAckClaim(consumer.Ack{})) // no consumer has the empty name
	if raftfsm.IsRejection(err) {
		return nil
	}
	return err
}

// started returns the last entry through which a purge has been started, with or without an entry.
func (e *Eraser) started() uint64 {
	applied, _ := e.Group.FSM.Applied()
	erasures := e.Group.FSM.Erasures()
	if erasures.Index == 0 || erasures.Count > 0 {
		return erasures.Index
	}
	index := max(erasures.Index, e.unlisted.Load(), e.Group.Log.Purged())
	// After an upgrade, nodes may disagree about a retry. The most careful one would call the others pending
	// forever if they didn't follow it.
	for _, answer := range e.Cluster.Answers() {
		if answer.Purged <= applied.Index {
			index = max(index, answer.Purged)
		}
	}
	return index
}
