package consensus

import (
	"context"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// After a change of voters, the nodes can disagree about who votes, because each one uses the latest configuration
// in its own log. Sections 4.1 and 4.2.2 of Ongaro's dissertation have two rules for that, and hashicorp/raft has
// neither. Without them, a running majority may never elect a leader.

// vouch lets Raft hear a candidate with a later log, although the candidate has no vote in this node's configuration.
// This node may have missed its promotion.
//
// Raft only uses the request's id to look up the candidate, and stores the vote under the candidate's address. The
// vote is safe, because the candidate counts it against its own configuration.
func (t *raftTransport) vouch(rpc raft.RPC) {
	var from *raft.RPCHeader
	var last store.RaftPosition
	switch request := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		from, last = &request.RPCHeader, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}
	case *raft.RequestVoteRequest:
		from, last = &request.RPCHeader, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}
	default:
		return
	}
	candidate, err := uuid.ParseBytes(from.ID)
	if err != nil {
		return
	}
	voters := t.group.Voters()
	if len(voters) == 0 || slices.Contains(voters, candidate) {
		return
	}
	if own, err := t.group.Log.LastEntry(); err == nil && last.Compare(own) > 0 {
		from.ID = []byte(voters[0].String())
	}
}

// standInTimeouts is for how many election timeouts the voters try on their own, before a node without a vote stands.
const standInTimeouts = 2

// standIn makes this node stand for election without a vote of its own, if its demotion or removal may have reached
// nobody else. The others may then need its vote, but can't get it, because its log is longer.
//
// The sign is a request from a candidate with a shorter log, because a candidate only asks the nodes that it takes for
// voters. Raft doesn't count this node's own vote. If it wins, it commits the change, and steps down.
func (t *raftTransport) standIn(ctx context.Context, request *raft.RequestPreVoteRequest) {
	g := t.group
	if slices.Contains(g.Voters(), g.Self) || !t.lacksLeader() {
		return
	}
	own, err := g.Log.LastEntry()
	if err != nil || own.Compare(store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}) <= 0 {
		return
	}
	if t.isStandingIn.Swap(true) {
		return
	}
	// Ask in another goroutine, so that the candidates' requests still get through.
	t.tasks.start(func() {
		defer t.isStandingIn.Store(false)
		// Without the pre-vote, a node on the small side of a partition would depose the leader when it returns.
		if t.winsPreVote(own) && t.lacksLeader() {
			g.Logger.Info("the voters may need this node's log to elect a leader: standing for election without a vote")
			t.startElection(ctx, Candidacy{})
		}
	})
}

// lacksLeader reports whether this node is a follower, and the voters have had their time to elect a leader.
func (t *raftTransport) lacksLeader() bool {
	return t.group.State() == raft.Follower && t.group.Silence() >= standInTimeouts*t.group.config.Timing.Election
}

// winsPreVote reports whether a majority of the voters would vote for this node, whose log ends at last.
func (t *raftTransport) winsPreVote(last store.RaftPosition) bool {
	g := t.group
	from := header
	from.ID, from.Addr = []byte(g.Self.String()), t.EncodePeer(raft.ServerID(g.Self.String()), t.LocalAddr())
	request := raft.RequestPreVoteRequest{RPCHeader: from, Term: g.CurrentTerm() + 1, LastLogIndex: last.Index, LastLogTerm: last.Term}
	voters := slices.DeleteFunc(slices.Clone(g.GetConfiguration().Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter
	})
	granted := make(chan bool, len(voters))
	for _, s := range voters {
		started := t.tasks.start(func() {
			var response raft.RequestPreVoteResponse
			err := t.RequestPreVote(s.ID, s.Address, &request, &response)
			granted <- err == nil && response.Granted
		})
		if !started {
			return false
		}
	}
	// A voter that hangs must not delay the result once there is a majority.
	votes := 0
	for range voters {
		if <-granted {
			votes++
		}
		if votes > len(voters)/2 {
			return true
		}
	}
	return false
}
