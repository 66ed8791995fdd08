package lineage

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
)

// Facts only grow. Nodes can merge them in any order, and any number of times, and end up with the
// same result. So a late message, or a node that knows less, can't take anything away.

// maxFences limits the fences of other logs that a node remembers. Each restore drill can add one.
const maxFences = 32

// merge returns the facts of a and b, which are both from nodes of the given log.
func merge(log uuid.UUID, a, b datadir.Lineage) datadir.Lineage {
	merged := datadir.Lineage{Origins: mergeOrigins(a.Origins, b.Origins), Fences: mergeFences(log, a.Fences, b.Fences)}
	merged.Lost, merged.Settled = mergeChanges(a, b)
	if a.Diverged == log || b.Diverged == log { // a recovery changes the id, and starts over
		merged.Diverged = log
	}
	return merged
}

// mergeOrigins returns all origins of two reports about the same log. A survivor of a recovery
// reports its own last event as Last until a leader has written the origin, so the higher one counts.
func mergeOrigins(a, b []datadir.Origin) []datadir.Origin {
	merged := slices.Clone(a)
	for _, o := range b {
		if at := indexOf(merged, o.Log); at >= 0 {
			merged[at].Last = max(merged[at].Last, o.Last)
			merged[at].LeftOut = max(merged[at].LeftOut, o.LeftOut)
		} else {
			merged = append(merged, o)
		}
	}
	return merged
}

func indexOf(origins []datadir.Origin, log uuid.UUID) int {
	return slices.IndexFunc(origins, func(o datadir.Origin) bool { return o.Log == log })
}

// mergeFences returns the latest fence of the log own, and of up to maxFences other logs.
func mergeFences(own uuid.UUID, a, b []datadir.Fence) (merged []datadir.Fence) {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(a, b datadir.Fence) int {
		// Two nodes can use the same epoch. A fence then beats its lifting, whose YieldsTo is zero.
		return cmp.Or(
			bytes.Compare(a.Log[:], b.Log[:]), cmp.Compare(b.Epoch, a.Epoch),
			bytes.Compare(b.YieldsTo[:], a.YieldsTo[:]), cmp.Compare(a.Rule, b.Rule),
			bytes.Compare(b.Despite[:], a.Despite[:]), a.At.Compare(b.At), cmp.Compare(a.URL, b.URL),
		)
	})
	all = slices.CompactFunc(all, func(a, b datadir.Fence) bool { return a.Log == b.Log })
	slices.SortStableFunc(all, func(a, b datadir.Fence) int { return b.At.Compare(a.At) })
	others := 0
	for _, f := range all {
		if f.Log != own {
			others++
		}
		if f.Log == own || others <= maxFences {
			merged = append(merged, f)
		}
	}
	return merged
}

// fenceOf returns the latest fence of a log, or the zero Fence. A fence only holds under the cluster
// name that it was set for: a person who renames a copy declares it a cluster of its own.
func fenceOf(fences []datadir.Fence, log uuid.UUID, clusterName string) datadir.Fence {
	for _, f := range fences {
		if f.Log == log {
			if f.ClusterName != clusterName {
				f.YieldsTo = uuid.Nil
			}
			return f
		}
	}
	return datadir.Fence{}
}

// sighting is what a node has heard from another log.
type sighting struct {
	Report
	// first and last are the times of the first report after a silence, and of Report.
	first, last time.Time
	// joins and wereRivals are those of a meeting.
	joins, wereRivals bool
	// joined is the time of the last report whose node was told to join this log. The other nodes' reports don't
	// take that back, because each node has its own join addresses.
	joined time.Time
}

// add adds a report that was made at the given time.
func (s *sighting) add(r Report, at time.Time, joins bool) {
	if at.Sub(s.last) > validity {
		s.first = at
	}
	before := s.Report
	// A node that has just started, or is still copying, knows less than the others.
	isInformed := func(r Report) bool { return r.Current || r.Open > 0 || r.YieldsTo != uuid.Nil }
	if at.After(s.last) && (isInformed(r) || !isInformed(before) || at.Sub(s.last) > 2*OpenDelay) {
		s.Report, s.last = r, at
	}
	s.Origins = mergeOrigins(before.Origins, r.Origins)
	s.Events = max(before.Events, r.Events)
	s.joins = s.joins || joins
	if len(s.Members) == 0 {
		s.Members = before.Members
	}
}
