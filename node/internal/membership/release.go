package membership

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/rpc"
)

// A node's status says that it's stopping. The leader moves its vote, and then lists it as released in its own status.
// A stand-by waits for that too, because the leader may be about to promote it.

const (
	// ReleaseTimeout limits the time from the beginning of a stop until the node no longer waits for its release.
	ReleaseTimeout = 10 * time.Second
	// leaderPatience ends that wait sooner if no leader responds.
	leaderPatience = 2 * time.Second
	releasePoll    = 50 * time.Millisecond
)

// released returns the stopping members that can exit without taking away a vote that another member could have.
func (v view) released() []raft.Server {
	// Until all votes have moved, the changes may need each voter.
	isSettled := v.isSettled()
	released, _ := partition(v.servers, func(s raft.Server) bool {
		return v.peers[s.ID].isStopping && (isSettled || !isVoter(s))
	})
	return released
}

// release publishes whom this leader has released after a round's changes. Only Run may call it.
func (c *Cluster) release(v view) {
	// Raft's latest configuration includes a promotion whose outcome is unknown.
	v.servers = c.Group.GetConfiguration().Configuration().Servers
	c.released.Store(new(MemberIDs(raft.Configuration{Servers: v.released()})))
}

// AwaitRelease waits until the leader has released this node, or ctx ends. Call it once this node's status says that
// it's stopping. Without max-voters, it returns immediately.
func (c *Cluster) AwaitRelease(ctx context.Context) {
	if c.Placement.MaxVoters == 0 || c.Dir.Identity().Left || len(c.others()) == 0 {
		return
	}
	defer c.warnOfLostMajority(context.WithoutCancel(ctx))
	for heard := time.Now(); time.Since(heard) < leaderPatience; {
		leader, err := c.askLeader(ctx)
		if err == nil {
			heard = time.Now()
			if leader.isDoneWith(c.Group.Self) {
				return
			}
		}
		if !sleep.For(ctx, releasePoll) {
			c.Logger.Warn("this node stops before the leader has released it; if it has a vote, that moves a few seconds later")
			return
		}
	}
}

// isDoneWith reports whether a stopping node has no reason to wait for the leader with this status.
func (s Status) isDoneWith(id uuid.UUID) bool {
	movesVotes := s.Placement.MaxVoters > 0 && s.Problem == "" // a fenced log changes no members
	return !movesVotes || slices.Contains(s.Released, id) || !slices.Contains(s.Configured, id)
}

// askLeader returns the leader's status.
func (c *Cluster) askLeader(ctx context.Context) (Status, error) {
	leader, known, _ := c.Group.Leader()
	switch {
	case !known:
		return Status{}, rpc.ErrNotSent
	case leader == c.Group.Self:
		return c.Status(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	return askStatus(ctx, c.Client, leader)
}
