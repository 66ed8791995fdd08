package store

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
)

func TestANarrowTotalReadsNoMoreWithColumns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const fileIDs = 1 << 15
	with := openWithFiles(t, vfs.NewMem(), fileIDs, Options{Columns: []string{"customer", "usd"}})
	without := openIndexed(t, vfs.NewMem(), 0)
	unique := func(id int) string { return fmt.Sprint("customer-", id) }
	addUsage(t, with, fileIDs, unique)
	addUsage(t, without, fileIDs, unique)
	updateIndex(t, with)
	addUsage(t, with, 3000, unique)
	addUsage(t, without, 3000, unique)
	between := func(since, until int64) oncelog.Query {
		return oncelog.Query{Since: time.Unix(since, 0), Until: time.Unix(until, 0)}
	}
	for name, c := range map[string]struct {
		q       oncelog.Query
		batches int
	}{
		"a short time":         {q: between(20_000, 20_200)},
		"a few positions":      {q: oncelog.Query{After: 20_000, Before: 20_200}},
		"the newest events":    {q: between(fileIDs+2900, fileIDs+3000)},
		"enough for one batch": {between(8500, 13_000), 1},
	} {
		t.Run(name, func(t *testing.T) {
			a := usageByCustomer
			a.Query = c.q
			want, got := aggregate(t, without, a, false), aggregate(t, with, a, false)
			require.Equal(t, want.text, got.text)
			require.Equal(t, c.batches, got.batches)
			require.LessOrEqual(t, got.parsed, want.parsed)
		})
	}
	t.Run("while retention rewrites the time index", func(t *testing.T) {
		resume, err := with.rewrites.Begin(t.Context())
		require.NoError(t, err)
		defer resume()
		a := usageByCustomer
		a.Query = between(20_000, 20_200)
		got := aggregate(t, with, a, false)
		require.Equal(t, aggregate(t, without, a, false).text, got.text)
		require.Equal(t, 4, got.batches, "it neither waits for that index nor trusts it")
	})
}

func TestExtendingColumnsIsPaced(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	s := openUsage(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, ".index") && (op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt) {
			reads.Add(1)
		}
		return nil
	})))
	addUsage(t, s, 500, oneOfTen)
	updateIndex(t, s)
	addUsage(t, s, 100, oneOfTen)
	readingSteps := 0
	require.NoError(t, s.indexer.Live().Update(t.Context(), func(_ context.Context, step func() error) error {
		require.Zero(t, reads.Load(), "the file was read between two steps")
		err := step()
		if reads.Swap(0) > 0 {
			readingSteps++
		}
		return err
	}))
	require.GreaterOrEqual(t, readingSteps, len(s.indexer.Columns()))
}

func TestColumnsAreRewrittenLessOftenWhileEventsArrive(t *testing.T) {
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	uncoveredAfter := func(events int) int {
		if events > 0 {
			addUsage(t, s, events, oneOfTen)
		}
		s.indexer.Live().BeginRound()
		updateIndex(t, s)
		return int(s.Coverage().Uncovered)
	}
	require.Zero(t, uncoveredAfter(300))
	for round := 1; round < fieldindex.BusyRounds; round++ {
		require.Equal(t, 10*round, uncoveredAfter(10))
	}
	require.Zero(t, uncoveredAfter(10), "no event waits for longer")
	require.Equal(t, 100, uncoveredAfter(100))
	require.Zero(t, uncoveredAfter(100), "a total would scan too many")
	require.Equal(t, 50, uncoveredAfter(50))
	require.Zero(t, uncoveredAfter(0), "the events have stopped")
	require.Zero(t, uncoveredAfter(340))
	require.Zero(t, uncoveredAfter(10), "the range is complete")
}
