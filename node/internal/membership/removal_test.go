package membership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/lineage"
)

// A node considers itself removed if a majority of the remaining members confirms it. A single
// faulty node can't make it leave, and neither can a node that was never a member.
func TestAMajorityTellsANodeThatItWasRemoved(t *testing.T) {
	t.Parallel()
	self, a, b, c, nonMember, cluster := uuid.New(), uuid.New(), uuid.New(), uuid.New(), uuid.New(), uuid.New()
	own := datadir.Identity{NodeID: self, ClusterID: cluster, MemberAt: 10}
	without := Status{Cluster: cluster, Applied: 11, Term: 3, Members: []uuid.UUID{a, b}}
	with := Status{Cluster: cluster, Applied: 11, Term: 3, Members: []uuid.UUID{a, b, self}}
	later := Status{Cluster: cluster, Applied: 12, Term: 3, Members: []uuid.UUID{a, c}}
	alone := Status{Cluster: cluster, Applied: 13, Term: 3, Members: []uuid.UUID{a}}
	otherCluster := without
	otherCluster.Cluster = uuid.New()
	for name, test := range map[string]struct {
		answers map[uuid.UUID]Status
		removed bool
	}{
		"both say so":                     {map[uuid.UUID]Status{a: without, b: without}, true},
		"one says so, the other does not": {map[uuid.UUID]Status{a: without, b: with}, false},
		"one says so, the other is down":  {map[uuid.UUID]Status{a: without}, false},
		"b was removed, and c was added":  {map[uuid.UUID]Status{a: later, c: later}, true},
		"so, but c does not answer":       {map[uuid.UUID]Status{a: later}, false},
		"b was removed, too":              {map[uuid.UUID]Status{a: alone}, true},
		"one is of another cluster":       {map[uuid.UUID]Status{a: without, b: otherCluster}, false},
		"a node that was never a member":  {map[uuid.UUID]Status{nonMember: without}, false},
		"nobody answers":                  {nil, false},
		"both have it":                    {map[uuid.UUID]Status{a: with, b: with}, false},
	} {
		require.Equal(t, test.removed, wasRemoved(own, 3, test.answers), name)
	}
	require.True(t, wasRemoved(own, 3, map[uuid.UUID]Status{self: without}), "its own log says so")
	own.MemberAt = 0
	require.False(t, wasRemoved(own, 3, map[uuid.UUID]Status{a: without, b: without}), "it never was a member")
}

// After a recovery, the response of one survivor is enough.
func TestASurvivorTellsANodeThatItWasGivenUp(t *testing.T) {
	t.Parallel()
	self, a, b, cluster, next := uuid.New(), uuid.New(), uuid.New(), uuid.New(), uuid.New()
	own := datadir.Identity{NodeID: self, ClusterID: cluster, MemberAt: 10}
	recovered := func(members, configured []uuid.UUID) []lineage.Report {
		s := Status{Cluster: next, Ancestors: []uuid.UUID{cluster}, Members: members, Configured: configured}
		return []lineage.Report{Status{Cluster: cluster, Members: []uuid.UUID{a, b}}.report(), s.report()}
	}
	_, err := recoveredWithout(own, recovered([]uuid.UUID{a, self}, nil))
	require.ErrorIs(t, err, ErrRecovery, "it is named as a survivor, and has no file")
	_, err = recoveredWithout(own, recovered([]uuid.UUID{a, b}, []uuid.UUID{a, self}))
	require.ErrorIs(t, err, ErrRecovery, "the survivor has yet to apply that it is a member")
	successor, err := recoveredWithout(own, recovered([]uuid.UUID{a}, nil))
	require.NoError(t, err)
	require.Equal(t, next, successor)

	fenced := Status{Cluster: next, Ancestors: []uuid.UUID{cluster}, Members: []uuid.UUID{a}, YieldsTo: cluster}
	successor, err = recoveredWithout(own, []lineage.Report{fenced.report()})
	require.NoError(t, err)
	require.Zero(t, successor, "the recovered log has yielded to this one")
}
