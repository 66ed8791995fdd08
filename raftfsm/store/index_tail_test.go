package store

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// callsWithTails returns a store whose files have 1,000 events, and whose tails have the next 200.
func callsWithTails(t *testing.T) *Store {
	s := indexedCalls(t, vfs.NewMem())
	publishCalls(t, s, 200, 0)
	updateTails(t, s)
	require.Equal(t, 12, total(t, s, customer7).read)
	return s
}

// isInMemory reports whether a tail covers an event.
func isInMemory(s *Store, id uint64) bool {
	part := s.indexer.Live().PartAt(id, s.currentHorizon())
	return part.IsIndexed && part.File == nil
}

func TestTheNewestEventsAreOnlyParsedOnce(t *testing.T) {
	t.Parallel()
	s := callsWithTails(t)
	publishCalls(t, s, 50, 0)
	require.Equal(t, 12+50, total(t, s, customer7).read)
	require.Equal(t, 1, visitsOf(s, func() { updateTails(t, s) }), "only the new block is read")
	require.Equal(t, 13, total(t, s, customer7).read)

	updateIndex(t, s)
	require.False(t, isInMemory(s, 1107), "a file has taken over")
	require.Equal(t, 13, total(t, s, customer7).read)
}

func TestOnlyTheNewestRangesHaveTails(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 100, "customer")
	for range 10 {
		publishCalls(t, s, 100, 0)
		updateTails(t, s)
	}
	require.Equal(t, 100*(10-fieldindex.TailRanges)+fieldindex.TailRanges, total(t, s, customer7).read)
}

func TestAQueryThatMissesATailGetsOneBuilt(t *testing.T) {
	t.Parallel()
	s := indexedCalls(t, vfs.NewMem())
	publishCalls(t, s, 3, 6) // too few for a new file
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { s.RunIndex(ctx, view.Unpaced) })
	require.Equal(t, uint64(1001), ids(collect(t, s, customer7))[10])
	require.Eventually(t, func() bool { return isInMemory(s, 1003) }, time.Minute, time.Millisecond)
}

func TestTailsGoWhenFilesWould(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *Store){
		"an erasure": func(t *testing.T, s *Store) { awaitPurged(t, s, erase(t, s, false, 1107)) },
		"retention": func(t *testing.T, s *Store) {
			trim(t, s, "call", Keep{From: 1150})
			require.Eventually(t, func() bool { return !isInMemory(s, 1200) }, time.Minute, time.Millisecond)
		},
		"a full copy": func(t *testing.T, s *Store) {
			other := openIndexed(t, vfs.NewMem(), 0)
			publishCalls(t, other, 1200, 1)
			incoming, err := s.Receive(t.Context(), bytes.NewReader(streamOf(t, other)))
			require.NoError(t, err)
			require.NoError(t, s.Swap(incoming))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := callsWithTails(t)
			require.True(t, isInMemory(s, 1200))
			change(t, s)
			require.False(t, isInMemory(s, 1200))
			require.NotContains(t, ids(collect(t, s, customer7)), uint64(1107))
		})
	}
}

func TestATailThatAPurgeOvertakesIsDiscarded(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 256, "customer")
	publishCalls(t, s, 200, 0)
	err := s.indexer.Live().UpdateTails(t.Context(), func(_ context.Context, step func() error) error {
		defer func() { awaitPurged(t, s, erase(t, s, false, 107)) }()
		return step()
	})
	require.NoError(t, err)
	require.False(t, isInMemory(s, 107))
}

func TestATotalIgnoresTailsOfALaterState(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 256, "customer")
	publishCalls(t, s, 200, 0)
	scan := newScan(t, s, customer7)
	trim(t, s, "rare", Keep{From: 100})
	for !isInMemory(s, 200) { // the trim's cleaning may overtake an update
		updateTails(t, s)
	}
	require.Equal(t, []uint64{7, 107}, finishTotal(t, scan, customer7).answer.ids)
}
