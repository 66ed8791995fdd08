package consensus

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// The leader is in term 7. If a voter in the same term requests a read index, and the two of them
// form a quorum, the request confirms the leader.
func TestAVotersRequestConfirmsTheLeader(t *testing.T) {
	t.Parallel()
	leader, voter, third := uuid.New(), uuid.New(), uuid.New()
	three := []uuid.UUID{leader, voter, third}
	five := append([]uuid.UUID{uuid.New(), uuid.New()}, three...)
	for name, test := range map[string]struct {
		request indexRequest
		voters  []uuid.UUID
		want    bool
	}{
		"a voter of two":                 {indexRequest{voter, 7}, three[:2], true},
		"a voter of three":               {indexRequest{voter, 7}, three, true},
		"a voter of three, earlier term": {indexRequest{voter, 6}, three, false},
		"a voter of three, later term":   {indexRequest{voter, 8}, three, false},
		"a voter of five":                {indexRequest{voter, 7}, five, false},
		"a nonvoter":                     {indexRequest{uuid.New(), 7}, three, false},
		"the leader itself":              {indexRequest{leader, 7}, three, false},
		"a leader that is removed":       {indexRequest{voter, 7}, three[1:], false},
		"an empty request":               {indexRequest{}, three, false},
	} {
		require.Equal(t, test.want, test.request.confirms(leader, 7, test.voters), name)
	}
}

func FuzzIndexRequest(f *testing.F) {
	f.Add(indexRequest{uuid.Max, 7}.encode())
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q := decodeIndexRequest(b); q != (indexRequest{}) {
			require.Equal(t, b, q.encode())
		}
	})
}

// The error reports the missing quorum only once. It is never an ErrOutcomeUnknown, even if its
// cause is.
func TestAReadErrorKeepsOnlyTheTextOfItsCause(t *testing.T) {
	t.Parallel()
	const want = "no quorum within the deadline: no leader is known"
	for _, cause := range []error{
		errors.New("no leader is known"),
		fmt.Errorf("%w: no leader is known", oncelog.ErrUnavailable),
	} {
		err := readError(cause)
		require.EqualError(t, err, want)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
	}
	require.NotErrorIs(t, readError(oncelog.ErrOutcomeUnknown), oncelog.ErrOutcomeUnknown)
}

func TestAReadLeavesASilentLeaderForItsSuccessor(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		leader.silence(true)
		defer leader.silence(false)
		time.Sleep(w.timing.Heartbeat / 2)
		begin := time.Now()
		require.NoError(t, others[0].group.CatchUp(t.Context()))
		require.Less(t, time.Since(begin), RoundTimeout)
	})
}
