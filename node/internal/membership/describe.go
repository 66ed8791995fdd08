package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/transport"
)

// View returns the cluster as this node sees it now, with each node's progress from its last
// response. asked is the time of the last round of status requests: a node that didn't respond to
// that round doesn't count as up to date. View needs no quorum and sends no requests.
func (c *Cluster) View(asked time.Time, answers map[uuid.UUID]Answer) oncelog.Cluster {
	leader, term := c.Group.Term()
	view := oncelog.Cluster{ID: c.Dir.Identity().Cluster(), Term: term, LostChanges: c.Guard.Lost()}
	if leader != uuid.Nil {
		view.Leader = c.NameOf(leader)
	}
	servers := c.Group.GetConfiguration().Configuration().Servers
	view.Nodes = c.viewMembers(servers, leader)
	c.addProgress(view.Nodes, asked, answers)
	addDamage(view.Nodes, asked, answers)
	view.MaxVoters = maxVotersOf(leader, answers)
	addPlacements(&view, servers, answers)
	q := countQuorum(servers, "", func(s raft.Server) bool {
		return slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.ID == string(s.ID) && m.Level })
	})
	view.Voters = q.voters
	view.FailureTolerance = q.tolerance()
	for _, a := range answers {
		// The last response of a node that is down would keep its warning alive.
		if a.At.Equal(asked) {
			view.SecondLog = cmp.Or(view.SecondLog, a.SecondLog)
		}
	}
	for _, r := range c.Group.FSM.Retention() {
		if r.Resting {
			view.RestingRules++
		}
	}
	for _, m := range c.Group.Store.Meters() {
		if m.Retention.IsPaused {
			view.RestingRules++
		}
	}
	return view
}

// addProgress adds what the members reported in their last responses, or when they stopped. It
// computes each member's lag from the highest commit index in these responses. This node's current
// commit index may be higher, and would make all members seem to be behind.
func (c *Cluster) addProgress(members []oncelog.Member, asked time.Time, answers map[uuid.UUID]Answer) {
	commit := uint64(0)
	for _, a := range answers {
		commit = max(commit, a.Commit)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	farewells := make(map[uuid.UUID]Farewell) // replaces c.farewells, to drop the nodes that no longer exist
	for i := range members {
		m := &members[i]
		id, _ := uuid.Parse(m.ID)
		a := answers[id]
		// A node that is down keeps its last figures, and SeenAt shows their age.
		m.Vitals = a.Vitals
		m.Rejections, m.SlowQueries = a.recentLists(asked)
		m.SeenAt = a.At
		m.AppliedIndex = a.Applied
		m.DiskFree = a.DiskFree
		m.DiskLow = a.DiskLow
		m.Clock = a.Clock
		m.CertificateExpires = a.CertificateExpires
		m.Secrets = a.Secrets
		m.Lag = commit - min(commit, a.Applied)
		if f, ok := c.farewells[id]; ok {
			farewells[id] = f
			m.Problem = f.Reason
		}
		// Only a response to the last round shows the node's current state.
		if a.At.Equal(asked) {
			m.Problem = a.Problem
			m.Level = a.caughtUp(commit)
		}
	}
	c.farewells = farewells
}

// maxVotersOf returns the leader's max-voters. Without its response, it returns the highest that any node has
// reported, because this node may be a non-voting one that lacks the setting.
func maxVotersOf(leader uuid.UUID, answers map[uuid.UUID]Answer) (highest int) {
	if a, ok := answers[leader]; ok {
		return a.Placement.MaxVoters
	}
	for _, a := range answers {
		highest = max(highest, a.Placement.MaxVoters)
	}
	return highest
}

// addPlacements adds the members' settings about votes, and marks the stand-bys.
func addPlacements(view *oncelog.Cluster, servers []raft.Server, answers map[uuid.UUID]Answer) {
	for i := range view.Nodes {
		m := &view.Nodes[i]
		id, _ := uuid.Parse(m.ID)
		a, hasResponded := answers[id]
		m.MaxVoters, m.FailureZone, m.NonVoting = a.Placement.MaxVoters, a.Placement.Zone, a.Placement.NonVoting
		isMember := slices.ContainsFunc(servers, func(s raft.Server) bool { return serverID(s) == id })
		// A member without the setting always gets a vote. One that fell silent before this node started is
		// most likely a replica that was scaled away.
		mayStandBy := view.MaxVoters > 0 && !m.NonVoting && (m.MaxVoters > 0 || !hasResponded)
		m.StandBy = isMember && m.Role == oncelog.Nonvoter && mayStandBy
	}
}

// addDamage reports corrupted stores as problems. A leader's problem would mean that no events are
// accepted, which isn't the case here. So the leader's damage is shown for the members that it holds up.
func addDamage(members []oncelog.Member, asked time.Time, answers map[uuid.UUID]Answer) {
	for i, m := range members {
		id, _ := uuid.Parse(m.ID)
		a := answers[id]
		if a.Damage == "" || !a.At.Equal(asked) {
			continue
		}
		if m.Role != oncelog.Leader {
			members[i].Problem = cmp.Or(m.Problem, "its store is corrupted; when the others are up to date, "+
				"start it with an empty data directory: "+a.Damage)
			continue
		}
		for j, other := range members {
			// A member that is down isn't waiting for a copy.
			if runsButLags := !other.Level && other.SeenAt.Equal(asked); runsButLags && i != j {
				members[j].Problem = cmp.Or(other.Problem, fmt.Sprintf("it can't get a copy from %s, "+
					"whose store is corrupted; start an intact voter, or restore a backup: %s", m.Name, a.Damage))
			}
		}
	}
}

// viewMembers returns the nodes in the configuration and the nodes that gossip knows, ordered by
// name.
func (c *Cluster) viewMembers(servers []raft.Server, leader uuid.UUID) []oncelog.Member {
	byID := make(map[string]*oncelog.Member)
	for _, s := range servers {
		// Gossip forgets dead nodes, so a member counts as failed unless gossip says otherwise below.
		m := &oncelog.Member{
			ID: string(s.ID), Role: oncelog.Follower, Status: oncelog.Failed,
			RaftAddr: transport.HostPort(s.Address), Name: transport.NameIn(s.Address),
		}
		if s.Suffrage != raft.Voter {
			m.Role = oncelog.Nonvoter
		}
		if m.ID == leader.String() {
			m.Role = oncelog.Leader
		}
		byID[m.ID] = m
	}
	for _, g := range c.Gossip.Members() {
		m := byID[g.ID]
		if m == nil && g.Status == oncelog.Failed {
			continue // another node has replaced it
		}
		if m == nil { // it's waiting to be added, or has left
			m = &oncelog.Member{ID: g.ID, Role: oncelog.Nonvoter}
			byID[g.ID] = m
		}
		m.Name, m.Version = g.Name, g.Version
		m.HTTPAddr = g.HTTPAddr
		m.RaftAddr = g.RaftAddr
		m.GossipAddr = g.GossipAddr
		m.Status = g.Status
	}
	members := make([]oncelog.Member, 0, len(byID))
	for _, m := range byID {
		members = append(members, *m)
	}
	slices.SortFunc(members, func(a, b oncelog.Member) int {
		// The id keeps the order stable while a dead node and its replacement share a name.
		return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID)
	})
	return members
}
