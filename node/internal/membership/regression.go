package membership

import (
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// regressionDelay is how long a running node's log must seem to be reset before the node believes
// it. A healthy log can be shorter for a moment, while another leader replaces its end.
const regressionDelay = 500 * time.Millisecond

// watchLog checks whether this node's disk was reset to an older state, or whether the node has
// received everything again that it lacked. The check at the start (CheckMember) isn't enough: the
// other nodes may not have responded in time, and a virtual machine can be reset together with its
// memory, without a restart of the node. watchLog reads the log after the others have responded, so
// a healthy log contains everything they remember.
func (c *Cluster) watchLog(answers map[uuid.UUID]Status) error {
	if err := c.boundLoss(answers); err != nil {
		return err
	}
	own := c.Dir.Identity()
	last, err := c.Group.Log.LastEntry()
	if err != nil {
		return err
	}
	if !lacks(own, last, answers) {
		c.suspectedAt = time.Time{}
		return c.endRegression(own.Regression, last)
	}
	if c.suspectedAt.IsZero() {
		c.suspectedAt = time.Now()
	}
	if time.Since(c.suspectedAt) < regressionDelay {
		return nil
	}
	err = c.noteRegression(last, answers)
	c.Group.SetRegression(c.Dir.Identity().Regression)
	return err
}

// lacks reports whether a node whose log ends at last is missing committed entries that it had
// acknowledged, and doesn't know that yet. Entries that weren't committed don't count, because a
// new leader may replace them in a healthy log. A false positive is harmless: the node still votes
// for every rightful leader, because such a leader has all committed entries.
func lacks(own datadir.Identity, last store.RaftPosition, answers map[uuid.UUID]Status) bool {
	// Only a loss beyond the recorded one counts.
	if r := own.Regression; r != nil {
		last = later(last, store.RaftPosition{Term: r.Term, Index: r.Index})
	}
	for _, s := range answers {
		acknowledged, committed := s.MatchIndexes[own.NodeID], store.RaftPosition{Term: s.Term, Index: s.Applied}
		if s.Cluster == own.ClusterID && acknowledged.Compare(last) > 0 && committed.Compare(last) > 0 {
			return true
		}
	}
	return false
}

// noteRegression compares this node's log, which ends at last, with what the other nodes remember
// about it. If they remember more, its disk was reset to an older state. noteRegression then
// records what is missing, which restricts the node's votes until endRegression.
func (c *Cluster) noteRegression(last store.RaftPosition, answers map[uuid.UUID]Status) error {
	r := regressionOf(c.Dir.Identity(), last, answers)
	if r == nil {
		return nil
	}
	c.Logger.Error("this node's disk was reset to an older state and lacks entries that the node had acknowledged: "+
		"it can't vote until it has them again",
		"last_entry", last.Index, "acknowledged", r.Index)
	return c.Dir.Update(func(s *datadir.Identity) { s.Regression = r })
}

// regressionOf returns what is missing from a node whose log ends at last, or nil. It includes what
// the node has already recorded, because the nodes that respond this time may remember less than
// others did.
func regressionOf(own datadir.Identity, last store.RaftPosition, answers map[uuid.UUID]Status) *datadir.LogRegression {
	known, voted := last, uint64(0)
	if r := own.Regression; r != nil {
		known = later(last, store.RaftPosition{Term: r.Term, Index: r.Index})
		voted = r.Voted
	}
	for _, s := range answers {
		if s.Cluster == own.ClusterID {
			// The lost votes are unknown, so assume one in each term that another node has reached.
			known = later(known, s.MatchIndexes[own.NodeID])
			voted = max(voted, s.Voting)
		}
	}
	if known == last {
		return nil
	}
	// What the others remember about this node can be a second old. If it was the leader, it may
	// have acknowledged more events to clients since then. So it also needs everything that the
	// others have applied. Every rightful leader has these entries, because they are committed.
	for _, s := range answers {
		if s.Cluster == own.ClusterID {
			known = later(known, store.RaftPosition{Term: s.Term, Index: s.Applied})
		}
	}
	// What a few nodes remember doesn't bound a loss. Only boundLoss checks that enough have responded.
	unbounded := own.Regression != nil && own.Regression.Unbounded
	return &datadir.LogRegression{Term: known.Term, Index: known.Index, Voted: voted, Unbounded: unbounded}
}

// later returns the later of two positions.
func later(a, b store.RaftPosition) store.RaftPosition {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// endRegression restores the node's vote once its log, which ends at last, is as long as it was.
func (c *Cluster) endRegression(r *datadir.LogRegression, last store.RaftPosition) error {
	if r == nil || r.Unbounded {
		return nil
	}
	hasEntries := last.Compare(store.RaftPosition{Term: r.Term, Index: r.Index}) >= 0
	// With an entry of the term Voted, the node rejects every other candidate of that term, so a lost
	// vote no longer matters.
	pastLostVotes := last.Term >= r.Voted
	if !hasEntries || !pastLostVotes {
		return nil
	}
	c.Group.SetRegression(nil)
	c.Logger.Info("this node has again what it had acknowledged, and votes")
	return c.Dir.Update(func(s *datadir.Identity) { s.Regression = nil })
}
