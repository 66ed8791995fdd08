package raftfsm

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// TimeCheckpoint records which event was the last one at a point of the log's own time. That shows
// how old events are, even if a clock was wrong: if an event was stored while a clock was a day
// behind, its processed_at looks a day old once the clock is corrected. The log's own time isn't
// affected by corrections, so retention by age uses it too.
type TimeCheckpoint struct {
	// Tick is the log's own time in milliseconds.
	Tick uint64
	// Last is the position of the last event that was stored by then.
	Last uint64
	// Clock is what the leader's clock showed, in nanoseconds since 1970, or 0 if that's unknown. It can be wrong, and
	// it can decrease. Up to version 0.8.0, it was the latest processed_at instead.
	Clock int64
}

// ClockAt returns what the checkpoint's clock would show at another point of the log's own time.
func (c TimeCheckpoint) ClockAt(tick int64) time.Time {
	return time.Unix(0, c.Clock).Add(time.Duration(tick-int64(c.Tick)) * time.Millisecond)
}

// JumpSince returns how much further the clock has moved since an earlier checkpoint than the log's own time. That
// happens when someone sets the clock, and without a leader. It returns 0 for up to a second in either direction.
func (c TimeCheckpoint) JumpSince(earlier TimeCheckpoint) time.Duration {
	jump := time.Unix(0, c.Clock).Sub(earlier.ClockAt(int64(c.Tick)))
	if c.Clock == 0 || jump.Abs() <= time.Second {
		return 0
	}
	return jump
}

// timeline contains time checkpoints in order: from one to the next, only Clock can decrease. A timeline
// is never modified. In a log that this version created, it begins with the zero TimeCheckpoint.
// The digest doesn't include the timeline, because nodes of earlier versions don't keep it.
type timeline []TimeCheckpoint

// gapShare limits how many time checkpoints are kept: the older they are, the fewer. A checkpoint
// is dropped if the gap that it leaves is at most 1/gapShare of the time since that gap. After ten
// years, a few hundred checkpoints are left.
const gapShare = 32

// with adds a checkpoint, and drops the checkpoints that are no longer needed.
func (all timeline) with(next TimeCheckpoint) timeline {
	if last := all.last(); len(all) > 0 && (next.Tick <= last.Tick || next.Last < last.Last) {
		return all // the checkpoint is from an earlier leader
	}
	kept := make(timeline, 0, len(all)+1)
	for i, c := range all {
		if i > 0 { // the first checkpoint stays, because it bounds the age of all events before it
			before, after := kept[len(kept)-1], next
			if i+1 < len(all) {
				after = all[i+1]
			}
			saysNothingNew := c.Last == before.Last && c.JumpSince(before) == 0
			// Dropping any other checkpoint only makes events look younger, so none is removed too
			// early.
			if saysNothingNew || after.Tick-before.Tick <= (next.Tick-after.Tick)/gapShare {
				continue
			}
		}
		kept = append(kept, c)
	}
	return append(kept, next)
}

// last returns the last checkpoint, or the zero TimeCheckpoint if there is none.
func (all timeline) last() TimeCheckpoint {
	if len(all) == 0 {
		return TimeCheckpoint{}
	}
	return all[len(all)-1]
}

// timeReport is the part of a [TimeCheckpoint] that the leader proposes. The state machine adds the
// clock.
//
// In the Raft log, a report has the form of a trim, see [timeSubject]:
//
//	Topic        timeSubject
//	First        last
//	Events       tick
//	Last, Bytes  0
type timeReport struct{ tick, last uint64 }

// operation encodes the report.
func (r timeReport) operation() Operation {
	return NewTrim(store.Trim{Topic: timeSubject, First: r.last, Removed: store.Removed{Events: r.tick}})
}

// NewTimeCheckpoint returns the operation that records a [TimeCheckpoint]. All versions accept it.
func NewTimeCheckpoint(tick, last uint64) Operation {
	return timeReport{tick: tick, last: last}.operation()
}

// recordTime applies an operation from [NewTimeCheckpoint].
func (d *draft) recordTime(o *Operation) {
	report := o.trim()
	// d.clock never decreases, so it would carry a short error of the clock into all later checkpoints.
	d.timeline = d.timeline.with(TimeCheckpoint{Tick: report.Events, Last: report.First, Clock: d.stamp})
	d.change(metaTimeline, encodeList(d.timeline))
}

// metaTimeline is the name of the timeline in the store's metadata, as encodeList returns it. The
// name is part of the format.
const metaTimeline = store.Uncompared + "moments"

// TimeCheckpoints returns the recorded checkpoints, the latest one last. The caller must not modify
// them.
func (f *FSM) TimeCheckpoints() []TimeCheckpoint { return f.shown.Load().timeline }

// Tick returns the log's own time in milliseconds, according to the applied entries.
func (f *FSM) Tick() uint64 {
	v := f.shown.Load()
	return max(v.consumers.Tick, v.timeline.last().Tick)
}
