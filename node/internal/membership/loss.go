package membership

import (
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A node's own files can show that its Raft log has lost something, but not how much (see
// raftlog.Options.Lost). Such a regression is unbounded: the node follows a leader, but neither votes
// nor stands for election. Whatever was committed with its help is on another voter, too. So once
// enough of them have reported where their logs end, the longest log bounds the loss, and the
// regression continues like any other (see regression.go).

// NoteLoss records that a node's Raft log may have lost entries or a vote. committed is the last
// entry that the node had seen committed.
func NoteLoss(dir *datadir.Dir, committed store.RaftPosition) error {
	if dir.Identity().ClusterID == uuid.Nil {
		return nil // the node has never acknowledged anything
	}
	return dir.Update(func(s *datadir.Identity) {
		var r datadir.LogRegression
		if s.Regression != nil {
			r = *s.Regression
		}
		// A second loss must not weaken what an earlier one makes the node wait for.
		known := later(committed, store.RaftPosition{Term: r.Term, Index: r.Index})
		s.Regression = &datadir.LogRegression{Term: known.Term, Index: known.Index, Voted: r.Voted, Unbounded: true}
	})
}

// CheckOnlyVoter returns an error if this node is the only voter and may have lost committed entries.
// Call it before Raft starts, because such a node elects itself without asking anyone.
func CheckOnlyVoter(g *consensus.Group) error {
	voters := slices.DeleteFunc(slices.Clone(g.Members().Servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if len(voters) != 1 || serverID(voters[0]) != g.Self {
		return nil
	}
	// Whatever an only voter stores is committed, even if the power fails before it has noted that.
	if gap := g.Log.Gap(); gap != nil {
		return unrecoverable(fmt.Errorf("%w, so acknowledged events may be lost, and there is no other voter", gap))
	}
	return checkRecoverable(g, store.RaftPosition{})
}

// checkRecoverable returns an error if this node has lost committed entries, and no other voter has
// them. longest is where the longest log of all other voters ends.
func checkRecoverable(g *consensus.Group, longest store.RaftPosition) error {
	last, err := g.Log.LastEntry()
	committed := g.Log.Committed()
	if err != nil || later(last, longest).Compare(committed) >= 0 {
		return err
	}
	return unrecoverable(fmt.Errorf(
		"%w: raft log %s ends at entry %d, but the node had applied entry %d, and no other voter has it",
		oncelog.ErrCorrupt, g.Log.Path(), last.Index, committed.Index))
}

// unrecoverable adds the remedies to a loss that no other node can make up for.
func unrecoverable(loss error) error {
	return remedy.Included(fmt.Errorf("%w; keep this directory, and restore a backup into an empty directory, "+
		"or continue without the lost events by creating %s (docs/recovery.md)", loss, recoveryFile))
}

// boundLoss bounds this node's regression, if enough voters have responded.
func (c *Cluster) boundLoss(answers map[uuid.UUID]Status) error {
	own := c.Dir.Identity()
	if own.Regression == nil || !own.Regression.Unbounded {
		return nil
	}
	last, err := c.Group.Log.LastEntry()
	if err != nil {
		return err
	}
	voters := currentVoters(own, Status{Last: last, Voters: c.Group.Voters()}, answers)
	longest, voted, ok := boundOf(own, voters, c.Placement.MaxVoters > 0, answers)
	if !ok {
		return nil
	}
	// Otherwise, the bound would let this node help elect a leader that lacks acknowledged events.
	if err := checkRecoverable(c.Group, longest); err != nil {
		return err
	}
	r := &datadir.LogRegression{
		Term: longest.Term, Index: longest.Index, Voted: max(voted, own.Regression.Voted), Intact: own.Regression.Intact,
	}
	if err := c.Dir.Update(func(s *datadir.Identity) { s.Regression = r }); err != nil {
		return err
	}
	c.Group.SetRegression(r)
	return nil
}

// currentVoters returns the voters according to the latest log among this node's and those of the responding members.
// That's the leader's, if there is one. It returns nil if they are unknown.
func currentVoters(own datadir.Identity, self Status, answers map[uuid.UUID]Status) []uuid.UUID {
	latest := self
	// The configuration that made this node a voter may be among the lost entries.
	if !slices.Contains(self.Voters, own.NodeID) {
		latest.Voters = nil
	}
	for _, s := range answers {
		if s.Cluster == own.ClusterID && len(s.Voters) > 0 && s.Last.Compare(latest.Last) >= 0 {
			latest = s
		}
	}
	return latest.Voters
}

// boundOf returns the end of the longest log and the latest term among the other voters. It reports
// whether enough of them have responded: then every majority with this node includes one of them.
func boundOf(
	own datadir.Identity, voters []uuid.UUID, votesMove bool, answers map[uuid.UUID]Status,
) (longest store.RaftPosition, term uint64, ok bool) {
	if len(voters) == 0 {
		return longest, 0, false // a leader will name them
	}
	others := slices.DeleteFunc(slices.Clone(voters), func(id uuid.UUID) bool { return id == own.NodeID })
	responded, intact := 0, 0
	for _, id := range others {
		s, found := answers[id]
		if !found || s.Cluster != own.ClusterID {
			continue
		}
		longest = later(longest, s.Last)
		term = max(term, s.Voting)
		responded++
		if s.Problem == "" { // otherwise, it may have lost the same entries
			intact++
		}
	}
	// A majority leaves out len(voters)-quorum voters, so it can't leave out all of a larger set.
	quorum := len(voters)/2 + 1
	meetsEveryMajority := intact > len(voters)-quorum
	if votesMove {
		// A change may have followed that no responding node knows of. Only a majority meets its majorities too.
		meetsEveryMajority = intact >= quorum
	}
	// If all have responded, there is nobody left to wait for. That lets a cluster resume after a
	// power failure has torn the last, unacknowledged write on several nodes.
	allResponded := responded == len(others)
	return longest, term, meetsEveryMajority || allResponded
}
