package consensus

import (
	"slices"
	"sync"
	"time"
)

const (
	// maxInFlight is how long an entry can be in progress before a logClock stops.
	maxInFlight = time.Second
	// maxStep limits how much a logClock advances between two uses. A leader reads the clock
	// once a second, for its own status, so a longer gap means that its process was paused.
	maxStep = 10 * time.Second
)

// logClock measures the log's own time on the leader. This time determines when consumers' leases
// expire. It doesn't depend on the machine's date and time. It stops while the log makes no
// progress, so that a hanging disk doesn't expire leases. If the machine is paused, at most
// maxStep of the pause counts.
//
// A new leader continues from the state machine's time, or from the time that the previous leader
// last reported to it, whichever is later. That time is usually a few seconds old, so a change of
// leader extends all leases by that much.
type logClock struct {
	// mu guards the fields below.
	mu sync.Mutex
	// counted is the log's own time in term.
	term    uint64
	counted time.Duration
	// at is when counted was last updated.
	at time.Time
	// inFlight contains the times at which the entries in progress were proposed, oldest first.
	inFlight []time.Time
}

// begin records that an entry is proposed in a term. known is a lower bound for the log's own time.
// The caller must call end when the entry has been applied.
func (c *logClock) begin(term uint64, known time.Duration) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.enter(term, known, now)
	c.inFlight = append(c.inFlight, now)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		// Count while the entry is still listed. Afterward, the time since the last count would be
		// added, although the entry hung.
		c.count(time.Now())
		if i := slices.Index(c.inFlight, now); i >= 0 {
			c.inFlight = slices.Delete(c.inFlight, i, i+1)
		}
	}
}

// enter updates the time in a term. If the term is new, it starts at known. The caller must hold
// mu.
func (c *logClock) enter(term uint64, known time.Duration, now time.Time) {
	// The time since this node last led must not count. Other leaders have counted their part of it.
	if term != c.term {
		c.term = term
		c.counted = known
		c.at = now
	}
	c.count(now)
}

// count adds the time since the last call, but at most maxStep. Time stops counting when the
// oldest entry in progress has taken maxInFlight. The caller must hold mu.
func (c *logClock) count(now time.Time) {
	until := c.at.Add(min(now.Sub(c.at), maxStep))
	if len(c.inFlight) > 0 {
		if limit := c.inFlight[0].Add(maxInFlight); limit.Before(until) {
			until = limit
		}
	}
	if until.After(c.at) { // the limit is in the past if the clock has already stopped
		c.counted += until.Sub(c.at)
	}
	c.at = now
}

// time returns the log's own time in a term. The result is at least known.
func (c *logClock) time(term uint64, known time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.enter(term, known, time.Now()) // this call may precede the entry that opens the term
	c.counted = max(c.counted, known)
	return c.counted
}
