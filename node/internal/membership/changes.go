package membership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/transport"
)

const (
	// maxLag is how many log entries a node can be behind and still count as caught up.
	maxLag = 128
	// maxCheckAge is how long the commit index of a check can show that a node has caught up. The checks are about a
	// second apart.
	maxCheckAge = 2 * time.Second
	// stableTime is how long a node must have been caught up before it gets a vote. It is short
	// because it delays the replacement of a dead voter.
	stableTime = 3 * time.Second
	// changeTimeout limits one configuration change.
	changeTimeout = 10 * time.Second
)

// Run checks after each round of questions (see Ask) whether this node must stop or hand over
// leadership, and whether the configuration should change. It returns when ctx ends or the node must stop.
func (c *Cluster) Run(ctx context.Context) {
	for {
		select {
		case answers := <-c.Rounds:
			removed, err := c.checkRemoved(answers)
			if err != nil {
				c.Fail(err)
				return
			}
			if removed {
				return
			}
			if err := c.Twin.look(ctx); err != nil {
				c.Fail(err)
				return
			}
			c.stepDownIfDamaged(ctx)
			c.makeChange(ctx, answers)
		case <-ctx.Done():
			return
		}
	}
}

// makeChange makes the next configuration change, if this node leads and view.decide returns one.
// Each change applies only to the configuration that it was decided for, and Raft accepts no
// further change until the last one is committed.
//
// Until the log accepts events (see [Guard]), makeChange does nothing. Another cluster may continue
// instead, and need the new nodes.
func (c *Cluster) makeChange(ctx context.Context, answers map[uuid.UUID]Status) {
	term, err := c.Group.Leads()
	if err != nil || c.Guard.MayAccept(oncelog.ErrUnavailable) != nil {
		c.caughtUp = nil // stableTime must pass without a gap in the checks
		return
	}
	servers, at := c.Configuration()
	next := c.gather(ctx, term, servers, answers).decide()
	if next.kind == noChange {
		return
	}
	logger := c.Logger.With("node", next.name, "id", next.id, "change", string(next.kind))
	if err := c.applyChange(next, at); err != nil {
		logger.Warn("membership could not be changed", "error", err)
		return
	}
	logger.Info("membership changed")
}

// Configuration returns the servers and the log index of the applied configuration. Pass the index
// to Raft with a change, so that Raft rejects the change if the configuration is no longer current.
// Raft's GetConfiguration always returns index 0, which turns this check off.
func (c *Cluster) Configuration() (servers []raft.Server, at uint64) {
	applied, at := c.Group.FSM.ConfigurationEntry()
	return applied.Servers, at
}

// gather collects the input for decide. Gossip reports which nodes exist, and the nodes themselves
// report whether they are new or have caught up.
func (c *Cluster) gather(ctx context.Context, term uint64, servers []raft.Server, answers map[uuid.UUID]Status) view {
	v := newView(servers, c.Gossip.Members())
	// Use the commit index from the start of the round. Under load, a later one would make all nodes seem
	// behind.
	current := check{at: time.Now(), term: term, commit: answers[c.Group.Self].Commit}
	answers = c.askSlow(ctx, v, servers, answers)
	c.caughtUp = caughtUpSince(c.caughtUp, time.Now(), servers, func(s raft.Server) bool {
		status, answered := answers[serverID(s)]
		return answered && status.keepsUp(c.lastCheck, current)
	})
	c.lastCheck = current
	for id, since := range c.caughtUp {
		v.stable[id] = time.Since(since) >= cmp.Or(c.StableTime, stableTime)
	}
	own := c.Dir.Identity().ClusterID
	for _, g := range v.nonMembers() {
		id, _ := uuid.Parse(g.ID)
		// A node that was removed while it caught up never saw itself as a member, and still claims to
		// be new.
		_, removed := c.Group.FSM.Departed(func(s raft.Server) bool { return string(s.ID) == g.ID })
		if status, answered := answers[id]; answered && status.isNew(own) && !removed {
			v.joining = append(v.joining, g)
		}
	}
	return v
}

// check is the leader's state when it checks which nodes have caught up.
type check struct {
	at           time.Time
	term, commit uint64
}

