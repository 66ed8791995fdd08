package consensus

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// After each failed request, Raft doubles its pause before the next one, up to 10 s, and nothing can end
// that pause. A follower that was away for two minutes would wait that long for its entries. Heartbeats
// have a much shorter pause. So while a follower is away, the transport keeps the failure from Raft, and
// lets the heartbeats find out when the follower is back.

// returnPoll is how often the transport checks whether a follower is back. A node that stops waits for that
// check too.
const returnPoll = 10 * time.Millisecond

// responds reports whether a follower has recently responded to a heartbeat of this node.
func (t *raftTransport) responds(id raft.ServerID) bool {
	return time.Since(t.distances.heard(id)) < t.group.config.Timing.Heartbeat
}

// Responds reports whether this node leads, and a member has recently responded to one of its heartbeats.
func (g *Group) Responds(id raft.ServerID) bool { return g.Transport.responds(id) }

// awaitReturn waits while a follower is away, and reports whether it was away and is back. It stops when
// this node no longer leads in the term, or the follower is removed.
func (t *raftTransport) awaitReturn(id raft.ServerID, term uint64) bool {
	if t.responds(id) {
		return false // the request failed for another reason, and Raft's pause is appropriate
	}
	// Raft can't end this follower's replication while it waits here, so the loop checks for that
	// itself.
	for t.group.replicatesTo(id, term) {
		if t.responds(id) {
			return true
		}
		time.Sleep(returnPoll)
	}
	return false
}

// replicatesTo reports whether this node still leads in a term, and the follower is still a member.
func (g *Group) replicatesTo(id raft.ServerID, term uint64) bool {
	isFollower := func(s raft.Server) bool { return s.ID == id }
	return g.leadsIn(term) && slices.ContainsFunc(g.GetConfiguration().Configuration().Servers, isFollower)
}
