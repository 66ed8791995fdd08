package consensus

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// The voter without a report is the leader that may be lost.
func TestOneVoterStandsForElection(t *testing.T) {
	t.Parallel()
	a, b, c, d := uuid.UUID{1}, uuid.UUID{2}, uuid.UUID{3}, uuid.UUID{4}
	for name, test := range map[string]struct {
		voters  int
		reports map[uuid.UUID]lossReport
		want    uuid.UUID
	}{
		"equal logs: the lowest id": {3, map[uuid.UUID]lossReport{a: lostAt(2, 7), b: lostAt(2, 7)}, a},
		"the longer log":            {3, map[uuid.UUID]lossReport{a: lostAt(2, 7), b: lostAt(2, 8)}, b},
		"the later term":            {3, map[uuid.UUID]lossReport{a: lostAt(2, 8), b: lostAt(3, 7)}, b},
		"one of three is no quorum": {3, map[uuid.UUID]lossReport{a: lostAt(2, 7), b: {}}, uuid.Nil},
		"one of two is no quorum":   {2, map[uuid.UUID]lossReport{a: lostAt(2, 7)}, uuid.Nil},
		"two of four are no quorum": {4, map[uuid.UUID]lossReport{a: lostAt(2, 7), b: lostAt(2, 7), c: {}}, uuid.Nil},
		"three of five are a quorum": {
			5, map[uuid.UUID]lossReport{a: {}, b: lostAt(2, 7), c: lostAt(2, 7), d: lostAt(2, 7)}, b,
		},
		"not one that hears it": {
			5, map[uuid.UUID]lossReport{a: {Term: 9, Index: 9}, b: lostAt(2, 7), c: lostAt(2, 7), d: lostAt(2, 8)}, d,
		},
		"all hear the leader": {3, map[uuid.UUID]lossReport{a: {}, b: {}}, uuid.Nil},
	} {
		require.Equal(t, test.want, bestCandidate(test.reports, test.voters), name)
	}
}

func lostAt(term, index uint64) lossReport { return lossReport{Lost: true, Term: term, Index: index} }
