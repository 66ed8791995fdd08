package consensus

import "time"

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

// allowForVote adjusts the election timeout after a vote, or after a change of leader. Only followLeader calls it.
func (g *Group) allowForVote(took time.Duration) {
	_, usual := g.config.Timing.raft()
	c := g.ReloadableConfig()
	c.ElectionTimeout = max(c.ElectionTimeout, min(2*took, maxElections*usual))
	if _, known, _ := g.Leader(); known {
		c.ElectionTimeout = usual
	}
	_ = g.ReloadConfig(c) // Raft only rejects a timeout that is too short
}
