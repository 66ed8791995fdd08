package erase

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// impatient is a context that ends after it was checked a number of times.
type impatient struct {
	context.Context
	checks int
}

func (c *impatient) Err() error {
	if c.checks--; c.checks < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func TestARetryContinuesAnInterruptedLookup(t *testing.T) {
	t.Parallel()
	s, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	var ids []uint64
	var want []store.ErasedEvent
	for i := range uint32(5) { // each event has its own block and topic
		id := uint64(i + 1)
		record := store.AppendRecord(nil, &oncelog.Event{Topic: fmt.Sprint(i), EventID: "1", Source: "test"})
		step := store.Step{Records: record, IDs: new(store.Range), Outcomes: new([]store.Outcome)}
		require.NoError(t, s.Write(store.RaftPosition{Index: id, Term: 1}, []store.Step{step}, func() map[string][]byte { return nil }))
		ids, want = append(ids, id), append(want, store.ErasedEvent{ID: id, Topic: i})
	}
	e := &Eraser{Group: &consensus.Group{Store: s}}
	lookUpTwo := func(ids []uint64) ([]store.ErasedEvent, error) {
		return e.lookUp(&impatient{context.WithoutCancel(t.Context()), 2}, ids)
	}
	for _, found := range []string{"only 2 of the 5", "only 4 of the 5"} {
		_, err := lookUpTwo(ids)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.ErrorContains(t, err, found)
		require.NotContains(t, err.Error(), "quorum")
	}
	got, err := lookUpTwo(ids)
	require.NoError(t, err)
	require.Equal(t, want, got)

	_, err = lookUpTwo(ids)
	require.Error(t, err)
	got, err = lookUpTwo([]uint64{1, 4})
	require.NoError(t, err)
	require.Equal(t, []store.ErasedEvent{want[0], want[3]}, got, "another request gets only its own events")
}

func TestAPurgeDoesNotBlameTheMajority(t *testing.T) {
	t.Parallel()
	require.ErrorIs(t, ErrPurging, oncelog.ErrUnavailable)
	require.NotContains(t, ErrPurging.Error(), "quorum")
}

func TestALookupLeavesTimeToCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		request, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		lookup, stop := leaveTimeToCommit(request)
		defer stop()
		<-lookup.Done()
		deadline, _ := request.Deadline()
		require.Equal(t, 2*time.Second, time.Until(deadline))
	})
}
