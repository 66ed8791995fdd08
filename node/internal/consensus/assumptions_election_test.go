package consensus

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// These tests run a voter or a candidate of hashicorp/raft without this package's transport. If one of
// them fails after an upgrade, see the assumptions in README.md.

// nextTerm is the term of the election.
const nextTerm uint64 = bareTerm + 1

// termStore keeps a vote's term in memory until the candidate follows. In another order, the vote
// wouldn't reach the disk, and the node could vote twice.
func TestRaftWritesTheTermOfAVoteAndThenItsCandidate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		f.joinOther()
		f.writes()
		require.True(t, f.grants("other", 11, bareTerm))
		require.Equal(t, []string{"CurrentTerm 4", voteTermKey + " 4", candidateKey + " other"}, f.writes())
		f.timeoutNow()
		require.Equal(t, []string{"CurrentTerm 5", voteTermKey + " 5", candidateKey + " follower"}, f.writes())
	})
}

// After a restart, termStore reports a candidate that doesn't exist.
func TestRaftDeniesAllVotesInTheTermOfAVoteForAnUnknownCandidate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		f.joinOther()
		unknown, err := new(termStore).Get([]byte(candidateKey))
		require.NoError(t, err)
		require.NoError(t, f.log.Set([]byte(candidateKey), unknown))
		require.NoError(t, f.log.SetUint64([]byte(voteTermKey), nextTerm))
		require.False(t, f.grants("other", 11, bareTerm))
	})
}

// Raft's own leader only sends a TimeoutNow to one voter, which has all entries. startElection can
// promise neither.
func TestRaftComparesLogsAndVotesOnceAfterATimeoutNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		require.False(t, f.grants("a", 9, 2), "the log is shorter")
		require.Equal(t, nextTerm, f.CurrentTerm(), "knowing a leader wasn't the reason")
		require.False(t, f.grants("a", 11, 1), "the log ends in an older term")
		require.True(t, f.grants("a", 10, 2))
		require.True(t, f.grants("a", 10, 2), "a request may arrive twice")
		require.False(t, f.grants("b", 10, 2), "the node has voted")
	})
}

// mayVoteFor judges a candidate by its request. The transport then denies the vote, or fails the
// node's own request.
func TestRaftNamesItsLastEntryAndLeadsOnlyWithTheVotesOfOthers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		granted bool
		err     error
		want    raft.RaftState
	}{
		"granted": {true, nil, raft.Leader},
		"denied":  {false, nil, raft.Candidate},
		"failed":  {false, errRegressed, raft.Candidate},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newBareFollower(t)
			other := f.joinOther()
			f.timeoutNow()
			rpc := <-other
			request, ok := rpc.Command.(*raft.RequestVoteRequest)
			require.True(t, ok, "there is no pre-vote")
			require.True(t, request.LeadershipTransfer)
			require.Equal(t, nextTerm, request.Term)
			require.Equal(t, []uint64{11, bareTerm}, []uint64{request.LastLogIndex, request.LastLogTerm})
			rpc.Respond(&raft.RequestVoteResponse{Term: nextTerm, Granted: test.granted}, test.err)
			synctest.Wait()
			require.Equal(t, test.want, f.State(), name)
		})
	}
}

// termFor moves a node to a later term, even if that node may not vote.
func TestRaftEntersALaterTermOfAPreVoteWithoutVoting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		other := f.joinOther()
		f.writes()
		reject := func(term uint64) []string {
			rpc := <-other
			require.Equal(t, nextTerm, rpc.Command.(*raft.RequestPreVoteRequest).Term)
			rpc.Respond(&raft.RequestPreVoteResponse{Term: term}, nil)
			synctest.Wait()
			return f.writes()
		}
		require.Empty(t, reject(nextTerm))
		require.Equal(t, []string{"CurrentTerm 5"}, reject(nextTerm+1))
	})
}

// openTerm takes the result of its command as proof that the state machine has all earlier entries.
func TestRaftAppliesEarlierTermsBeforeANewLeadersCommandReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		f.leadAlone()
		f.writes()
		require.NoError(t, f.Apply(nil, 0).Error())
		want := []string{"store [13]"}
		for i := 1; i <= 11; i++ { // 12 is Raft's own first entry
			want = append(want, fmt.Sprint("apply ", i))
		}
		require.Equal(t, append(want, "apply 13"), f.writes())
	})
}

