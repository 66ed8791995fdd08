package store

import (
	"context"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// This file connects the store with package reclaim, which takes removed and erased events out of its files.

// newReclaimer returns the reclaimer of a generation. It may only run while that generation is the live one.
func (s *Store) newReclaimer(gen *generation, swept uint64) *reclaim.Reclaimer {
	return reclaim.New(reclaim.Config{
		DB: gen.db, FS: s.fs, Dir: gen.dir, Blocks: gen.blocks, Owner: gen.owner, Spans: &gen.spans,
		Checkpoints: &gen.checkpoints, Indexer: s.indexer, Rewrites: s.rewrites, Waits: &s.waits, Logger: s.log,

		State: s.stateToReclaim, TopicID: s.idOfTopic, Compact: gen.compact, Free: s.Free,
		ChangeQueue:  func(change func(*reclaim.Queue)) { s.changeSummary(func() { change(&s.queue) }) },
		Flush:        func() error { return s.flushAll(gen) },
		FlushCommits: func() error { return s.flushMemTables(gen) },

		Metadata:  []pebble.KeyRange{prefixRange(kindMeta, []byte{metaNamed}), prefixRange(kindReason, nil)},
		RowRanges: groupRanges,
		StepBytes: s.opts.rewriteBytes, DiskReserve: s.opts.DiskReserve,
		MemTableBytes: s.opts.MemTableBytes, Sublevels: s.opts.sizes.sublevels,
	}, swept)
}

func (s *lastCommit) stateToReclaim() reclaim.State {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return reclaim.State{Horizon: s.horizon, Queue: s.queue, LastID: s.applied.Unique, MayHaveRuns: s.applied.usesEras()}
}

// deleteRemoved deletes from the disk what is removed or erased, until ctx ends.
func (s *Store) deleteRemoved(ctx context.Context, gen *generation) {
	err := gen.reclaimer.KeepDeleting(ctx)
	// Close and Swap interrupt this work, which must not fail the store.
	if err != nil && ctx.Err() == nil {
		s.fail(fmt.Errorf("delete what retention has removed or what was erased: %w", view.ReadError(err)))
	}
}

// Purged returns a log index up to which the live database has completed the purges of all
// erasures. A checkpoint that is created afterwards contains nothing of their events.
func (s *lastCommit) Purged() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.purged()
}

// Purged is like [Store.Purged].
func (c *Checkpoint) Purged() uint64 { return c.purged() }

func (s *summary) purged() uint64 {
	// With nothing left to purge, every applied entry counts, and not just those up to the last erasure.
	if s.queue.IsEmpty() {
		return s.applied.position.Index
	}
	return s.queue.Done()
}

// Purging returns the id up to which the running purge has overwritten its events, or 0. It only shows
// progress: old files may still contain these events, and the next purge starts at its own first event.
func (s *lastCommit) Purging() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.queue.Reached()
}

// RewriteLacks returns how much more free disk space it would take to continue purging or shrinking blocks before
// the checkpoints are closed. It returns 0 unless that work is waiting.
func (s *Store) RewriteLacks() uint64 { return s.waits.Lacks.Load() }

// Sweep purges the store's files of all events that retention has removed so far, and returns their number.
// Checkpoints that already exist keep their files. If ctx ends, the sweep continues in the background. On a nearly full
// disk, no sweep begins, and the error is an [oncelog.ErrDiskFull].
func (s *Store) Sweep(ctx context.Context) (removed uint64, err error) {
	s.waits.UrgentSweeps.Add(1)
	defer s.waits.UrgentSweeps.Add(-1)
	return s.SweepSlowly(ctx)
}

// SweepSlowly is like [Store.Sweep], but the sweep rests between its steps, unless other work is waiting for it.
func (s *Store) SweepSlowly(ctx context.Context) (removed uint64, err error) {
	removed = s.RemovedEvents()
	for pause := reclaim.Poll; ; pause = min(2*pause, reclaim.MaxPoll) {
		// The request is repeated, because a snapshot may have replaced the generation that had it.
		isSwept, err := s.requestSweep(removed)
		if isSwept || err != nil {
			return removed, err
		}
		select {
		case <-time.After(pause):
		case <-s.failed:
			return removed, s.failure
		case <-ctx.Done():
			return removed, context.Cause(ctx)
		}
	}
}

// requestSweep asks the live generation to sweep a number of removed events, unless it already has.
func (s *Store) requestSweep(removed uint64) (isSwept bool, err error) {
	gen, err := s.borrow()
	if err != nil {
		return false, err
	}
	defer s.giveBack()
	return gen.reclaimer.RequestSweep(removed)
}

// Swept returns how many removed events were swept before the checkpoint was created. See [Store.Sweep].
func (c *Checkpoint) Swept() uint64 { return c.swept }
