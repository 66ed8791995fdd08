package pace

import (
	"slices"
	"time"

	"github.com/google/uuid"
)

// always reports whether a condition holds in all rounds.
func (h history) always(holds func(round) bool) bool {
	return !slices.ContainsFunc(h, func(r round) bool { return !holds(r) })
}

// lately reports whether a condition has held in each of the last badRounds.
func (h history) lately(holds func(round) bool) bool {
	return len(h) >= badRounds && h.last(badRounds).always(holds)
}

// reached counts the voters that a node reaches, including itself.
func (r round) reached(id uuid.UUID) (count int) {
	for _, other := range r.voters {
		if r.reaches(id, other) {
			count++
		}
	}
	return count
}

// hasMajorityWithout reports whether a node exchanges full packets with a majority that leaves out another one.
func (r round) hasMajorityWithout(id, left uuid.UUID) bool {
	count := r.reached(id)
	if r.reaches(id, left) {
		count--
	}
	return count > len(r.voters)/2
}

// runs reports whether a voter is known to run, because it has reported or another one reaches it.
func (r round) runs(id uuid.UUID) bool { return r.has(id) || r.reached(id) > 1 }

// fails reports whether two voters both run, but don't reach each other.
func (r round) fails(a, b uuid.UUID) bool {
	return r.isLost(r.link(a, b).Trip) && r.runs(a) && r.runs(b)
}

// hasLostLink reports whether any link fails.
func (r round) hasLostLink() bool {
	return slices.ContainsFunc(r.voters, func(a uuid.UUID) bool {
		return slices.ContainsFunc(r.voters, func(b uuid.UUID) bool { return r.fails(a, b) })
	})
}

// isBroken reports whether the link between two voters keeps failing.
func (h history) isBroken(a, b uuid.UUID) bool {
	return h.lately(func(r round) bool { return r.fails(a, b) })
}

// carriesSmallPackets reports whether one of two voters loses its probes, but still gets the other's reports. Both must
// hold at the same end, because a firewall may only block the connections in one direction.
func (h history) carriesSmallPackets(a, b uuid.UUID) bool {
	return h.lately(func(r round) bool {
		there, back := r.reports[a].Links[b], r.reports[b].Links[a]
		return there.Heard && r.isLost(there.Trip) || back.Heard && r.isLost(back.Trip)
	})
}

// missed returns the voters to which a node has a broken link.
func (h history) missed(id uuid.UUID) []uuid.UUID {
	return slices.DeleteFunc(slices.Clone(h.latest().voters), func(other uuid.UUID) bool { return !h.isBroken(id, other) })
}

// reachesMore reports whether a rival could serve a voter that this node can't reach, at no great cost to the others.
func (h history) reachesMore(rival, id uuid.UUID) bool {
	common := h.common(id, rival)
	if common == nil || h.isSlower(rival, id) || h.latest().reached(rival) <= h.latest().reached(id) {
		return false
	}
	// If the rival has any trouble with that voter, all of the voter's links are probably bad.
	return slices.ContainsFunc(h.missed(id), func(missed uuid.UUID) bool {
		return common.always(func(r round) bool { return r.reachesWell(rival, missed) })
	})
}

// reachesWell reports whether a link loses no packets. By default, it allows for 125 ms of noise, and TCP takes at least
// 200 ms to resend a packet.
func (r round) reachesWell(a, b uuid.UUID) bool {
	link := r.link(a, b)
	return r.reaches(a, b) && link.Trip <= link.Least+r.Round/8
}

// distance returns a voter's shortest round trip to a majority, or 0 if it hasn't reported.
func (h history) distance(id uuid.UUID) (least time.Duration) {
	for _, r := range h {
		if trip := r.estimate(id, noDisks).least; r.has(id) && (least == 0 || trip < least) {
			least = trip
		}
	}
	return least
}
