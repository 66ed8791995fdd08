package consensus

import (
	"errors"
	"maps"
	"sync"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A disk can be reset to an older state, for example when a virtual machine is restored from last
// night's snapshot. Its node then lacks entries that it has acknowledged, but can still vote. With
// its vote, a node without these entries could win an election, and the entries would be lost.
// Raft assumes that such a log regression never happens.
//
// So the nodes remember the positions that each other's logs have reached ([MatchIndexes]), and a
// node asks the others for its own position when it starts, and every second. If its log has fallen
// behind that position, it only votes for nodes that have everything it had acknowledged, until its
// own log is up to date again. The same holds if the node's own files show a loss, except that it
// votes for nobody until the others have told it how much it may have lost.

// MatchIndexes remembers the positions that the other nodes' logs have reached. Unlike Raft's
// matchIndex, they outlast a term, and followers keep them too. It is safe for concurrent use.
type MatchIndexes struct {
	mu   sync.Mutex
	last map[uuid.UUID]store.RaftPosition
}

// Note remembers that a node has the entry at a position, and all entries before it, on disk.
func (m *MatchIndexes) Note(node uuid.UUID, at store.RaftPosition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == nil {
		m.last = make(map[uuid.UUID]store.RaftPosition)
	}
	// A lower position is either a late report or the very loss that this record must reveal.
	if at.Compare(m.last[node]) > 0 {
		m.last[node] = at
	}
}

// All returns the last position of each node. It forgets nodes that aren't members.
func (m *MatchIndexes) All(members map[uuid.UUID]bool) map[uuid.UUID]store.RaftPosition {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.last, func(id uuid.UUID, _ store.RaftPosition) bool { return !members[id] })
	return maps.Clone(m.last)
}

// errRegressed means that this node isn't allowed to stand for election.
var errRegressed = errors.New("this node's disk lacks entries that it had acknowledged, so it cannot lead yet")

// mayVoteFor reports whether this node may vote in a term for a candidate whose log ends at last.
func (t *raftTransport) mayVoteFor(term uint64, last store.RaftPosition) bool {
	r := t.regression.Load()
	switch {
	case r == nil:
		return true
	case r.Unbounded:
		return false // any candidate might lack an entry that this node has acknowledged
	case term <= r.Voted:
		return false // the disk may also have lost a vote in this term
	}
	// Raft compares the candidate's log with this node's, which is shorter than it was.
	return last.Compare(store.RaftPosition{Term: r.Term, Index: r.Index}) >= 0
}

// mayStand returns an errRegressed if this node isn't allowed to stand for election.
func (t *raftTransport) mayStand() error {
	if t.regression.Load() == nil {
		return nil
	}
	// A candidate votes for itself.
	if last, err := t.group.Log.LastEntry(); err != nil || !t.mayVoteFor(t.group.CurrentTerm()+1, last) {
		return errRegressed
	}
	return nil
}

// termFor returns the term with which this node rejects a pre-vote that it may not grant. current is
// the node's own term.
//
// A pre-vote raises no term. So a candidate whose next term isn't after Voted would ask for that same
// term forever, although it may be the only one with all entries. Such a candidate is told a later
// term, which Raft then enters. That is always safe, because entering a term casts no vote. Voted
// itself wouldn't do: Raft ignores a term unless it is later than the request's.
func (t *raftTransport) termFor(request *raft.RequestPreVoteRequest, current uint64) uint64 {
	last := store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}
	// Any other candidate can't get this vote anyway, and its new term would only depose a leader.
	if r := t.regression.Load(); r != nil && t.mayVoteFor(r.Voted+1, last) {
		return max(current, r.Voted+1)
	}
	return current
}

// denyVote responds to a request for a vote that this node isn't allowed to cast, and reports
// whether it did.
func (t *raftTransport) denyVote(rpc raft.RPC, term uint64) bool {
	switch request := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		if !t.mayVoteFor(request.Term, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: header, Term: term}, nil)
			return true
		}
	case *raft.RequestPreVoteRequest:
		if !t.mayVoteFor(request.Term, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: t.termFor(request, term)}, nil)
			return true
		}
	}
	return false
}

// SetRegression sets what is missing from this node's disk, or nil once the node is up to date
// again.
func (g *Group) SetRegression(r *datadir.LogRegression) { g.Transport.regression.Store(r) }

// isRegressed reports whether this node's votes are restricted.
func (g *Group) isRegressed() bool { return g.Transport.regression.Load() != nil }
