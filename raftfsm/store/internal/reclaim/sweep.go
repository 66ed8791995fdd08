package reclaim

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A sweep is a purge (see purge.go) of the events that retention has removed since the last sweep. No log entry asks
// for it, so it leaves the queue alone, and each node sweeps at its own time.
//
// Each topic has a mark: its last swept event. The topic index leads to the blocks between that mark and the horizon.
// The marks are written last, so after a crash, the next sweep finds the same blocks again.

const (
	// sweepWindow is how many ids a sweep looks up at a time, which bounds its memory.
	sweepWindow = 1 << 20
	// After each step, a sweep rests restFactor times as long as the step took. All nodes sweep at the same time, and
	// their compactions would otherwise take much of the publishers' CPU time.
	restFactor = 3
	// maxRest limits a rest, because a step may have spent hours waiting for disk space.
	maxRest = 5 * time.Second
)

// RequestSweep asks for a sweep of a number of removed events, unless they are already swept. On a nearly full disk,
// the error is an [oncelog.ErrDiskFull].
func (r *Reclaimer) RequestSweep(removed uint64) (isSwept bool, err error) {
	if r.swept.Load() >= removed {
		return true, nil
	}
	if r.sweepGoal.Load() >= removed {
		return false, nil
	}
	if err := r.checkSpaceToSweep(); err != nil {
		return false, err
	}
	// If a concurrent call overwrites the goal with a lower one, the next call raises it again.
	r.sweepGoal.Store(removed)
	r.Wake()
	return false, nil
}

// sweepIfDue does what [Reclaimer.RequestSweep] has asked for, if anything. Like purgeQueued, it runs on the goroutine
// of KeepDeleting.
//
//nolint:forbidigo // the clock only decides how long this node rests
func (r *Reclaimer) sweepIfDue(ctx context.Context) error {
	if r.swept.Load() >= r.sweepGoal.Load() {
		return nil
	}
	w := sweep{r.newPurge(r.State().Horizon)}
	begun := time.Now()
	w.afterPart = func(ctx context.Context, _ uint64) error {
		if err := w.rest(ctx, min(restFactor*time.Since(begun), maxRest)); err != nil {
			return err
		}
		// A sweep can take long, and someone may be waiting for an erasure.
		err := r.purgeQueued(ctx)
		begun = time.Now()
		return err
	}
	// The later steps matter even if no block has changed, because deleted and shrunk blocks linger in files.
	return runSteps(ctx, w.blankRemoved, w.rewriteVirtualTables, w.awaitOldFiles, w.cleanIndex, w.saveMarks)
}

// sweep is a sweep in progress.
type sweep struct{ *purge }

// rest waits for a duration, or until the sweep delays other work.
func (w sweep) rest(ctx context.Context, d time.Duration) error {
	cleaned, err := view.ReadNumber(w.DB, CleanedKey())
	if err != nil {
		return err
	}
	for end := time.After(d); !w.isSweepInTheWay(cleaned); {
		select {
		case <-time.After(Poll):
		case <-end:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// isSweepInTheWay reports whether an urgent sweep, an erasure or [Reclaimer.clean] is waiting for the running sweep.
func (r *Reclaimer) isSweepInTheWay(cleaned uint64) bool {
	now := r.State()
	return r.Waits.UrgentSweeps.Load() > 0 || !now.Queue.IsEmpty() || isWorthCleaning(now.Horizon, cleaned)
}

// blankRemoved overwrites the records between the marks and the horizon.
func (w sweep) blankRemoved(ctx context.Context) error {
	// The first sweep examines every block. Earlier versions may have left the old version of a shrunk block in a
	// table, and the topic index no longer leads there.
	if w.swept.Load() == 0 {
		w.expired = w.horizon.Last
		return w.blankBlocks(ctx)
	}
	marks, err := w.readMarks()
	if err != nil {
		return err
	}
	// A window covers all topics, so that a table is rewritten once, and not once for each of its topics.
	for from := w.Blocks.Floor(); from <= w.horizon.Last; {
		if from, err = w.findBlocks(marks, from); err != nil {
			return err
		}
		if err := w.blankBlocks(ctx); err != nil {
			return err
		}
	}
	return nil
}

// readMarks returns the marks, indexed like [view.Horizon.Removed].
func (w sweep) readMarks() (marks []uint64, err error) {
	marks = make([]uint64, len(w.horizon.Removed))
	for topic, removed := range w.horizon.Removed {
		if removed == 0 {
			continue
		}
		if marks[topic], err = view.ReadNumber(w.DB, markKey(uint32(topic))); err != nil {
			return nil, err
		}
	}
	return marks, nil
}

// findBlocks sets ids to the blocks with unswept events in the window that begins at from. It returns the next
// such block, or math.MaxUint64.
func (w sweep) findBlocks(marks []uint64, from uint64) (next uint64, err error) {
	w.ids = w.ids[:0]
	return view.Iterate(w.DB, layout.KeysOf(layout.KindTopic), func(it *pebble.Iterator) (uint64, error) {
		next := uint64(math.MaxUint64)
		for topic, mark := range marks {
			// A trim takes all of a topic's events in a block or none, so the block's first id decides.
			first, last := max(from, mark+1), w.horizon.Removed[topic]
			if first > last {
				continue
			}
			it.SetBounds(layout.TopicKey(uint32(topic), first), layout.TopicKey(uint32(topic), last+1))
			for ok := it.First(); ok; ok = it.Next() {
				_, block, err := layout.ParseTopicKey(it.Key())
				if err != nil {
					return 0, err
				}
				if block >= from+sweepWindow {
					next = min(next, block)
					break
				}
				w.ids = append(w.ids, block)
			}
			if err := it.Error(); err != nil { // the next seek would clear it
				return 0, err
			}
		}
		slices.Sort(w.ids)
		return next, nil
	})
}

// saveMarks durably moves the marks to the sweep's horizon.
func (w sweep) saveMarks(context.Context) error {
	if err := w.writeMarks(w.horizon); err != nil {
		return err
	}
	// A checkpoint only flushes for commits, so it would lack marks that are still in a memtable.
	if err := w.Flush(); err != nil {
		return err
	}
	w.swept.Store(w.horizon.RemovedEvents)
	return nil
}

func (r *Reclaimer) writeMarks(h *view.Horizon) error {
	b := r.DB.NewBatch()
	defer func() { _ = b.Close() }()
	for topic, removed := range h.Removed {
		if removed == 0 {
			continue
		}
		if err := b.Set(markKey(uint32(topic)), binary.BigEndian.AppendUint64(nil, removed), nil); err != nil {
			return err
		}
	}
	if err := b.Set(SweptKey(), binary.BigEndian.AppendUint64(nil, h.RemovedEvents), nil); err != nil {
		return err
	}
	return r.DB.Apply(b, pebble.NoSync)
}
