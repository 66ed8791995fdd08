package leaderclock

import (
	"slices"
	"time"
)

const (
	// agreement is how far a clock may be from the others before a node stops using it. It allows for late responses.
	agreement = 10 * time.Second
	// certainty is how exactly a node must know the time to be sure of it.
	certainty = time.Minute
	// guessLifetime is longer than a request takes from its stamp to its last check.
	guessLifetime = 2 * time.Minute
)

// endOfTime is later than any timestamp.
var endOfTime = time.Date(10_000, 1, 1, 0, 0, 0, 0, time.UTC)

// Estimate is what the voters' clocks say about the current time.
type Estimate struct {
	// Own is the time of the node's own clock.
	Own time.Time
	// While most clocks are right, the time is between Earliest and Latest. They are about equal if the clocks of all three
	// nodes are known, and include all times if fewer than a quorum's are. If Own has jumped since the other nodes last
	// responded, they are as far apart as that jump.
	Earliest, Latest time.Time
}

// Estimate returns what this node knows about the time. It never waits.
func (c *Clock) Estimate() Estimate {
	e := Estimate{Own: c.Own().Round(0), Latest: endOfTime}
	if c.IsShared {
		return Estimate{Own: e.Own, Earliest: e.Own, Latest: e.Own}
	}
	r := c.reached.Load()
	if r == nil {
		return e
	}
	lows, highs := make([]time.Time, 0, 8), make([]time.Time, 0, 8)
	for id, heard := range r.clocks {
		low, high := e.Own, e.Own
		if id != c.Self {
			low, high = heard.bounds(e.Own)
		}
		lows, highs = append(lows, low), append(highs, high)
	}
	if len(lows) < r.quorum {
		return e
	}
	// Each quorum has a clock that is right.
	slices.SortFunc(lows, time.Time.Compare)
	slices.SortFunc(highs, time.Time.Compare)
	e.Earliest, e.Latest = lows[len(lows)-r.quorum], highs[r.quorum-1]
	return e
}

// bounds returns the times between which another node's clock is now. Two clocks measure the time since the sighting,
// and either may be wrong: the monotonic clock stops while the machine is suspended, and someone may have set the own one.
func (s sighting) bounds(own time.Time) (low, high time.Time) {
	byMonotonic, byOwn := s.time.Add(time.Since(s.at)), own.Add(s.lead)
	if byOwn.Before(byMonotonic) {
		return byOwn, byMonotonic
	}
	return byMonotonic, byOwn
}

// Time returns Own, unless the other clocks show that it's wrong.
func (e Estimate) Time() time.Time {
	switch {
	case e.Earliest.Sub(e.Own) > agreement:
		return e.Earliest
	case e.Own.Sub(e.Latest) > agreement:
		return e.Latest
	}
	return e.Own
}

// IsSure reports whether a quorum confirms [Estimate.Time].
func (e Estimate) IsSure() bool { return e.Latest.Sub(e.Earliest) <= certainty }

// Offset returns how far the node's own clock may be ahead, or behind if it's negative. It's 0 if too few clocks are known.
func (e Estimate) Offset() time.Duration {
	if e.Latest.Equal(endOfTime) {
		return 0
	}
	ahead, behind := e.Own.Sub(e.Earliest), e.Own.Sub(e.Latest)
	if ahead.Abs() > behind.Abs() {
		return ahead
	}
	return behind
}

// Stamp returns the time for a request from outside, such as the timestamp of a record that has none.
func (c *Clock) Stamp() (now time.Time, isSure bool) {
	e := c.Estimate()
	now = e.Time()
	// A test may give all nodes a made-up time, but its tokens and its webhooks' signatures follow the machine's.
	if now.Equal(e.Own) {
		now = time.Now()
	}
	if !e.IsSure() {
		c.guessed.Store(&sighting{time: now.Round(0), at: time.Now()})
	}
	return now, e.IsSure()
}

// MayBeGuess reports whether a timestamp may come from a recent [Clock.Stamp] that wasn't sure.
func (c *Clock) MayBeGuess(timestamp time.Time) bool {
	last := c.guessed.Load()
	return last != nil && time.Since(last.at) < guessLifetime && timestamp.Sub(last.time).Abs() < guessLifetime
}
