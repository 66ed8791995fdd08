package aggregate

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// buildColumns returns once the columns cover all events.
func buildColumns(t testing.TB, r *Runner) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var building sync.WaitGroup
	building.Go(func() { r.RunIndex(ctx) })
	require.Eventually(t, func() bool { return r.store.Coverage().Uncovered == 0 }, time.Hour, 5*time.Millisecond)
	cancel()
	building.Wait()
}

func totalsOf(t *testing.T, r *Runner, a oncelog.Aggregation) (totals oncelog.Totals, rows []string) {
	t.Helper()
	require.NoError(t, r.Run(t.Context(), a, func(got oncelog.Totals, all iter.Seq[oncelog.Row]) error {
		totals = got
		for row := range all {
			rows = append(rows, fmt.Sprint(row))
		}
		return nil
	}))
	return totals, rows
}

func TestColumnsFindTheFirstValueThatIsNoNumber(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	odd := map[int]string{10: `null`, 20: `""`, 5000: `"12,50"`, 9000: `true`}
	s, err := store.Open(t.TempDir(), store.Options{Columns: []string{"price"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	write(t, s, 10_000, 500, func(i int) oncelog.Event {
		payload := `{"price":` + cmp.Or(odd[i], "1") + `}`
		return oncelog.Event{Topic: "order", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte(payload)}
	})
	r := NewRunner(s)
	check := func() {
		a := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of("price")}}
		err := r.Run(t.Context(), a, func(oncelog.Totals, iter.Seq[oncelog.Row]) error { return nil })
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery)
		require.ErrorContains(t, err, `2 of the selected events, first at position 5001 (topic "order", event_id "5000");`)
		a.SkipInvalid = true
		totals, _ := totalsOf(t, r, a)
		require.Equal(t, []oncelog.Skipped{{Field: "price", Count: 4, FirstID: 11}}, totals.Skipped)
	}
	check()
	buildColumns(t, r)
	check()
}

func TestSpareMemoryChangesNoTotal(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	r := newTestRunnerWith(t, store.Options{Columns: []string{"n", "digit"}})
	a := oncelog.Aggregation{By: []string{"n"}, Functions: []oncelog.Function{
		oncelog.Sum.Of("n"), oncelog.Distinct.Of("digit"), oncelog.Last.Of("digit"), oncelog.Max.Of("digit"),
	}}
	_, want := totalsOf(t, r, a)
	require.Len(t, want, testEvents)
	buildColumns(t, r)
	for _, spare := range []int64{0, 4 << 20, spareBytes} {
		r.spare = semaphore.NewWeighted(spare)
		_, got := totalsOf(t, r, a)
		require.Equal(t, want, got)
		require.True(t, r.spare.TryAcquire(spare), "memory has leaked")
	}
}

func TestOnlyASlowTotalNamesItsMissingColumns(t *testing.T) {
	t.Parallel()
	r := newTestRunnerWith(t, store.Options{Columns: []string{"digit"}})
	buildColumns(t, r)
	r.slowEvents = testEvents / 2
	missing := func(a oncelog.Aggregation) []string {
		totals, _ := totalsOf(t, r, a)
		require.Empty(t, totals.Warnings)
		return totals.MissingColumns
	}
	a := oncelog.Aggregation{By: []string{"digit"}, Functions: []oncelog.Function{oncelog.Sum.Of("n")}}
	require.Equal(t, []string{"n"}, missing(a))
	a.After = testEvents - 100
	require.Empty(t, missing(a))
	require.Empty(t, missing(oncelog.Aggregation{By: []string{"digit"}}))
}

func TestATotalWaitsBrieflyForItsColumns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		spare := semaphore.NewWeighted(10)
		first, second, third := loan{from: spare}, loan{from: spare}, loan{from: spare}
		require.True(t, first.await(t.Context(), 10, func() { require.Fail(t, "there was no need to wait") }))
		require.True(t, second.await(t.Context(), 10, func() { time.AfterFunc(sparePatience/2, first.repay) }))
		start := time.Now()
		require.False(t, third.await(t.Context(), 10, func() {}))
		require.Equal(t, sparePatience, time.Since(start))
	})
}

func TestATotalWithoutSpareMemoryStillUsesTheTimeIndex(t *testing.T) {
	t.Parallel()
	r := newTestRunnerWith(t, store.Options{Columns: []string{"digit"}})
	// Each of these has its own entry in the time index, so a quick look at that index doesn't find them all.
	const singles = 5000
	write(t, r.store, singles, 1, func(i int) oncelog.Event {
		at := time.Unix(int64(testEvents+i), 0)
		return oncelog.Event{Topic: "usage", EventID: fmt.Sprint("single", i), Source: "test", Timestamp: at, Payload: []byte(`{}`)}
	})
	buildColumns(t, r)
	a := oncelog.Aggregation{Query: oncelog.Query{Since: time.Unix(testEvents, 0)}, By: []string{"digit"}}
	result, err := query.NewResult(a)
	require.NoError(t, err)
	r.spare = semaphore.NewWeighted(0)
	j := r.newJob(result, 1)
	defer j.pacer.pause()
	scan, err := r.newScan(t.Context(), a.Query, j)
	require.NoError(t, err)
	totals, err := j.run(t.Context(), scan, 1)
	require.NoError(t, err)
	require.EqualValues(t, singles, totals.Count)
	require.Equal(t, singles, int(scan.Parsed()))
}
