package membership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestALossIsBoundedOnlyByEnoughVoters(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		voters, intact, damaged int
		bounded                 bool
	}{
		"the only voter":                          {1, 0, 0, true},
		"one of two others":                       {3, 1, 0, false},
		"both others":                             {3, 2, 0, true},
		"both others, after a power failure":      {3, 1, 1, true},
		"two of three others":                     {4, 2, 0, true},
		"two of four others":                      {5, 2, 0, false},
		"three of four others":                    {5, 3, 0, true},
		"three of four others, one of them hurt":  {5, 2, 1, false},
		"the configuration is lost with the rest": {0, 2, 0, false},
	} {
		own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New()}
		ids := []uuid.UUID{own.NodeID, uuid.New(), uuid.New(), uuid.New(), uuid.New()}
		answers := map[uuid.UUID]Status{uuid.New(): {Cluster: own.ClusterID, Voting: 99}} // not a voter
		others := uint64(test.intact + test.damaged)
		for i := range others {
			s := Status{Cluster: own.ClusterID, Last: store.RaftPosition{Term: 1, Index: i + 1}, Voting: i + 1}
			if i < uint64(test.damaged) {
				s.Problem = "damaged"
			}
			answers[ids[i+1]] = s
		}
		longest, term, ok := boundOf(own, ids[:test.voters], false, answers)
		require.Equal(t, test.bounded, ok, name)
		if ok {
			require.Equal(t, [2]uint64{others, others}, [2]uint64{longest.Index, term}, name)
		}
	}
}

// One node that remembers more doesn't show that nothing else is lost.
func TestAnUnboundedLossStaysUnboundedWhenOthersRememberMore(t *testing.T) {
	t.Parallel()
	own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New(), Regression: &datadir.LogRegression{Unbounded: true}}
	matched := map[uuid.UUID]store.RaftPosition{own.NodeID: {Term: 2, Index: 100}}
	answers := map[uuid.UUID]Status{uuid.New(): {Cluster: own.ClusterID, MatchIndexes: matched}}
	require.Equal(t, &datadir.LogRegression{Term: 2, Index: 100, Unbounded: true},
		regressionOf(own, store.RaftPosition{Term: 2, Index: 50}, answers))
}

func TestAStandBysLossIsBoundedByTheCurrentVoters(t *testing.T) {
	t.Parallel()
	own := datadir.Identity{NodeID: uuid.New(), ClusterID: uuid.New()}
	former := []uuid.UUID{own.NodeID, uuid.New(), uuid.New()}
	current := []uuid.UUID{uuid.New(), uuid.New(), uuid.New(), uuid.New()}
	status := func(index uint64, voters []uuid.UUID) Status {
		return Status{Cluster: own.ClusterID, Last: store.RaftPosition{Term: 1, Index: index}, Voters: voters}
	}
	answers := map[uuid.UUID]Status{former[1]: status(20, current), former[2]: status(5, former)}
	bound := func() (uint64, bool) {
		longest, _, ok := boundOf(own, currentVoters(own, status(5, former), answers), true, answers)
		return longest.Index, ok
	}
	for _, id := range current[:3] {
		_, ok := bound()
		require.False(t, ok, "no majority of the current voters has responded")
		answers[id] = status(90, current)
	}
	longest, ok := bound()
	require.True(t, ok)
	require.EqualValues(t, 90, longest)
}
