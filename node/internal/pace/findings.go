package pace

import (
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

// findings is what a node has concluded from the last rounds. It judges all voters, and not just itself, because the
// status of a node with a broken link may never arrive.
type findings struct {
	// history is empty in a cluster of one.
	history history
	slow    map[uuid.UUID]*oncelog.Slowness
	// hasLostLink is about any two voters, in the last round.
	hasLostLink bool
	// missed, wait and restUntil are about this node. The last two are for its Report.
	missed    []uuid.UUID
	wait      *oncelog.HandoverWait
	restUntil time.Time
}

func newFindings(j *judge, d decision) *findings {
	f := &findings{
		history: j.history, slow: make(map[uuid.UUID]*oncelog.Slowness), hasLostLink: j.history.latest().hasLostLink(),
		missed: j.history.missed(j.self), wait: d.wait, restUntil: j.triedAt.Add(restTime),
	}
	for _, id := range j.history.latest().voters {
		f.slow[id] = j.history.slowness(id)
	}
	return f
}

// IsSlow reports whether this node is much slower than another voter, even if that is only due to distance.
func (w *Watch) IsSlow() bool { return w.findings.Load().slow[w.Self] != nil }

// HasFault reports whether this node is slow for another reason than distance, or has a broken link.
func (w *Watch) HasFault() bool {
	f := w.findings.Load()
	return isFault(f.slow[w.Self]) || len(f.missed) > 0
}

func isFault(slow *oncelog.Slowness) bool { return slow != nil && slow.Cause != oncelog.SlowDistance }

// Responding returns the other voters that have responded in each of the last few rounds.
func (w *Watch) Responding() []uuid.UUID {
	h := w.findings.Load().history
	return w.others(h, func(id uuid.UUID) bool {
		return h.lately(func(r round) bool { return r.has(id) || r.reaches(w.Self, id) })
	})
}

// Successors returns the other voters that are known to be able to lead, the best one first.
func (w *Watch) Successors() []uuid.UUID {
	h := w.findings.Load().history
	return h.bestFirst(w.others(h, func(id uuid.UUID) bool { return h.latest().reports[id].MayLead }))
}

// others returns the voters other than this node that fulfill a condition.
func (w *Watch) others(h history, keep func(uuid.UUID) bool) []uuid.UUID {
	if len(h) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(h.latest().voters), func(id uuid.UUID) bool { return id == w.Self || !keep(id) })
}

// Describe adds the slow nodes, the broken links and a waiting handover to the status of the cluster.
func (w *Watch) Describe(c *oncelog.Cluster) {
	f := w.findings.Load()
	if len(f.history) == 0 {
		return
	}
	for i, m := range c.Nodes {
		id, _ := uuid.Parse(m.ID)
		c.Nodes[i].Slow = f.slow[id]
		if !isFault(f.slow[id]) {
			c.Nodes[i].SlowDisk = f.history.slowDisk(id)
		}
		if m.Role == oncelog.Leader {
			c.HandoverWait = f.history.latest().reports[id].Wait
		}
		if m.Role == oncelog.Leader && id == w.Self {
			c.HandoverWait = f.wait // its own report is a round older
		}
		for _, other := range c.Nodes[i+1:] {
			otherID, _ := uuid.Parse(other.ID)
			if f.history.isBroken(id, otherID) {
				c.BrokenLinks = append(c.BrokenLinks, oncelog.BrokenLink{
					Nodes: [2]string{m.Name, other.Name}, OnlyFullPackets: f.history.carriesSmallPackets(id, otherID),
				})
			}
		}
	}
}

// logChange logs when this node becomes slow or loses a link, and when it recovers.
func (w *Watch) logChange(before, now *findings) {
	switch {
	case now.slow[w.Self] != nil && before.slow[w.Self] == nil:
		w.Logger.Warn("this node is slower than the others", w.reasons(now)...)
	case len(now.missed) > len(before.missed):
		w.Logger.Warn("this node can't reach a voter that is running", w.reasons(now)...)
	case len(w.reasons(before)) > 0 && len(w.reasons(now)) == 0:
		w.Logger.Info("this node's speed and links are back to normal")
	}
}

// reasons returns what is wrong with this node, as attributes for a logger.
func (w *Watch) reasons(f *findings) (attrs []any) {
	if slow := f.slow[w.Self]; slow != nil {
		attrs = append(attrs, "cause", string(slow.Cause), "ms", slow.Millis, "others_ms", slow.OthersMillis)
	}
	if len(f.missed) == 0 {
		return attrs
	}
	names := make([]string, len(f.missed))
	for i, id := range f.missed {
		names[i] = w.NameOf(id)
	}
	return append(attrs, "unreachable", strings.Join(names, ","))
}
