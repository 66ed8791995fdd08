// Package leaderclock compares a node's clock with the clocks of a quorum, so that one wrong clock
// doesn't make new events look old, get events rejected, or let retention remove them early. It has
// nothing to do with the log's own time, which package consensus counts.
package leaderclock

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// tolerance is how far a node's clock can be behind and still count as correct.
const tolerance = time.Second

// Clock provides the time at which a leader stores events. This is the time of the leader's own
// clock, unless that clock is behind the clocks of a quorum.
type Clock struct {
	// Own returns the time of the node's own clock.
	Own func() time.Time
	// Self is the node's id.
	Self uuid.UUID
	// IsShared means that Own is a test clock, which all nodes read. Their reports could only be outdated.
	IsShared bool
	reached  atomic.Pointer[reading]
	// guessed is the last result of Stamp that wasn't sure, or nil.
	guessed atomic.Pointer[sighting]
}

// sighting is what a clock has shown. at is the same moment on the process's monotonic clock.
type sighting struct {
	time, at time.Time
	// lead is how far another node's clock was ahead of this node's own.
	lead time.Duration
}

// reading is a time that the clocks of a quorum have reached, or the reason why it isn't known. at
// is when the node learned this. It uses the process's monotonic clock, which is unaffected when
// someone sets the machine's clock.
type reading struct {
	time, at time.Time
	err      error
	// clocks has the last time of each voter that has ever responded, and quorum is a majority of all voters.
	clocks map[uuid.UUID]sighting
	quorum int
}

// Learn updates the clock with the times that the nodes have just reported.
func (c *Clock) Learn(voters []uuid.UUID, answers map[uuid.UUID]membership.Status) {
	next := &reading{at: time.Now(), clocks: make(map[uuid.UUID]sighting), quorum: len(voters)/2 + 1}
	next.time, next.err = QuorumTime(voters, answers)
	last, own := cmp.Or(c.reached.Load(), new(reading)), c.Own().Round(0)
	for _, id := range voters {
		// A node that is down still settles which of the other two clocks is wrong.
		if heard, ok := last.clocks[id]; ok {
			next.clocks[id] = heard
		}
		if s, ok := answers[id]; ok {
			next.clocks[id] = sighting{time: s.Clock.Round(0), at: next.at, lead: s.Clock.Sub(own)}
		}
	}
	c.reached.Store(next)
}

var errNoClocks = fmt.Errorf("%w: the time on the other nodes' clocks isn't known yet", oncelog.ErrUnavailable)

// Quorum returns a time that the clocks of a quorum have reached. It returns an error if too few
// nodes have responded to the last round of questions.
func (c *Clock) Quorum() (time.Time, error) {
	if c.IsShared {
		return c.Own(), nil
	}
	r := c.reached.Load()
	if r == nil {
		return time.Time{}, errNoClocks
	}
	return r.time.Add(time.Since(r.at)), r.err
}

// Now returns the time.
func (c *Clock) Now() time.Time {
	now := c.Own()
	if quorum, err := c.Quorum(); err == nil && quorum.Sub(now) > tolerance {
		now = quorum
	}
	// While a node is down, only its remembered clock can show that this one is behind. With old times, events would be
	// due too early.
	if earliest := c.Estimate().Earliest; earliest.Sub(now) > tolerance {
		return earliest
	}
	return now
}

// QuorumTime returns a time that the clocks of a quorum have reached. This way, a single clock that
// is ahead can't remove any events, even if it is the leader's.
func QuorumTime(voters []uuid.UUID, answers map[uuid.UUID]membership.Status) (time.Time, error) {
	var clocks []time.Time
	for _, id := range voters {
		if s, ok := answers[id]; ok {
			clocks = append(clocks, s.Clock)
		}
	}
	quorum := len(voters)/2 + 1
	if len(clocks) < quorum {
		return time.Time{}, fmt.Errorf("%w: the clocks of %d nodes are needed and %d answer",
			oncelog.ErrUnavailable, quorum, len(clocks))
	}
	slices.SortFunc(clocks, func(a, b time.Time) int { return b.Compare(a) })
	return clocks[quorum-1], nil
}
