package nemesis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// requireVotersServe requires that an event is accepted in time, if a majority of the voters is healthy. Without a
// further fault, that must still be so after the leader has moved the votes.
func (s *simulation) requireVotersServe() {
	s.t.Helper()
	s.fleet.stops.Wait()
	time.Sleep(decisionTime)
	healthy := slices.DeleteFunc(s.cluster.Alive(), func(n *cluster.Node) bool { return s.unhealthy[n] })
	voters := slices.DeleteFunc(slices.Clone(healthy), func(n *cluster.Node) bool { return !s.fleet.votes.mayVote(idOf(n)) })
	if !s.hasConnectedMajority(nil, voters) {
		s.note("the voters among %v may be no majority", healthy)
		return
	}
	s.requireAccepted(healthy, 1)
	if len(healthy) < len(s.replicas) || len(s.silenced) > 0 {
		s.fleet.votes.reach(servedInFault)
	}
	if s.random.IntN(2) == 0 {
		s.pause(8 * time.Second)
		s.requireAccepted(healthy, 1)
	}
}

// hasConnectedMajority reports whether some of the candidates extend group to a majority whose nodes all reach each other.
func (s *simulation) hasConnectedMajority(group, candidates []*cluster.Node) bool {
	if s.fleet.votes.haveMajority(s.intactIDs(group)) {
		return true
	}
	for i, n := range candidates {
		reached := slices.DeleteFunc(slices.Clone(candidates[i+1:]), func(other *cluster.Node) bool { return !s.reach(n, other) })
		if s.hasConnectedMajority(append(slices.Clone(group), n), reached) {
			return true
		}
	}
	return false
}

// intactIDs returns the ids of nodes, except for one whose disk was rolled back and may not have caught up.
func (s *simulation) intactIDs(nodes []*cluster.Node) (ids []string) {
	for _, n := range nodes {
		if id := idOf(n); id != s.fleet.casualty.id {
			ids = append(ids, id)
		}
	}
	return ids
}

// mayLoseDisk reports whether the cluster has gotten over the last lost disk. Two could be a majority.
func (s *simulation) mayLoseDisk(*cluster.Node) bool {
	c := s.fleet.casualty
	hasNoVote := time.Since(c.at) > 2*decisionTime && !s.fleet.votes.mayVote(c.id)
	if c.node == nil || idOf(c.node) != c.id {
		return hasNoVote
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 100*time.Millisecond)
	defer cancel()
	own, err := rig.Identity(c.node)
	if err != nil || own.Regression != nil || rig.CheckReady(ctx, c.node) != nil {
		return false
	}
	s.fleet.casualty = casualty{}
	return true
}

func hasVote(m oncelog.Member) bool { return m.Role == oncelog.Leader || m.Role == oncelog.Follower }

// isCurrent reports whether a member is a replica, and not an earlier node with its name.
func (s *simulation) isCurrent(m oncelog.Member) bool {
	n := s.nodes.Node(m.Name)
	return s.isReplica(n) && idOf(n) == m.ID
}

// checkVoters returns an error unless all voters are replicas, and all replicas are ready.
func (s *simulation) checkVoters(ctx context.Context) error {
	view, err := s.leader().Client().Cluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range view.Nodes {
		if hasVote(m) && !s.isCurrent(m) {
			return fmt.Errorf("%s still votes, with the id %s", m.Name, m.ID)
		}
	}
	return s.checkReady(ctx)
}

// checkPlacement returns an error unless the members are exactly the replicas, and the right number of them vote,
// spread over the zones.
func (s *simulation) checkPlacement(ctx context.Context) error {
	view, err := s.leader().Client().Cluster(ctx)
	if err != nil {
		return err
	}
	var ids []string
	votesIn, standByIn := make(map[string]int), make(map[string]bool)
	for _, m := range view.Nodes {
		n := s.nodes.Node(m.Name)
		switch {
		case m.Status == oncelog.Left && !s.fleet.votes.mayBeMember(m.ID): // only gossip remembers it
			continue
		case !s.isCurrent(m):
			return fmt.Errorf("%s is still a member, with the id %s", m.Name, m.ID)
		case hasVote(m):
			votesIn[n.Zone()]++
		default:
			standByIn[n.Zone()] = true
		}
		ids = append(ids, m.ID)
	}
	if want := min(s.plan.maxVoters, len(s.replicas)-1+len(s.replicas)%2); len(ids) != len(s.replicas) || view.Voters != want {
		return fmt.Errorf("%d of %d members vote, instead of %d of %d", view.Voters, len(ids), want, len(s.replicas))
	}
	for sparse := range standByIn {
		for _, count := range votesIn {
			if count > votesIn[sparse]+1 {
				return fmt.Errorf("the zones have the votes %v, although %s has a stand-by", votesIn, sparse)
			}
		}
	}
	return s.checkReady(ctx)
}

// checkReady returns an error unless all replicas are ready.
func (s *simulation) checkReady(ctx context.Context) error {
	for _, n := range s.replicas {
		if err := rig.CheckReady(ctx, n); err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	return nil
}
