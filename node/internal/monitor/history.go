package monitor

import (
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// sampler creates the samples. The nodes report totals, so sampler computes the difference from the
// previous sample.
type sampler struct {
	last oncelog.Sample
	// before contains what each node reported for its last sample.
	before map[uuid.UUID]membership.Answer
}

// sample returns the sample for the last full second. If that second already has a sample, it
// returns the same one.
func (s *sampler) sample(
	at time.Time, cluster *oncelog.Cluster, answers map[uuid.UUID]membership.Status,
) oncelog.Sample {
	second := at.Unix() - 1
	if second == s.last.Second {
		return s.last
	}
	next := oncelog.Sample{Second: second, Leader: cluster.Leader}
	if next.Leader == s.last.Leader {
		next.Leader = s.last.Leader // so that 900 samples share its memory
	}
	counts := make([]uint64, latencyBuckets)
	for id, a := range answers {
		next.Commit = max(next.Commit, a.Commit)
		if before, ok := s.before[id]; ok {
			addNew(counts, before.Publishing.Latencies, a.Publishing.Latencies)
		}
	}
	next.P50 = quantile(counts, 0.5)
	next.P99 = quantile(counts, 0.99)
	// All nodes count the same events. The leader's numbers are the most recent.
	leader := leaderID(cluster)
	if before, ok := s.before[leader]; ok && before.At.Unix() < at.Unix() {
		now, seconds := answers[leader], uint64(at.Unix()-before.At.Unix())
		next.Stored = (max(now.Stored, before.Stored) - before.Stored) / seconds
		next.Duplicates = (max(now.Duplicates, before.Duplicates) - before.Duplicates) / seconds
	}
	for id, a := range answers {
		s.before[id] = membership.Answer{Status: a, At: at}
	}
	s.last = next
	return next
}

// leaderID returns the leader's id, or uuid.Nil if there is none.
func leaderID(c *oncelog.Cluster) uuid.UUID {
	for _, m := range c.Nodes {
		if m.Role == oncelog.Leader {
			id, _ := uuid.Parse(m.ID)
			return id
		}
	}
	return uuid.Nil
}

// addNew adds what a node has counted since before to counts. If the node has restarted since then,
// all of its current counts are new.
func addNew(counts, before, now []uint64) {
	restarted := len(now) < len(before)
	for i := range min(len(now), len(before)) {
		restarted = restarted || now[i] < before[i]
	}
	for i := range min(len(now), len(counts)) {
		counts[i] += now[i]
		if !restarted && i < len(before) {
			counts[i] -= before[i]
		}
	}
}

const (
	keptSamples = 900
	keptChanges = 64
)

// history contains the last samples and changes.
type history struct {
	samples []oncelog.Sample
	changes []oncelog.Change
	// told is the total number of changes so far.
	told uint64
}

func (h *history) add(s oncelog.Sample, changes []oncelog.Change) {
	// If the clock was set back, some samples are from seconds in the future.
	h.samples = slices.DeleteFunc(h.samples, func(old oncelog.Sample) bool { return old.Second >= s.Second })
	h.samples = newest(append(h.samples, s), keptSamples)
	h.changes = newest(append(h.changes, changes...), keptChanges)
	h.told += uint64(len(changes))
}

// newest returns the last elements of a list, at most n.
func newest[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

// since returns the changes after the first told ones, except for changes that are no longer in the
// history.
func (h *history) since(told uint64) []oncelog.Change {
	n := min(h.told-told, uint64(len(h.changes)))
	return slices.Clone(h.changes[uint64(len(h.changes))-n:])
}
