package pace

import (
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

// A voter is slow if its commits would take longer than the floor, and factor times as long as another voter's, in
// badRounds of the last keptRounds. If the other voter's commits exceed the floor too, that must hold in mostRounds.
const (
	keptRounds = 10
	badRounds  = 3
	mostRounds = 6
	factor     = 3
)

// history has the last rounds, oldest first. All have the same voters, and there are at least two.
type history []round

// with returns the history after another round. It doesn't modify h, which other goroutines may be reading.
func (h history) with(r round) history {
	if len(h) > 0 && !slices.Equal(h.latest().voters, r.voters) {
		return history{r}
	}
	return slices.Concat(h.last(keptRounds-1), history{r})
}

func (h history) last(rounds int) history { return h[max(0, len(h)-rounds):] }

func (h history) latest() round { return h[len(h)-1] }

// common returns the rounds in which two voters have both reported, or nil if there are too few. With other rounds, a
// voter that was away would seem better, because it has missed the bad ones.
func (h history) common(a, b uuid.UUID) history {
	both := slices.DeleteFunc(slices.Clone(h), func(r round) bool { return !r.has(a) || !r.has(b) })
	if a == b || len(both) <= badRounds {
		return nil
	}
	return both
}

// comparison has the estimates for a voter and for its rival, in the same rounds.
type comparison struct{ own, other []estimate }

func (h history) compare(id, rival uuid.UUID) (c comparison) {
	for _, r := range h.common(id, rival) {
		own, other := r.estimatePair(id, rival, h.faultyDisks(r))
		c.own = append(c.own, own)
		c.other = append(c.other, other)
	}
	return c
}

// slowRounds returns the rounds in which a voter was much slower than its rival, or nothing if they are too few.
func (h history) slowRounds(id, rival uuid.UUID) comparison {
	return h.compare(id, rival).slowRounds(h.latest().Floor)
}

func (c comparison) slowRounds(floor time.Duration) (slow comparison) {
	// On noisy machines, each node has bad rounds of its own. So only the rival's worst round is forgiven.
	usual := nthWorst(c.other, 2).commit
	for i, own := range c.own {
		if own.commit > max(floor, factor*usual, factor*c.other[i].commit) {
			slow.own = append(slow.own, own)
			slow.other = append(slow.other, c.other[i])
		}
	}
	needed := badRounds
	// Under full load, a node's own work, such as a backup, is enough to hold up a few of its writes.
	if usual > floor {
		needed = mostRounds
	}
	if len(slow.own) < needed {
		return comparison{}
	}
	return slow
}

// isSlower reports whether a voter is much slower than its rival.
func (h history) isSlower(id, rival uuid.UUID) bool { return len(h.slowRounds(id, rival).own) > 0 }

// slowness returns what makes a voter much slower than another one, or nil if it isn't.
func (h history) slowness(id uuid.UUID) *oncelog.Slowness {
	if h.ownCommit(id) <= h.latest().Floor {
		return nil // the usual case needs no comparisons
	}
	var clearest comparison
	for _, rival := range h.latest().voters {
		if slow := h.slowRounds(id, rival); len(slow.own) > len(clearest.own) {
			clearest = slow
		}
	}
	if len(clearest.own) == 0 {
		return nil
	}
	own, other := median(clearest.own), median(clearest.other)
	switch {
	// A process that waits for a CPU also takes longer to write and to respond, so this comes first.
	case factor*own.stall > own.commit && own.stall > factor*other.stall:
		return newSlowness(oncelog.SlowCPU, own.stall, other.stall)
	case own.disk >= own.trip:
		return newSlowness(oncelog.SlowDisk, own.disk, other.disk)
	// With packet loss or congestion, some probes are still fast.
	case 2*own.least >= own.trip && !h.latest().isLost(own.trip):
		return newSlowness(oncelog.SlowDistance, own.trip, other.trip)
	}
	return newSlowness(oncelog.SlowNetwork, own.trip, other.trip)
}

// slowDisk is like slowness, but only compares the disks, as if each voter committed alone.
func (h history) slowDisk(id uuid.UUID) *oncelog.Slowness {
	if h.latest().hasOnlyOutliers(id) {
		return nil
	}
	for _, rival := range h.latest().voters {
		var c comparison
		for _, r := range h.common(id, rival) {
			if r.wroteWithin(rival, 1) {
				c.own = append(c.own, estimate{commit: h.faultyDisks(r)(id)})
				c.other = append(c.other, estimate{commit: r.currentDisk(rival)})
			}
		}
		if slow := c.slowRounds(h.latest().Floor); len(slow.own) > 0 {
			return newSlowness(oncelog.SlowDisk, median(slow.own).commit, median(slow.other).commit)
		}
	}
	return nil
}

func newSlowness(cause oncelog.SlowCause, own, others time.Duration) *oncelog.Slowness {
	millis := func(d time.Duration) float64 { return float64(d.Microseconds()/100) / 10 }
	return &oncelog.Slowness{Cause: cause, Millis: millis(own), OthersMillis: millis(others)}
}

// ownCommit returns how long a voter's commits take in its bad rounds, without a comparison. It's 0 if that is unknown.
func (h history) ownCommit(id uuid.UUID) time.Duration {
	return nthWorst(h.estimates(id), badRounds).commit
}

// estimates returns a voter's estimate for each round in which it has reported.
func (h history) estimates(id uuid.UUID) (all []estimate) {
	for _, r := range h {
		if r.has(id) {
			all = append(all, r.estimate(id, r.lastDisk))
		}
	}
	return all
}

func median(all []estimate) estimate { return nthWorst(all, len(all)/2+1) }

// nthWorst returns the nth highest value of each figure, or the lowest if there are fewer.
func nthWorst(all []estimate, n int) estimate {
	if len(all) == 0 {
		return estimate{}
	}
	values := make([]time.Duration, len(all))
	nth := func(figure func(estimate) time.Duration) time.Duration {
		for i, e := range all {
			values[i] = figure(e)
		}
		slices.Sort(values)
		return values[max(0, len(values)-n)]
	}
	return estimate{
		commit: nth(func(e estimate) time.Duration { return e.commit }),
		disk:   nth(func(e estimate) time.Duration { return e.disk }),
		stall:  nth(func(e estimate) time.Duration { return e.stall }),
		trip:   nth(func(e estimate) time.Duration { return e.trip }),
		least:  nth(func(e estimate) time.Duration { return e.least }),
	}
}
