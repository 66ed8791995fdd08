package membership

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// Cluster is this node's part in managing the cluster's membership.
type Cluster struct {
	Dir    *datadir.Dir
	Group  *consensus.Group
	Gossip *gossip.Gossip
	// Client calls the other nodes.
	Client *rpc.Client
	Twin   *Twin
	// Expect is the number of nodes that form the cluster, or 0 on a node that only joins one.
	Expect int
	// Temporary means that the node has a new address, so it doesn't wait for a cluster to call it.
	Temporary bool
	// StableTime lets a test shorten how long a node must have been caught up before it gets a vote.
	StableTime time.Duration
	// Mistaken returns the last call that was meant for a member of another cluster. That cluster
	// believes that its member has this node's address.
	Mistaken func() transport.Mistaken
	// MayFound, if set, is called before this node founds a cluster. It returns what the node must still wait
	// for, or an error that stops the node.
	MayFound func(context.Context) (waiting string, err error)
	// Guard decides whether this node's log accepts events.
	Guard *Guard
	// Status returns this node's status.
	Status func() Status
	// Responding, if set, returns the voters that are known to respond, whatever gossip says.
	Responding func() []uuid.UUID
	// OnRemoved stops the node after its removal, and Fail stops it after an error.
	OnRemoved func()
	Fail      func(error)
	// Rounds passes the responses of each round from Ask to Run.
	Rounds chan map[uuid.UUID]Status
	Logger *slog.Logger

	// entering is when Enter began.
	entering time.Time
	// caughtUp maps members to the time since when they have been caught up. It is only filled
	// while this node leads. Only Run uses it.
	caughtUp map[string]time.Time
	// lastCheck is the check that last filled caughtUp. Only Run uses it.
	lastCheck check
	// suspectedAt is when watchLog first suspected a loss, or zero. Only Ask uses it.
	suspectedAt time.Time

	// mu guards farewells, which contains the reasons of nodes that stopped because of an error.
	mu        sync.Mutex
	farewells map[uuid.UUID]Farewell
}

// Farewell is the message that a node sends to the others when an error forces it to stop.
type Farewell struct {
	Reason string `json:"reason"`
	// at is when the message arrived.
	at time.Time
}

// SayFarewell tells the other nodes why this one is stopping.
func (c *Cluster) SayFarewell(reason error) {
	ctx, cancel := context.WithTimeout(context.Background(), consensus.RoundTimeout)
	defer cancel()
	var telling sync.WaitGroup
	for _, id := range c.present() {
		telling.Go(func() {
			var done struct{}
			_ = c.Client.PostJSON(ctx, id, rpc.MethodStopped, Farewell{Reason: reason.Error()}, &done)
		})
	}
	telling.Wait()
}

// ServeFarewell serves MethodStopped.
func (c *Cluster) ServeFarewell(ctx context.Context, f Farewell) (struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.farewells == nil {
		c.farewells = make(map[uuid.UUID]Farewell)
	}
	f.at = time.Now()
	c.farewells[rpc.Caller(ctx)] = f
	return struct{}{}, nil
}

// forgetFarewells drops the farewells of nodes that are back. A node is back if it has responded to a
// request that was sent after its farewell. It isn't enough that the round of requests ended after the
// farewell, because a node can respond and then stop while the round still waits for another node.
func (c *Cluster) forgetFarewells(sent time.Time, answers map[uuid.UUID]Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range answers {
		if c.farewells[id].at.Before(sent) {
			delete(c.farewells, id)
		}
	}
}

// everyone returns the other nodes that gossip sees alive, and the members that it doesn't see.
func (c *Cluster) everyone() []uuid.UUID { return union(c.others(), c.present()) }

func union(a, b []uuid.UUID) []uuid.UUID {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(all)
}

// present returns the other nodes that gossip sees alive.
func (c *Cluster) present() (others []uuid.UUID) {
	for _, m := range c.Gossip.Members() {
		if id, err := uuid.Parse(m.ID); err == nil && id != c.Group.Self && m.Status == oncelog.Alive {
			others = append(others, id)
		}
	}
	return others
}

// Ask returns the status of this node, and of each node that is known to be alive and that responds in
// time. The monitor calls it every second. The guards of the membership work with the same
// responses (see Run).
func (c *Cluster) Ask(ctx context.Context) map[uuid.UUID]Status {
	asked := c.present()
	if c.Responding != nil {
		asked = union(asked, c.Responding()) // a firewall may block only gossip
	}
	if c.Group.State() != raft.Leader && c.Group.Silence() > maxSilence {
		asked = c.everyone() // the leader may have removed this node while gossip didn't work
	}
	begin, commit := time.Now(), c.Group.CommitIndex()
	answers := statuses(ctx, c.Client, asked, statusTimeout)
	c.forgetFarewells(begin, answers)
	cluster := c.Dir.Identity().ClusterID
	for id, s := range answers {
		// Positions and times mean nothing outside of their own log.
		if s.Cluster == cluster {
			c.Group.MatchIndexes.Note(id, s.Last)
			c.Group.HearTick(s.Voting, s.Tick)
		}
	}
	watchErr := c.watchLog(answers)
	hearErr := c.Guard.Hear(begin, answers)
	if err := cmp.Or(watchErr, hearErr); err != nil {
		c.Fail(err)
	}
	answers[c.Group.Self] = c.Status()
	select {
	case c.Rounds <- withCommit(answers, c.Group.Self, commit):
	default: // Run is still busy, and old responses would be of no use afterwards
	}
	return answers
}

// withCommit returns a copy of a round, where this node has the commit index from the round's start. While the round
// waits for a distant node, that index keeps growing, and under load, no new node would ever seem to have caught up.
func withCommit(answers map[uuid.UUID]Status, self uuid.UUID, commit uint64) map[uuid.UUID]Status {
	own := answers[self]
	own.Commit = commit
	round := maps.Clone(answers)
	round[self] = own
	return round
}

// Members maps the id of each member to its name. It includes members whose addition isn't committed
// yet, because they already receive the log.
func (c *Cluster) Members() map[uuid.UUID]string {
	names := make(map[uuid.UUID]string)
	for _, s := range c.Group.GetConfiguration().Configuration().Servers {
		names[serverID(s)] = cmp.Or(transport.NameIn(s.Address), string(s.ID))
	}
	return names
}

// AskMembers returns the status of this node, and of each member that responds in time. Unlike Ask,
// it doesn't rely on gossip.
func (c *Cluster) AskMembers(ctx context.Context) map[uuid.UUID]Status {
	others := c.Members()
	delete(others, c.Group.Self)
	answers := statuses(ctx, c.Client, slices.Collect(maps.Keys(others)), consensus.RoundTimeout)
	answers[c.Group.Self] = c.Status()
	return answers
}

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

// NameOf returns a node's name, or its id if neither gossip nor Raft knows the name.
func (c *Cluster) NameOf(id uuid.UUID) string {
	if own := c.Dir.Identity(); own.NodeID == id {
		return own.Name
	}
	if m, ok := c.Gossip.Lookup(id.String()); ok {
		return m.Name
	}
	return cmp.Or(c.Members()[id], id.String())
}

// IDOf returns the id of the live node with a name, or an oncelog.ErrNotFound.
func (c *Cluster) IDOf(name string) (uuid.UUID, error) {
	for _, m := range c.Gossip.Members() {
		if m.Name == name && m.Status == oncelog.Alive {
			return uuid.Parse(m.ID)
		}
	}
	return uuid.Nil, fmt.Errorf("%w: no node named %q is alive", oncelog.ErrNotFound, name)
}
