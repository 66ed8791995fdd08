package consensus

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
)

func TestReadsShareARound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tasks tasks
		var asked atomic.Uint64
		b := batcher{tasks: &tasks, ask: func() (uint64, error) {
			time.Sleep(time.Second)
			return asked.Add(1), nil
		}}
		var reads sync.WaitGroup
		indexes := make([]uint64, 50)
		for i := range indexes {
			reads.Go(func() {
				var err error
				indexes[i], err = b.get(t.Context())
				require.NoError(t, err)
			})
			synctest.Wait()
		}
		reads.Wait()
		require.Equal(t, uint64(1), indexes[0])
		for _, index := range indexes[1:] {
			require.Equal(t, uint64(2), index, "a read that begins during a round gets the result of the next one")
		}
		tasks.close()
	})
}

func TestAReadReturnsAtItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tasks tasks
		broken := errors.New("broken")
		b := batcher{tasks: &tasks, ask: func() (uint64, error) {
			time.Sleep(time.Minute)
			return 0, broken
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := b.get(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = b.get(t.Context())
		require.ErrorIs(t, err, broken)
		tasks.close()
	})
}

func TestCloseWaitsForTheRound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tasks tasks
		b := batcher{tasks: &tasks, ask: func() (uint64, error) {
			time.Sleep(time.Second)
			return 7, nil
		}}
		answered := make(chan uint64, 1)
		go func() {
			index, _ := b.get(t.Context())
			answered <- index
		}()
		synctest.Wait()
		begin := time.Now()
		tasks.close()
		require.Equal(t, time.Second, time.Since(begin))
		require.Equal(t, uint64(7), <-answered)
		_, err := b.get(t.Context())
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.ErrorContains(t, err, "shutting down")
	})
}

func TestInvariantsAreChecked(t *testing.T) {
	t.Parallel()
	if !invariant.Enabled {
		t.Skip(`needs the tag oncelog_invariants: "make test" runs it`)
	}
	b := batcher{last: 8, next: &round{done: make(chan struct{})}, ask: func() (uint64, error) { return 7, nil }}
	require.PanicsWithValue(t, "read index 7 after 8: a read could miss what an earlier one returned", b.run)
	g := Group{leadership: leadership{opened: 3}}
	require.PanicsWithValue(t, "leadership: term 2 is opened after term 3", func() { g.setOpened(2) })
}
