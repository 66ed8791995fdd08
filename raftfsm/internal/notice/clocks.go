package notice

import "time"

const (
	// skew is how far a clock may be ahead and still count as right.
	skew = time.Minute
	// delay is how late an event may be and still confirm the leader's time.
	delay = 10 * time.Minute
)

// Clocks has what three clocks have said about one event. Any of them can be wrong.
type Clocks struct {
	// Timestamp is the sender's time, which is in the past for late usage and refunds.
	Timestamp time.Time
	// Stamp is the leader's time in the event's entry.
	Stamp time.Time
	// ProcessedAt is the latest Stamp so far. It stays ahead after a leader's clock was ahead.
	ProcessedAt time.Time
}

// Interval returns the time at which the new rules judge an event, and the time of the figures that its row was last
// judged by. judged is the row's previous now, or the zero time. since is [Thresholds.Since].
//
// The row hasn't changed in between, so its figures at any time in this interval are what a customer could read.
// last is only after now if a clock was wrong.
func (c Clocks) Interval(judged, since time.Time) (last, now time.Time) {
	now = c.now()
	if judged.After(now) && !c.disprove(judged) {
		// Otherwise, two clocks that differ slightly would take the row across the same expiry twice.
		return judged, judged
	}
	// Events from before the thresholds have changed the row without being judged.
	if since.After(judged) && !since.After(now) {
		return since, now
	}
	if judged.IsZero() {
		return now, now
	}
	return judged, now
}

// now is never before the leader's time, or late usage would warn about an allowance that has expired.
func (c Clocks) now() time.Time {
	// Either the sender is slightly ahead, and may be using an allowance that starts "now", or the leader is behind.
	if c.Timestamp.After(c.Stamp) && !c.Timestamp.After(c.ProcessedAt.Add(skew)) {
		return c.Timestamp
	}
	return c.Stamp
}

// disprove reports whether both the leader and the sender say that a time is too far ahead for any right clock.
func (c Clocks) disprove(judged time.Time) bool {
	// A right sender can be ahead of one leader, which can be ahead of the next.
	return judged.After(c.Stamp.Add(2*skew)) && !c.Timestamp.After(c.Stamp.Add(skew))
}

// Confirmed returns how much of an [Clocks.Interval] has certainly passed. That is less than now if the event is very late,
// which looks the same as a leader whose clock is far ahead.
func (c Clocks) Confirmed(last, now time.Time) time.Time {
	if c.Timestamp.After(last) {
		last = c.Timestamp
	}
	if now.After(last.Add(delay)) {
		return last
	}
	return now
}
