package consensus

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
)

// A crash has left the term of a new vote next to the candidate of the previous one. Raft would
// take that candidate's request for a repetition, and grant it without comparing the logs
// (hashicorp/raft#661).
func TestATornVoteElectsNobody(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		w.write(leader)
		voter, candidate := others[0], others[1]
		w.await(func() bool { return voter.group.LastIndex() >= w.acked })
		term := leader.group.CurrentTerm() + 1
		for _, n := range w.nodes {
			n.kill()
		}
		require.NoError(t, voter.disk.Set([]byte(candidateKey), []byte(candidate.address())))
		require.NoError(t, voter.disk.SetUint64(raftlog.TermKey, term))
		require.NoError(t, voter.disk.SetUint64([]byte(voteTermKey), term))
		voter.start()

		request := &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogIndex: 1, LastLogTerm: 1}
		request.ID, request.Addr = []byte(candidate.id.String()), []byte(candidate.address())
		granted := func() bool {
			response := make(chan raft.RPCResponse, 1)
			voter.group.Transport.handle(t.Context(), raft.RPC{Command: request, RespChan: response}, term)
			return (<-response).Response.(*raft.RequestVoteResponse).Granted
		}
		require.False(t, granted(), "the candidate lacks acknowledged entries")

		request.Term, request.LastLogTerm = term+1, term
		require.True(t, granted())
		require.True(t, granted(), "a request may arrive twice")
	})
}

// Whichever write of a vote a crash prevents, the disk never has the new term with the previous
// candidate. Earlier versions trust that pair.
func TestAVoteIsWrittenCompletelyOrNotAtAll(t *testing.T) {
	t.Parallel()
	for writes := range 3 {
		disk := &crashingStore{StableStore: raft.NewInmemStore(), left: 2 + writes}
		s := &termStore{StableStore: disk}
		vote := func(term uint64, candidate string) error {
			return errors.Join(s.SetUint64([]byte(voteTermKey), term), s.Set([]byte(candidateKey), []byte(candidate)))
		}
		require.NoError(t, vote(1, "previous"))
		confirmed := vote(2, "next") == nil
		require.Equal(t, writes == 2, confirmed)
		term, err := disk.GetUint64([]byte(voteTermKey))
		require.NoError(t, err)
		require.Equal(t, confirmed, term == 2, "after %d writes", writes)
		if confirmed {
			candidate, err := disk.Get([]byte(candidateKey))
			require.NoError(t, err)
			require.Equal(t, "next", string(candidate))
		}
	}
}

// crashingStore is a stable store that only completes a number of writes.
type crashingStore struct {
	raft.StableStore
	left int
}

func (s *crashingStore) write(do func() error) error {
	if s.left--; s.left < 0 {
		return errors.New("crashed")
	}
	return do()
}

func (s *crashingStore) Set(key, value []byte) error {
	return s.write(func() error { return s.StableStore.Set(key, value) })
}

func (s *crashingStore) SetUint64(key []byte, value uint64) error {
	return s.write(func() error { return s.StableStore.SetUint64(key, value) })
}

// A candidate votes for itself, so the same rules decide whether a node may stand and may vote.
func TestANodeThatMayHaveLostEntriesElectsNobodyWhoLacksThem(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		w.write(leader)
		g := others[0].group
		w.await(func() bool { return g.LastIndex() == leader.group.LastIndex() })
		last, err := g.Log.LastEntry()
		require.NoError(t, err)
		term := g.CurrentTerm()
		for name, test := range map[string]struct {
			lost datadir.LogRegression
			may  bool
		}{
			"it has everything again":   {datadir.LogRegression{Term: last.Term, Index: last.Index, Voted: term}, true},
			"it lacks an entry":         {datadir.LogRegression{Term: last.Term, Index: last.Index + 1}, false},
			"it may have voted already": {datadir.LogRegression{Voted: term + 1}, false},
			"it may have lost anything": {datadir.LogRegression{Unbounded: true}, false},
		} {
			g.SetRegression(&test.lost)
			require.Equal(t, test.may, g.Transport.mayVoteFor(term+1, last), name)
			require.Equal(t, test.may, g.Transport.mayStand() == nil, name)
		}
	})
}

// Raft may have begun an election before the node finds out that it may have voted in that term.
func TestANodeAsksForNoVotesInATermInWhichItMayHaveVoted(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, _ *simWorld, leader *simNode, others []*simNode) {
		g := others[0].group
		request := &raft.RequestVoteRequest{RPCHeader: header, Term: g.CurrentTerm()}
		g.SetRegression(&datadir.LogRegression{Voted: request.Term})
		err := g.Transport.RequestVote(leader.server().ID, leader.address(), request, new(raft.RequestVoteResponse))
		require.ErrorIs(t, err, errRegressed)
	})
}
