package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/node/transport"
)

// view is the complete input for decide.
type view struct {
	// servers is the configuration, in the order in which the servers were added.
	servers []raft.Server
	// members are the nodes that gossip sees alive, ordered by id. alive maps ids to these nodes.
	members []gossip.Member
	alive   map[string]gossip.Member
	// stable contains the members that have been caught up for stableTime.
	stable map[string]bool
	// joining contains the nonMembers that have confirmed that they are new.
	joining []gossip.Member
	// peers has what the leader knows about the members. maxVoters and forgetAfter are its settings.
	peers       map[raft.ServerID]peer
	leader      raft.ServerID
	maxVoters   int
	forgetAfter time.Duration
}

func newView(servers []raft.Server, members []gossip.Member) view {
	v := view{servers: servers, alive: make(map[string]gossip.Member), stable: make(map[string]bool)}
	for _, m := range members {
		if m.Status == oncelog.Alive {
			v.alive[m.ID] = m
			v.members = append(v.members, m)
		}
	}
	return v
}

// change is a change of the configuration by one server.
type change struct {
	kind changeKind
	id   string
	name string
	// addr is empty unless the change sets it.
	addr string
}

// changeKind describes a change, in words for the node's output.
type changeKind string

const (
	noChange       changeKind = ""
	addNonvoter    changeKind = "add it without a vote"
	promote        changeKind = "give it a vote, since it has caught up"
	removeReplaced changeKind = "remove it, since it was replaced"
	readdress      changeKind = "note its new address"
	demote         changeKind = "take its vote, since it's silent or stopping, or others are preferred"
	forget         changeKind = "remove it, since it has no vote and has been silent for too long"
	handOver       changeKind = "hand over leadership, so that the next leader can take this node's vote"
)

// decide returns the next change, or the zero change if there is nothing to do.
func (v view) decide() change {
	wanted := v.wantedVoters()
	// Promotions come first, so a vote only goes once its successor has one.
	return cmp.Or(v.promotion(wanted), v.replacement(), v.demotion(wanted), v.forgetting(), v.addition(), v.move())
}

func (v view) promotion(wanted map[raft.ServerID]bool) change {
	for _, s := range v.servers {
		if node := v.alive[string(s.ID)]; wanted[s.ID] && !isVoter(s) {
			return change{promote, node.ID, node.Name, node.RaftAddr}
		}
	}
	return change{}
}

// replacement removes a dead member once a new node with the same name has its place. Only a voter can replace a voter.
func (v view) replacement() change {
	for _, s := range v.servers {
		replaces := func(next raft.Server) bool { return v.isAlive(next) && (isVoter(next) || !isVoter(s)) }
		// Gossip can be wrong about a death, so that alone never removes a member. And without a
		// live majority, the remaining voters couldn't commit the change.
		if !v.isAlive(s) && v.hasSuccessor(s, replaces) && v.majorityWithout(s.ID) {
			return changeOf(removeReplaced, s)
		}
	}
	return change{}
}

func (v view) demotion(wanted map[raft.ServerID]bool) change {
	// A node can win an election without a vote of its own, but must not keep leading.
	if slices.ContainsFunc(v.servers, func(s raft.Server) bool { return s.ID == v.leader && !isVoter(s) }) {
		return change{kind: handOver}
	}
	s, ok := v.nextDemotion(wanted)
	switch {
	case !ok:
		return change{}
	case s.ID == v.leader:
		return change{kind: handOver}
	}
	return changeOf(demote, s)
}

func (v view) forgetting() change {
	if i := slices.IndexFunc(v.servers, v.isForgotten); i >= 0 {
		return changeOf(forget, v.servers[i])
	}
	return change{}
}

// addition adds a new node without a vote. An empty voter would count toward the majority before it can acknowledge
// any new entry.
func (v view) addition() change {
	// An earlier change of this round may have added the node, or another one with its name.
	for _, m := range v.nonMembers() {
		if slices.ContainsFunc(v.joining, func(confirmed gossip.Member) bool { return confirmed.ID == m.ID }) {
			return change{addNonvoter, m.ID, m.Name, m.RaftAddr}
		}
	}
	return change{}
}

func changeOf(kind changeKind, s raft.Server) change {
	return change{kind: kind, id: string(s.ID), name: transport.NameIn(s.Address)}
}

// move keeps the addresses in the configuration up to date. If someone starts a copy of a node's data
// directory, the copy finds the original node at that address (see Twin).
func (v view) move() change {
	for _, s := range v.servers {
		node, ok := v.alive[string(s.ID)]
		if ok && node.RaftAddr != "" && node.RaftAddr != transport.HostPort(s.Address) {
			return change{readdress, node.ID, node.Name, node.RaftAddr}
		}
	}
	return change{}
}

func (v view) isAlive(s raft.Server) bool {
	_, ok := v.alive[string(s.ID)]
	return ok
}

// hasSuccessor reports whether a suitable member with the same name was added after a server.
func (v view) hasSuccessor(s raft.Server, isSuitable func(raft.Server) bool) bool {
	name := transport.NameIn(s.Address)
	return name != "" && slices.ContainsFunc(v.servers[slices.Index(v.servers, s)+1:], func(next raft.Server) bool {
		return transport.NameIn(next.Address) == name && isSuitable(next)
	})
}

// majorityWithout reports whether a majority of the voters other than id is alive.
func (v view) majorityWithout(id raft.ServerID) bool {
	return countQuorum(v.servers, id, v.isAlive).hasMajority()
}

// nonMembers returns the nodes that aren't in the configuration. It omits nodes with the same name
// as a live member: using a name twice is a mistake, so the new node has to wait.
func (v view) nonMembers() (nodes []gossip.Member) {
	for _, m := range v.members {
		if !slices.ContainsFunc(v.servers, func(s raft.Server) bool {
			return string(s.ID) == m.ID || v.isAlive(s) && transport.NameIn(s.Address) == m.Name
		}) {
			nodes = append(nodes, m)
		}
	}
	return nodes
}

// quorum contains the number of voters in a configuration, and how many of them are healthy. The
// caller of countQuorum defines healthy.
type quorum struct{ voters, healthy int }

// countQuorum counts the voters, and how many of them are healthy. without is the id of a server
// that doesn't count, or empty.
func countQuorum(servers []raft.Server, without raft.ServerID, healthy func(raft.Server) bool) (q quorum) {
	for _, s := range servers {
		if s.Suffrage != raft.Voter || s.ID == without {
			continue
		}
		q.voters++
		if healthy(s) {
			q.healthy++
		}
	}
	return q
}

// majority returns the number of voters that form a majority.
func (q quorum) majority() int { return q.voters/2 + 1 }

func (q quorum) hasMajority() bool { return q.healthy >= q.majority() }

// tolerance returns how many more voters can fail.
func (q quorum) tolerance() int { return max(0, q.healthy-q.majority()) }
