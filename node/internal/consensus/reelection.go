package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
)

// A node's links can be good enough to win an election, but too slow to keep its lease. Raft lets a voter elect its own
// leader again at any time, while it rejects all other candidates until its timeout. Each brief term restarts that
// timeout. So such a node could win one term after another, and a healthy majority would never get its turn.
//
// But after a brief fault of the network, the former leader is the quickest choice, because it has the longest log. So it
// only has to wait if it steps down again, and if the others have a chance.

const (
	// othersTurn is for how many election timeouts the other voters come first, after this node has last heard a leader or
	// cast a vote. There must be a limit, because voters that respond may still fail to elect one of themselves.
	othersTurn = 6
	// comebackMemory is how long a comeback counts. It exceeds the time between two brief terms with any profile.
	comebackMemory = 30 * time.Second
)

// comeback is a former leader's request for votes.
type comeback struct {
	leader uuid.UUID
	at     time.Time
}

// noteCandidate records a request for this node's vote, if it's a comeback. term is this node's own.
func (g *Group) noteCandidate(request *raft.RequestVoteRequest, term uint64) {
	// This node has probably stood in that term itself, and a split vote doesn't count.
	if request.Term <= term {
		return
	}
	candidate, err := uuid.ParseBytes(request.ID)
	if last := g.lastLeader.Load(); err == nil && last != nil && *last == candidate {
		g.lastComeback.Store(&comeback{candidate, time.Now()})
	}
}

// handlePreVote is the part of handle for a pre-vote. It denies the request of a leader that has just stepped down
// again, if a majority could elect another one.
func (t *raftTransport) handlePreVote(ctx context.Context, rpc raft.RPC, request *raft.RequestPreVoteRequest, term uint64) {
	candidate, err := uuid.ParseBytes(request.ID)
	if err != nil || !t.group.hasJustLed(candidate) || !t.group.hasComeBack(candidate) {
		t.toRaft(ctx, rpc)
		return
	}
	// Ask in another goroutine, so that the other candidates' requests still get through.
	t.tasks.start(func() {
		if !t.group.hasMajorityWithout(ctx, lostLeader{Leader: candidate, Term: term}) {
			t.toRaft(ctx, rpc)
			return
		}
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: term}, nil)
	})
}

// hasJustLed reports whether a node was this node's last leader, and it's still the other voters' turn.
func (g *Group) hasJustLed(id uuid.UUID) bool {
	last := g.lastLeader.Load()
	return last != nil && *last == id && g.Silence() < othersTurn*g.config.Timing.Election
}

// hasComeBack reports whether a former leader has recently stood for election again.
func (g *Group) hasComeBack(id uuid.UUID) bool {
	last := g.lastComeback.Load()
	return last != nil && last.leader == id && time.Since(last.at) < comebackMemory
}

// votesTooSlowly reports whether this node's disk keeps it from voting during the others' turn. A vote takes several
// writes, and the first election that needs it times out (slowvote.go).
func (g *Group) votesTooSlowly() bool {
	return g.config.WriteTime != nil && g.config.WriteTime() > g.config.Timing.Election
}

// hasMajorityWithout reports whether this node and the voters that it reaches could elect another leader.
func (g *Group) hasMajorityWithout(ctx context.Context, former lostLeader) bool {
	voters := g.Voters()
	// A node that hasn't heard of its promotion can't stand, although the former leader may need its vote.
	if !slices.Contains(voters, g.Self) || g.isRegressed() || g.votesTooSlowly() {
		return false
	}
	// If a voter is silent, the former leader must still get its response before its election ends.
	ctx, cancel := context.WithTimeout(ctx, g.config.Timing.Election/4)
	defer cancel()
	votes := 1
	for _, r := range g.askVoters(ctx, voters, former) {
		if !r.Regressed && !r.TooSlow {
			votes++
		}
	}
	return votes > len(voters)/2
}
