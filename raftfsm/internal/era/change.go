package era

import (
	"math"
	"slices"
	"time"
)

// Action is what a [Change] does with an era.
type Action uint8

const (
	// End closes the current era, and starts the next.
	End Action = 1 + iota
	// Survey completes the tally of a closed era that has keys from before the rule.
	Survey
	// Drop deletes the keys of a closed era, and moves the horizon.
	Drop
)

// Change is one step in the life of an era. The Raft log has its fields in this order, in big endian.
type Change struct {
	Action Action
	// Topic is the id of the topic, and Number the era's number.
	Topic, Number uint32
	// Keep is the keep-keys for which the change was planned. It must not be applied under another rule.
	Keep time.Duration
	// Tally is the result of a Survey.
	Tally
}

// Moment is the state of the log when a change is applied or planned.
type Moment struct {
	// Tick is the log's own time in milliseconds.
	Tick uint64
	// Last is the position of the log's last event. FirstKept is the topic's first position that retention hasn't
	// removed, or 0.
	Last, FirstKept uint64
}

// hasPassed reports whether a duration has passed since a tick. Ticks are rounded down, so equality isn't enough.
func (m Moment) hasPassed(d time.Duration, since uint64) bool {
	return m.Tick > since+uint64(d.Milliseconds())
}

// End applies an [End]. next is the number for the new era.
func (h *History) End(c Change, now Moment, next uint32) {
	if c.Number != h.Current.Number || next > lastNumber {
		return
	}
	h.Current.Through = now.Last
	h.Current.Ended = now.Tick
	h.Closed = h.Live()
	h.Current = Era{Number: next, After: now.Last, Tally: Tally{Greatest: math.MinInt64}}
	h.Started = now.Tick
}

// Survey applies a [Survey]. Only the first one counts, so that the leader knows which horizon a drop will set.
func (h *History) Survey(c Change) {
	i := h.indexOf(c.Number)
	if i < 0 || !h.Closed[i].NeedsSurvey {
		return
	}
	h.Closed = slices.Clone(h.Closed)
	e := &h.Closed[i]
	e.NeedsSurvey = false
	// A survey finds all refusals, but not their timestamps.
	e.Tally = Tally{Greatest: max(e.Greatest, c.Greatest), Refused: c.Refused, RefusalHash: c.RefusalHash}
}

// Drop applies a [Drop]. If it returns true, the caller must delete the era's keys in the same commit.
func (h *History) Drop(c Change, now Moment) (_ Era, isDropped bool) {
	i := h.indexOf(c.Number)
	if i < 0 {
		return Era{}, false
	}
	e := h.Closed[i]
	if e.NeedsSurvey || e.hasEvents(now.FirstKept) || !now.hasPassed(c.Keep, e.Ended) {
		return Era{}, false
	}
	h.Closed = slices.Concat(h.Closed[:i], h.Closed[i+1:])
	h.Drops++
	h.Expired += e.Stored
	h.Horizon = max(h.Horizon, e.Greatest)
	return e, true
}

func (h *History) indexOf(number uint32) int {
	return slices.IndexFunc(h.Closed, func(e Era) bool { return e.Number == number })
}
