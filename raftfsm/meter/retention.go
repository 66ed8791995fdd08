package meter

import (
	"math"
	"time"
)

// Retention is the part of the [Counts] that determines which windows a meter keeps. It's zero until the meter gets an
// [oncelog.Meter.Keep]. The store keeps its fields in this order, in big endian.
//
// A row expires in two steps. First the horizon passes its window, which hides all such rows at one entry of the Raft
// log. Later entries then remove a few thousand rows each.
//
// Invariant: the horizon never moves back, and no event changes a row before it.
type Retention struct {
	// Keep is 0 while the horizon stays where it is.
	Keep time.Duration
	// IsPaused means that Keep has no effect until it's set again.
	IsPaused bool
	// Horizon is the number of the oldest window that is kept. It needs HasHorizon, because 0 is a window too.
	HasHorizon bool
	Horizon    int64
	// Late counts the new events whose window had expired.
	Late skipped
}

// Oldest returns the number of the oldest window that may have visible rows.
func (r *Retention) Oldest() int64 {
	if !r.HasHorizon {
		return math.MinInt64
	}
	return r.Horizon
}

// HasExpired reports whether a window is before the horizon.
func (r *Retention) HasExpired(window int64) bool { return r.HasHorizon && window < r.Horizon }

// IsActive reports whether the horizon should follow the time.
func (r *Retention) IsActive() bool { return r.Keep > 0 && !r.IsPaused }

// Advance moves the horizon ahead to a window. keep is what the leader has calculated with. If someone has changed or
// paused that in the meantime, the old value must not remove anything.
func (r *Retention) Advance(keep time.Duration, window int64) {
	if r.IsActive() && keep == r.Keep {
		r.Horizon = max(r.Oldest(), window)
		r.HasHorizon = true
	}
}

// SkipLate notes that the event at a position wasn't counted, because its window had expired.
func (r *Retention) SkipLate(id uint64) { r.Late.add(1, id) }