// keepsUp reports whether a node is close enough to the leader to get a vote.
func (s Status) keepsUp(previous, current check) bool {
	if s.caughtUp(current.commit) {
		return true
	}
	// Under load, more than maxLag entries are always on their way to a distant node, so measure its lag in time.
	isRecent := previous.term == current.term && current.at.Sub(previous.at) <= maxCheckAge
	return isRecent && s.Applied >= previous.commit
}

// askSlow gives nodes without a vote more time if they haven't answered yet, so that slow nodes can
// join, too. It returns all answers.
func (c *Cluster) askSlow(
	ctx context.Context, v view, servers []raft.Server, answers map[uuid.UUID]Status,
) map[uuid.UUID]Status {
	var slow []uuid.UUID
	for _, s := range servers {
		if v.isAlive(s) && s.Suffrage != raft.Voter {
			slow = append(slow, serverID(s))
		}
	}
	for _, g := range v.nonMembers() {
		id, _ := uuid.Parse(g.ID)
		slow = append(slow, id)
	}
	slow = slices.DeleteFunc(slow, func(id uuid.UUID) bool {
		_, answered := answers[id]
		return answered || id == uuid.Nil
	})
	all := statuses(ctx, c.Client, slow, consensus.RoundTimeout)
	maps.Copy(all, answers)
	return all
}

// caughtUpSince returns the servers that are caught up now, and since when each of them has been so
// at every check. before is the result of the last check.
func caughtUpSince(
	before map[string]time.Time, now time.Time, servers []raft.Server, isCaughtUp func(raft.Server) bool,
) map[string]time.Time {
	since := make(map[string]time.Time)
	for _, s := range servers {
		if id := string(s.ID); isCaughtUp(s) {
			since[id] = cmp.Or(before[id], now)
		}
	}
	return since
}

// applyChange makes a change. Raft rejects it if the configuration at index at is no longer
// current.
func (c *Cluster) applyChange(next change, at uint64) error {
	id, addr := raft.ServerID(next.id), transport.ServerAddress(next.id, next.addr, next.name)
	switch next.kind {
	case addNonvoter, readdress: // for an existing voter, AddNonvoter only changes the address
		return c.Group.AddNonvoter(id, addr, at, changeTimeout).Error()
	case promote:
		return c.Group.AddVoter(id, addr, at, changeTimeout).Error()
	case removeReplaced:
		if invariant.Enabled && next.id == c.Group.Self.String() {
			panic("membership: the leader takes itself for dead")
		}
		return c.Group.RemoveServer(id, at, changeTimeout).Error()
	case noChange:
		return nil
	}
	return fmt.Errorf("no such change: %s", next.kind)
}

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
	// addr is empty for removeReplaced.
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
)

// decide returns the next change, or the zero change if there is nothing to do. A new node replaces
// a dead node of the same name in three steps: decide adds the new node without a vote, gives it a
// vote once it is stable, and then removes the dead node.
func (v view) decide() change {
	for _, s := range v.servers {
		if node, ok := v.alive[string(s.ID)]; ok && s.Suffrage != raft.Voter && v.stable[node.ID] {
			return change{promote, node.ID, node.Name, node.RaftAddr}
		}
	}
	for i, s := range v.servers {
		// Gossip can be wrong about a death, so that alone never costs a node its vote. And without a
		// live majority, the remaining voters couldn't commit the change.
		if !v.isAlive(s) && v.isReplaced(i) && v.majorityWithout(s.ID) {
			return change{kind: removeReplaced, id: string(s.ID), name: transport.NameIn(s.Address)}
		}
	}
	if len(v.joining) > 0 {
		// An empty voter would count toward the majority before it can acknowledge any new entry.
		m := v.joining[0]
		return change{addNonvoter, m.ID, m.Name, m.RaftAddr}
	}
	// Keep the addresses in the configuration up to date. If someone starts a copy of a node's data
	// directory, the copy finds the original node at that address (see Twin).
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

// isReplaced reports whether another node has replaced v.servers[server]: a live voter with the
// same name that was added later.
func (v view) isReplaced(server int) bool {
	name := transport.NameIn(v.servers[server].Address)
	return name != "" && slices.ContainsFunc(v.servers[server+1:], func(s raft.Server) bool {
		return v.isAlive(s) && s.Suffrage == raft.Voter && transport.NameIn(s.Address) == name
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
