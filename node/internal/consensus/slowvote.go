package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A vote takes six syncs: two each for the term, the candidate and the vote's term. If an election needs the vote of a
// node with a slow disk, a fixed timeout would always end the election first. So until there is a leader, elections get
// twice the time of the slowest vote.

// maxElections limits the longer timeout, as a multiple of the usual one. A vote from a node that was paused says
// nothing about its disk, and a split vote costs a whole timeout.
const maxElections = 8

// noteVote records how long it took to get a vote, or to write this node's own. It never waits.
func (g *Group) noteVote(took time.Duration) {
	select {
	case g.votes <- took:
	default: // followLeader is opening a term, so the election is over
	}
}

// allowForVote lengthens the election timeout after a slow vote. Only followLeader calls it.
func (g *Group) allowForVote(took time.Duration) {
	_, usual := g.config.Timing.raft()
	c := g.ReloadableConfig()
	needed := min(2*took, maxElections*usual)
	if _, known, _ := g.Leader(); known || needed <= c.ElectionTimeout {
		return
	}
	c.ElectionTimeout = needed
	// The next election has usually begun by now, and would fail too. A candidate only notices the new timeout when
	// the heartbeat timeout gets shorter, so that is raised for a moment.
	raised := c
	if g.State() == raft.Candidate {
		raised.HeartbeatTimeout++
	}
	_ = g.ReloadConfig(raised) // Raft only rejects an election timeout below the heartbeat timeout
	_ = g.ReloadConfig(c)
}

// forgetVotes restores the usual election timeout if there is a leader.
func (g *Group) forgetVotes() {
	if _, known, _ := g.Leader(); !known {
		return
	}
	c := g.ReloadableConfig()
	_, c.ElectionTimeout = g.config.Timing.raft()
	_ = g.ReloadConfig(c) // Raft has started with these values
}

// denyRival denies a pre-vote for a term whose election this node is already taking part in, and reports whether it did.
//
// A candidate may write its own vote before it asks for others. With a slow disk, another node times out in the
// meantime. Raft would grant that node's pre-vote for the same term, and each would then vote for itself.
func (t *raftTransport) denyRival(rpc raft.RPC, term uint64) bool {
	request, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	// Only deny it during the write. If this node's own requests get lost, the rival must be able to win later.
	if !ok || !t.terms.writing.Load() || request.Term != t.terms.latest.Load() {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: term}, nil)
	return true
}
