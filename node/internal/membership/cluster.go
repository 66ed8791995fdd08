package membership

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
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
	// Placement is what this node's settings say about its vote.
	Placement Placement
	// ForgetAfter is how long a member without a vote can be silent before this node removes it, as leader. Unless
	// it's positive, no member is forgotten.
	ForgetAfter time.Duration
	// MayRejoin means that this node may become a new node after it was removed in its absence. See rejoin.go.
	MayRejoin bool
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
	// caughtUp maps members to the time since when they have been caught up. Only Run uses it.
	caughtUp map[string]time.Time
	// lastCheck is the check that last filled caughtUp. Only Run uses it.
	lastCheck check
	// peers is the result of the last call of hear. Only Run uses it.
	peers map[raft.ServerID]peer
	// These are for the status. Run replaces their values, and never modifies them.
	absent               atomic.Pointer[map[uuid.UUID]Absence]
	released, turnedAway atomic.Pointer[[]uuid.UUID]
	// wasReady is set once CheckVote has accepted this node's role.
	wasReady atomic.Bool
	// leavingUntil is set by ExpectRemoval, or nil.
	leavingUntil atomic.Pointer[time.Time]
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
