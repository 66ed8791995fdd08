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
	// releaseTimeout limits the time from the beginning of a stop until the node no longer waits for its release.
	// leaderPatience ends that wait sooner if no leader responds.
	releaseTimeout = 10 * time.Second
	leaderPatience = 2 * time.Second
	// lastChance replaces both while the node's exit would cost the remaining members their majority. On overloaded
	// machines, an election and nine changes can take longer than releaseTimeout. It's within the grace period too.
	lastChance  = 20 * time.Second
	releasePoll = 50 * time.Millisecond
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

// AwaitRelease waits until the leader has released this node, until its time is up, or until ctx ends.
// The node's status must have said since begun that it's stopping. Without max-voters, AwaitRelease returns immediately.
func (c *Cluster) AwaitRelease(ctx context.Context, begun time.Time) {
	if c.Placement.MaxVoters == 0 || c.Dir.Identity().Left || len(c.others()) == 0 {
		return
	}
	defer c.warnOfLostMajority(ctx)
	for heard := time.Now(); time.Since(begun) < lastChance && ctx.Err() == nil; sleep.For(ctx, releasePoll) {
		if leader, err := c.askLeader(ctx); err == nil {
			if leader.isDoneWith(c.Group.Self) {
				return
			}
			heard = time.Now()
		}
		isOverdue := time.Since(begun) >= releaseTimeout || time.Since(heard) >= leaderPatience
		if isOverdue && !isNeeded(c.Group.Self, c.Group.Voters(), c.AskMembers(ctx)) {
			return
		}
	}
}

// isNeeded reports whether the members that stay can only get a majority with the help of a stopping voter.
func isNeeded(stopping uuid.UUID, voters []uuid.UUID, answers map[uuid.UUID]Status) bool {
	var staying, respondingVoters, stayingVoters int
	for id, s := range answers {
		stays, votes := !s.Stopping && !s.Placement.NonVoting, slices.Contains(voters, id)
		if stays {
			staying++
		}
		if votes {
			respondingVoters++
		}
		if stays && votes {
			stayingVoters++
		}
	}
	canMoveVotes := respondingVoters > len(voters)/2 && staying > minVoters/2
	return slices.Contains(voters, stopping) && canMoveVotes && stayingVoters <= len(voters)/2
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
