package membership

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A member that was removed in its absence may delete its files, and join as a new node. A node never deletes its data
// otherwise, so it needs the word of a leader, given during this start.

const (
	// rejoinTimeout is how long a starting node tries to get that word. It covers an election.
	rejoinTimeout = 10 * time.Second
	// comparedEvents is how many of the node's last events the leader compares with its own.
	comparedEvents = 16
)

var (
	// ErrForgotten means that the cluster has removed this node in its absence, and that the node still has its files.
	ErrForgotten = errors.New("the cluster has removed this node in its absence")
	// ErrStartsOver means that the node's directory becomes a new node's when it's opened again.
	ErrStartsOver = errors.New("the node starts over")

	errForgottenWhileRunning = fmt.Errorf("%w; start it again, and it will delete its files and join as a new node", ErrForgotten)
)

// ExpectRemoval records that someone is removing this running node on purpose, so that it won't rejoin. That only
// holds for a while, because the removal may still be refused.
func (c *Cluster) ExpectRemoval(within time.Duration) {
	c.leavingUntil.Store(new(time.Now().Add(within)))
}

func (c *Cluster) isLeaving() bool {
	until := c.leavingUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// hasDeparted reports whether a node is among the last ones that were removed.
func (c *Cluster) hasDeparted(id uuid.UUID) bool {
	_, removed := c.Group.FSM.Departed(func(s raft.Server) bool { return serverID(s) == id })
	return removed
}

// turnAway lists a node in this node's status, because it doesn't know that it was a member. Only Run may call it.
func (c *Cluster) turnAway(id uuid.UUID) {
	ids := []uuid.UUID{id}
	if before := c.turnedAway.Load(); before != nil {
		ids = slices.DeleteFunc(union(*before, ids), func(id uuid.UUID) bool { return !c.hasDeparted(id) })
	}
	c.turnedAway.Store(&ids)
}

// isTurnedAway reports whether a node of its cluster says that a node was removed before it had caught up.
func isTurnedAway(own datadir.Identity, answers map[uuid.UUID]Status) bool {
	for _, s := range answers {
		if s.Cluster == own.ClusterID && slices.Contains(s.TurnedAway, own.NodeID) {
			return true
		}
	}
	return false
}

// RejoinRequest describes the log of a node that wants to start over.
type RejoinRequest struct {
	Cluster uuid.UUID `json:"cluster"`
	// Committed is the last entry that the node has seen committed, and LastID the position of its last event.
	Committed store.RaftPosition `json:"committed"`
	LastID    uint64             `json:"last_id"`
	// Events maps the positions of the last events to their fingerprints.
	Events map[uint64]uint64 `json:"events"`
}

// RejoinReply is the leader's verdict. Exactly one of its fields is set.
type RejoinReply struct {
	Confirmed bool   `json:"confirmed,omitzero"`
	Objection string `json:"objection,omitzero"`
}

// startOver returns an [ErrStartsOver] if the leader lets this removed node delete its files, and an [ErrForgotten] otherwise.
func (c *Cluster) startOver(ctx context.Context, dir string) error {
	err := c.askToRejoin(ctx)
	if err == nil {
		err = c.Dir.StartOver()
	}
	if err != nil {
		return fmt.Errorf("%w, but it keeps its files in %s, because %w", ErrForgotten, dir, err)
	}
	c.Logger.Warn("the cluster has removed this node in its absence, and has all its events: " +
		"the node deletes its files, and joins as a new node")
	return ErrStartsOver
}

// askToRejoin returns nil once a leader has confirmed the removal, and that it has everything that this node has.
func (c *Cluster) askToRejoin(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	request := RejoinRequest{
		Cluster: c.Dir.Identity().ClusterID, LastID: c.Group.Store.LastID(),
		Committed: later(c.Group.Log.Committed(), c.Group.Store.Applied()),
	}
	var positions []uint64
	for id := request.LastID - min(request.LastID, comparedEvents) + 1; id <= request.LastID; id++ {
		positions = append(positions, id)
	}
	if request.Events, err = c.fingerprints(ctx, positions); err != nil {
		return fmt.Errorf("its last events can't be read; start it with an empty directory: %w", err)
	}
	for ; ctx.Err() == nil; sleep.For(ctx, bootstrapInterval) {
		// Raft isn't running, so this node doesn't know who leads.
		for id := range statuses(ctx, c.Client, c.present(), consensus.RoundTimeout) {
			reply := c.askForVerdict(ctx, id, request)
			if reply.Confirmed {
				return nil
			}
			if reply.Objection != "" {
				return fmt.Errorf("%s; keep that directory, and start with an empty one to take part", reply.Objection)
			}
		}
	}
	return errors.New("no leader has confirmed that; start it again once the cluster accepts events, or with an empty directory")
}

// askForVerdict returns the zero reply unless a node leads and responds.
func (c *Cluster) askForVerdict(ctx context.Context, id uuid.UUID, request RejoinRequest) (reply RejoinReply) {
	ctx, cancel := context.WithTimeout(ctx, 2*consensus.RoundTimeout)
	defer cancel()
	if err := c.Client.PostJSON(ctx, id, rpc.MethodRejoin, request, &reply); err != nil {
		return RejoinReply{}
	}
	return reply
}

// ServeRejoin serves MethodRejoin, as leader.
func (c *Cluster) ServeRejoin(ctx context.Context, r RejoinRequest) (RejoinReply, error) {
	if _, err := c.Group.Leads(); err != nil {
		return RejoinReply{}, err
	}
	if r.Cluster != c.Dir.Identity().ClusterID {
		return RejoinReply{}, fmt.Errorf("%w: the node belongs to another cluster", oncelog.ErrNotApplied)
	}
	// As for a linearizable read, a quorum confirms that the state below is current.
	if err := c.Group.CatchUp(ctx); err != nil {
		return RejoinReply{}, err
	}
	if err := c.Guard.MayAccept(oncelog.ErrUnavailable); err != nil {
		return RejoinReply{}, err
	}
	if caller := rpc.Caller(ctx); caller == uuid.Nil || slices.Contains(c.others(), caller) {
		return RejoinReply{}, fmt.Errorf("%w: the node is still a member", oncelog.ErrNotApplied)
	}
	continues, err := c.continuesLog(ctx, r)
	if err != nil {
		return RejoinReply{}, err
	}
	if !continues {
		return RejoinReply{Objection: "the cluster lacks changes that this node has, as if its disks were reset to an older state"}, nil
	}
	return RejoinReply{Confirmed: true}, nil
}

// continuesLog reports whether this node's log continues another node's. The same cluster id doesn't prove that,
// because all the voters' disks may have been reset, and the log may have grown again since then.
func (c *Cluster) continuesLog(ctx context.Context, r RejoinRequest) (bool, error) {
	applied := c.Group.Store.Applied()
	if applied.Term < r.Committed.Term || applied.Index < r.Committed.Index || c.Group.Store.LastID() < r.LastID {
		return false, nil
	}
	hasEntry, err := c.Group.Log.Contains(r.Committed.Index, r.Committed.Term)
	if !hasEntry && !errors.Is(err, raftlog.ErrTruncated) {
		return false, err
	}
	// The Raft log has usually dropped the entry by now. Events that were erased or removed since then can't differ.
	own, err := c.fingerprints(ctx, slices.Sorted(maps.Keys(r.Events)))
	for position, fingerprint := range own {
		if r.Events[position] != fingerprint {
			return false, nil
		}
	}
	return err == nil, err
}

// fingerprints returns a hash for each of the events at some ascending positions, unless the store no longer has it.
func (c *Cluster) fingerprints(ctx context.Context, positions []uint64) (map[uint64]uint64, error) {
	hashes := make(map[uint64]uint64)
	for event, err := range c.Group.Store.EventsAt(ctx, positions) {
		if err != nil {
			return nil, err
		}
		hash := fnv.New64a()
		_, _ = fmt.Fprintf(hash, "%q %q %d", event.Topic, event.EventID, event.ProcessedAt.UnixNano())
		hashes[event.ID] = hash.Sum64()
	}
	return hashes, nil
}
