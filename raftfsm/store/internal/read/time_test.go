package read

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// TestSearchStaysAtOneStateOfTheIndex checks that a search finds a block's events even if the
// block's entry in the time index is replaced during the search. Retention does that when it
// rewrites the block.
func TestSearchStaysAtOneStateOfTheIndex(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	const blocks = EntriesAhead + 10
	at := func(i int) time.Time { return time.Unix(int64(i), 0) }
	for i := range blocks {
		one, two := event("a", fmt.Sprint(i), `{}`), event("a", fmt.Sprint(i, "b"), `{}`)
		one.Timestamp, two.Timestamp = at(i), at(i)
		s.AddBlock(one, two)
	}
	w, err := l.planQuery(oncelog.Query{Order: oncelog.ByTime}, nil)
	require.NoError(t, err)
	search := &timeSearch{plan: w, most: 2 * blocks, within: layout.Always, after: sortKey{at: layout.InstantOf(at(0)), id: 2}}
	read := 0
	require.NoError(t, readBlocks(newReader(t, l), &timeScan{search: search}, func(layout.Block) bool {
		if read++; read == 1 {
			last := layout.TimeKey(0, layout.InstantOf(at(blocks-1)), 2*blocks-1)
			require.NoError(t, s.Pebble.Delete(last, pebble.NoSync))
		}
		return false
	}))
	require.Equal(t, blocks, read)
}

// TestLongSearchesWaitForTheirTurn checks that a search that has to read many blocks waits for
// other long searches, but a short search doesn't.
func TestLongSearchesWaitForTheirTurn(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	const stored = SearchBlocks + 10
	for i := range stored {
		s.AddBlock(event("a", fmt.Sprint(i), `{}`))
	}
	for range view.SearchTurns {
		require.NoError(t, s.Rewrites().AwaitTurn(t.Context()))
	}
	require.Len(t, collect(t, l, oncelog.Query{Order: oncelog.ByTime, Limit: 10}), 10)
	ctx, cancel := context.WithCancelCause(t.Context())
	done := make(chan error)
	go func() {
		for _, err := range l.PacedEvents(ctx, oncelog.Query{Order: oncelog.ByTime}, view.Unpaced) {
			done <- err
			return
		}
		done <- nil
	}()
	select {
	case err := <-done:
		require.Fail(t, "it did not wait", "%v", err)
	case <-time.After(20 * time.Millisecond):
	}
	cancel(context.DeadlineExceeded)
	require.ErrorIs(t, <-done, context.DeadlineExceeded)
	s.Rewrites().EndTurn()
	require.Len(t, collect(t, l, oncelog.Query{Order: oncelog.ByTime}), stored)
	require.Equal(t, view.SearchTurns-1, s.Rewrites().TurnsTaken(), "it has given its turn back")
}

// A search that ends in the middle of a rewrite may have seen both old and new entries of the time index.
func TestAShortSearchRestartsAfterARewrite(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	s.AddBlock(event("a", "1", `{}`), event("a", "2", `{}`))
	resume, err := s.Rewrites().Begin(t.Context())
	require.NoError(t, err)
	search := new(timeSearch)
	require.NoError(t, l.beginSearch(search, oncelog.Query{Order: oncelog.ByTime}, SearchEvents))
	_, err = l.searchSome(t.Context(), search, view.Unpaced)
	require.ErrorIs(t, err, errRewritten)
	go resume()
	require.NoError(t, l.runSearch(t.Context(), search, view.Unpaced))
	require.Len(t, search.found, 2)
}

// A search has found an event before a run absorbed its block.
func TestReadingAnAbsorbedEventFails(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	run := layout.Run{First: 1, IDs: 3, Blocks: 3}
	require.NoError(t, s.Pebble.Set(layout.BlockKey(1), run.Encode(), pebble.NoSync))
	_, err := l.readRecords(t.Context(), &oncelog.Query{}, []sortKey{{id: 3, block: 3}}, view.Unpaced)
	require.ErrorIs(t, err, view.ErrRemoved)
}
