package consensus

import (
	"context"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
)

// A node's links can be good enough to win an election, but too slow to keep its lease. Raft lets a voter elect its own
// leader again at any time, while it rejects all other candidates until its timeout. Each brief term restarts that
// timeout. So such a node could win one term after another, and a healthy majority would never get its turn.

// othersTurn is for how many election timeouts the other voters come first, after this node has last heard a leader or
// cast a vote. There must be a limit, because voters that respond may still fail to elect one of themselves.
const othersTurn = 6

// handlePreVote is the part of handle for a pre-vote. It denies the request of a leader that has just stepped down,
// if a majority responds without that node.
func (t *raftTransport) handlePreVote(ctx context.Context, rpc raft.RPC, request *raft.RequestPreVoteRequest, term uint64) {
	candidate, err := uuid.ParseBytes(request.ID)
	if err != nil || !t.group.hasJustLed(candidate) {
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

// hasMajorityWithout reports whether this node and the voters that it reaches could elect another leader.
func (g *Group) hasMajorityWithout(ctx context.Context, former lostLeader) bool {
	voters := g.Voters()
	// A node that hasn't heard of its promotion can't stand, although the former leader may need its vote.
	if !slices.Contains(voters, g.Self) || g.isRegressed() {
		return false
	}
	// If a voter is silent, the former leader must still get its response before its election ends.
	ctx, cancel := context.WithTimeout(ctx, g.config.Timing.Election/4)
	defer cancel()
	votes := 1
	for _, r := range g.askVoters(ctx, voters, former) {
		if !r.Regressed {
			votes++
		}
	}
	return votes > len(voters)/2
}