// In this case, Group.Term reports the leader of an earlier term.
func TestRaftRemembersTheLeaderThatItLostToAfterATimeoutNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		other := f.joinOther()
		f.timeoutNow()
		_, leader := f.LeaderWithID()
		require.Empty(t, leader, "Raft normally forgets the leader")
		respond(<-other, &raft.RequestVoteResponse{Term: nextTerm}, nil)
		f.call(&raft.AppendEntriesRequest{RPCHeader: bareLeader, Term: nextTerm}, nil) // the winner's last heartbeat

		respond(<-other, &raft.RequestPreVoteResponse{Term: nextTerm + 1, Granted: true}, nil)
		synctest.Wait()
		require.Equal(t, nextTerm+1, f.CurrentTerm())
		_, leader = f.LeaderWithID()
		require.EqualValues(t, bareLeader.ID, leader, "Raft now forgets it, so Group.Term no longer has this exception")
	})
}

// grants reports whether Raft votes in nextTerm for a candidate that has received a TimeoutNow.
func (f *bareFollower) grants(candidate string, lastIndex, lastTerm uint64) bool {
	f.t.Helper()
	request := &raft.RequestVoteRequest{
		RPCHeader: header, Term: nextTerm, LastLogIndex: lastIndex, LastLogTerm: lastTerm, LeadershipTransfer: true,
	}
	request.ID, request.Addr = []byte(candidate), []byte(candidate)
	return f.call(request, nil).(*raft.RequestVoteResponse).Granted
}

// timeoutNow starts an election as startElection does.
func (f *bareFollower) timeoutNow() {
	f.t.Helper()
	f.call(&raft.TimeoutNowRequest{RPCHeader: header}, nil)
	synctest.Wait()
}

// join appends entry 11, which makes the follower and the others voters.
func (f *bareFollower) join(others ...raft.Server) {
	f.t.Helper()
	voters := raft.Configuration{Servers: append(others, raft.Server{ID: "follower", Address: "follower"})}
	entry := &raft.Log{Index: 11, Term: bareTerm, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(voters)}
	require.True(f.t, f.append(raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 2, Entries: []*raft.Log{entry}}))
}

// joinOther makes the follower one of two voters, and returns its requests to the other one.
func (f *bareFollower) joinOther() <-chan raft.RPC {
	f.t.Helper()
	address, other := raft.NewInmemTransport("other")
	f.transport.Connect(address, other)
	f.join(raft.Server{ID: "other", Address: address})
	return other.Consumer()
}

// leadAlone makes the follower the only voter, and the leader. Its log then ends with entry 12.
func (f *bareFollower) leadAlone() {
	f.t.Helper()
	f.join()
	f.timeoutNow()
	require.Equal(f.t, raft.Leader, f.State())
}

// vouch replaces a request's id. If Raft stored the vote under that id, two candidates could get the same vote.
func TestRaftOnlyUsesACandidatesIDToLookItUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		f.joinOther()
		require.False(t, f.grants("new", 12, bareTerm), "the configuration lacks the candidate")
		grantsAsOther := func(candidate string) bool {
			request := &raft.RequestVoteRequest{
				RPCHeader: header, Term: nextTerm, LastLogIndex: 12, LastLogTerm: bareTerm, LeadershipTransfer: true,
			}
			request.ID, request.Addr = []byte("other"), []byte(candidate)
			return f.call(request, nil).(*raft.RequestVoteResponse).Granted
		}
		require.True(t, grantsAsOther("new"))
		require.False(t, grantsAsOther("other"), "the node has voted")
	})
}

// standIn makes a node without a vote a candidate.
func TestRaftDoesNotCountTheVoteOfACandidateThatHasNone(t *testing.T) {
	t.Parallel()
	for granted, want := range map[bool]raft.RaftState{true: raft.Leader, false: raft.Candidate} {
		synctest.Test(t, func(t *testing.T) {
			f := newBareFollower(t)
			other := f.joinOther()
			demoted := raft.Configuration{Servers: []raft.Server{
				{ID: "other", Address: "other"}, {ID: "follower", Address: "follower", Suffrage: raft.Nonvoter},
			}}
			entry := &raft.Log{Index: 12, Term: bareTerm, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(demoted)}
			require.True(t, f.append(raft.AppendEntriesRequest{PrevLogEntry: 11, PrevLogTerm: bareTerm, Entries: []*raft.Log{entry}}))
			f.timeoutNow()
			rpc := <-other
			rpc.Respond(&raft.RequestVoteResponse{Term: nextTerm, Granted: granted}, nil)
			synctest.Wait()
			require.Equal(t, want, f.State())
		})
	}
}
