package membership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A node learns from the others that it had acknowledged entries up to 100, but its log ends at 50.
// Before it has caught up, it restarts, and this time only a node that remembers entries up to 90
// responds. It must still wait for entry 100. Otherwise, it could vote for a leader that lacks the
// last ten entries.
func TestASecondStartForgetsNothingOfTheFirst(t *testing.T) {
	t.Parallel()
	own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New()}
	last := store.RaftPosition{Term: 2, Index: 50}
	remembers := func(index, voting uint64) map[uuid.UUID]Status {
		matched := map[uuid.UUID]store.RaftPosition{own.NodeID: {Term: 2, Index: index}}
		return map[uuid.UUID]Status{uuid.New(): {Cluster: own.ClusterID, Voting: voting, MatchIndexes: matched}}
	}
	require.Nil(t, regressionOf(own, last, remembers(50, 3)))

	own.Regression = regressionOf(own, last, remembers(100, 3))
	require.Equal(t, &datadir.LogRegression{Term: 2, Index: 100, Voted: 3}, own.Regression)
	require.Equal(t, own.Regression, regressionOf(own, last, remembers(90, 2)))
	require.Equal(t, own.Regression, regressionOf(own, last, nil), "nobody answers")
	require.Equal(t, &datadir.LogRegression{Term: 2, Index: 110, Voted: 4}, regressionOf(own, last, remembers(110, 4)))
	require.Nil(t, regressionOf(own, store.RaftPosition{Term: 2, Index: 100}, remembers(90, 2)), "it is level again")
}

// The other nodes ask a leader for its position only once a second, so they may not know its last
// acknowledged entries. If the leader's disk is reset, it must therefore get back everything that
// the others have applied.
func TestARegressedLeaderWaitsForAllThatIsCommitted(t *testing.T) {
	t.Parallel()
	own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New()}
	matched := map[uuid.UUID]store.RaftPosition{own.NodeID: {Term: 2, Index: 100}}
	answers := map[uuid.UUID]Status{
		uuid.New(): {Cluster: own.ClusterID, Term: 2, Applied: 300, MatchIndexes: matched},
		uuid.New(): {Cluster: own.ClusterID, Term: 2, Applied: 200, MatchIndexes: matched},
		uuid.New(): {Cluster: uuid.New(), Term: 9, Applied: 900},
	}
	require.Equal(t, &datadir.LogRegression{Term: 2, Index: 300},
		regressionOf(own, store.RaftPosition{Term: 2, Index: 50}, answers))
	require.Nil(t, regressionOf(own, store.RaftPosition{Term: 2, Index: 100}, answers),
		"a node that is only behind has forgotten nothing")
}

func TestAHealthyNodeIsNotTakenForRegressed(t *testing.T) {
	t.Parallel()
	at := func(term, index uint64) store.RaftPosition { return store.RaftPosition{Term: term, Index: index} }
	for name, test := range map[string]struct {
		last, acknowledged, applied store.RaftPosition
		regression                  *datadir.LogRegression
		lacks                       bool
	}{
		"set back":                         {at(2, 50), at(2, 100), at(2, 100), nil, true},
		"set back, and the others went on": {at(2, 50), at(2, 100), at(3, 200), nil, true},
		"set back once more while it catches up": {
			at(2, 50), at(2, 100), at(2, 100), &datadir.LogRegression{Term: 2, Index: 80}, true,
		},
		"it knows already": {
			at(2, 50), at(2, 100), at(2, 100), &datadir.LogRegression{Term: 2, Index: 100}, false,
		},
		"level":                                 {at(2, 100), at(2, 100), at(2, 100), nil, false},
		"behind":                                {at(2, 50), at(2, 50), at(2, 100), nil, false},
		"nobody remembers it":                   {at(2, 50), at(0, 0), at(2, 100), nil, false},
		"it has more since the others answered": {at(2, 120), at(2, 100), at(2, 90), nil, false},
		"a new leader has dropped what was not committed":          {at(2, 50), at(2, 100), at(2, 50), nil, false},
		"a new leader has replaced it by fewer entries of its own": {at(3, 51), at(2, 100), at(3, 51), nil, false},
		"a snapshot has replaced the log":                          {at(3, 80), at(2, 100), at(3, 80), nil, false},
	} {
		own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New(), Regression: test.regression}
		s := Status{
			Cluster: own.ClusterID, Term: test.applied.Term, Applied: test.applied.Index,
			MatchIndexes: map[uuid.UUID]store.RaftPosition{own.NodeID: test.acknowledged},
		}
		require.Equal(t, test.lacks, lacks(own, test.last, map[uuid.UUID]Status{uuid.New(): s}), name)
		s.Cluster = uuid.New()
		require.False(t, lacks(own, test.last, map[uuid.UUID]Status{uuid.New(): s}), "%s, says another cluster", name)
	}
}
