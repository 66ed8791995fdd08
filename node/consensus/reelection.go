package consensus

import (
	"context"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
)

// A node's links can be good enough to win an election, but too slow to keep its lease. Raft lets a voter elect its own
// leader again at any time, while it rejects all other candidates until its timeout. Each brief term restarts that
// timeout. So such a node could win one term after another, and a healthy majority would never get its turn.

// othersTurn is for how many election timeouts the other voters come first, after their leader was last heard. There
// must be a limit, because the former leader may be the only node that they can vote for (see mayVoteFor).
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
		voters := t.group.Voters()
		responses := t.group.askVoters(ctx, voters, lostLeader{Leader: candidate, Term: term})
		if withSelf := len(responses) + 1; withSelf <= len(voters)/2 {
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
