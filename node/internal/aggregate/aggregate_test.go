package aggregate

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// write stores n events in batches of a size.
func write(t testing.TB, s *store.Store, n, batch int, event func(i int) oncelog.Event) {
	t.Helper()
	for i := 0; i < n; {
		var steps []store.Step
		for end := min(n, i+max(batch, 1000)); i < end; {
			var records []byte
			for last := min(end, i+batch); i < last; i++ {
				e := event(i)
				records = store.AppendRecord(records, &e)
			}
			steps = append(steps, store.Step{Records: records, ProcessedAt: 1, IDs: new(store.Range), Outcomes: new([]store.Outcome)})
		}
		require.NoError(t, s.Write(store.RaftPosition{Index: s.Applied().Index + 1, Term: 1}, steps, func() map[string][]byte { return nil }))
	}
}

// testEvents is enough for three workers, whose folds overflow if each event has its own row.
const testEvents = 80_000

// newTestRunner returns a runner with three cores. Event i has the fields n, which is i, and digit,
// which is its last digit.
func newTestRunner(t *testing.T) *Runner {
	t.Helper()
	return newTestRunnerWith(t, store.Options{})
}

func newTestRunnerWith(t *testing.T, o store.Options) *Runner {
	t.Helper()
	o.FS, o.FilterBytes = vfs.NewMem(), 64<<10
	s, err := store.Open("data", o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	write(t, s, testEvents, 1000, func(i int) oncelog.Event {
		return oncelog.Event{
			Topic: "usage", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(int64(i), 0),
			Payload: fmt.Appendf(nil, `{"n":%d,"digit":%d}`, i, i%10),
		}
	})
	r := NewRunner(s)
	r.cores = newCores(3, r.cores.demand.applied)
	return r
}

func ignore(oncelog.Totals, iter.Seq[oncelog.Row]) error { return nil }

var rowPerEvent = oncelog.Aggregation{
	By:        []string{"n"},
	Functions: []oncelog.Function{oncelog.Sum.Of("n"), oncelog.Distinct.Of("digit"), oncelog.Last.Of("event_id")},
}

func TestRunner(t *testing.T) {
	t.Parallel()
	r := newTestRunner(t)
	requireAllFree := func(t *testing.T) {
		require.True(t, r.memory.free.TryAcquire(int64(r.memory.limit)), "memory has leaked")
		r.memory.free.Release(int64(r.memory.limit))
	}

	t.Run("merges the workers' totals", func(t *testing.T) {
		a := oncelog.Aggregation{Query: oncelog.Query{Where: []string{"digit=3"}}, Functions: []oncelog.Function{
			oncelog.Sum.Of("n"), oncelog.Distinct.Of("n"), oncelog.Distinct.Of("digit"), oncelog.Last.Of("n"), oncelog.Min.Of("absent"),
		}}
		require.NoError(t, r.Run(t.Context(), a, func(totals oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			require.Equal(t, oncelog.Totals{Count: 8000, Skipped: []oncelog.Skipped{{Field: "absent", Count: 8000, FirstID: 4}}}, totals)
			var texts []string
			for row := range rows {
				texts = append(texts, fmt.Sprint(row.Values))
			}
			require.Equal(t, []string{"[319984000 8000 1 79993 null]"}, texts)
			return nil
		}))
		requireAllFree(t)
	})
	t.Run("merges full folds", func(t *testing.T) {
		require.NoError(t, r.Run(t.Context(), rowPerEvent, func(_ oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			n, previous := 0, ""
			for row := range rows {
				text := row.By[0].Text
				if text <= previous || row.Count != 1 || fmt.Sprint(row.Values) != "["+text+" 1 "+text+"]" {
					require.Failf(t, "wrong row", "%v after %q", row, previous)
				}
				n, previous = n+1, text
			}
			require.Equal(t, testEvents, n)
			return nil
		}))
	})
	t.Run("ends with its context", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		leaving := *r
		leaving.cores = newCores(1, func() uint64 {
			if leaving.cores.large.turns > 0 {
				cancel() // in the middle of the scan
			}
			return 0
		})
		require.ErrorIs(t, leaving.Run(ctx, rowPerEvent, ignore), context.Canceled)
		requireAllFree(t)
	})
	t.Run("refuses what can never fit", func(t *testing.T) {
		r.memory = newMemory(4*query.FoldBytes, time.Minute)
		err := r.Run(t.Context(), rowPerEvent, ignore)
		require.ErrorIs(t, err, oncelog.ErrTooManyGroups)
		require.ErrorContains(t, err, "more than 16 MiB; group by fewer fields")
		requireAllFree(t)
	})
	t.Run("needs memory for the different values of percentiles", func(t *testing.T) {
		r.memory = newMemory(4*query.FoldBytes, time.Minute)
		of := func(fields ...string) (a oncelog.Aggregation) {
			for _, field := range fields {
				a.Functions = append(a.Functions, oncelog.P50.Of(field), oncelog.P90.Of(field), oncelog.P99.Of(field))
			}
			return a
		}
		_, rows := totalsOf(t, r, of("n", "digit"))
		require.Contains(t, rows[0], "[39999 71999 79199 4 8 9]")
		require.ErrorIs(t, r.Run(t.Context(), of("n", "event_id"), ignore), oncelog.ErrTooManyGroups)
		requireAllFree(t)
	})
	t.Run("lets small aggregations wait for each other", func(t *testing.T) {
		r.memory = newMemory(8*query.FoldBytes, time.Minute)
		var crowd errgroup.Group
		for range 10 {
			crowd.Go(func() error { return r.Run(t.Context(), oncelog.Aggregation{By: []string{"digit"}}, ignore) })
		}
		require.NoError(t, crowd.Wait())
	})
	t.Run("holds the memory while the result is used", func(t *testing.T) {
		r.memory = newMemory(9*query.FoldBytes, time.Millisecond)
		require.NoError(t, r.Run(t.Context(), rowPerEvent, func(oncelog.Totals, iter.Seq[oncelog.Row]) error {
			require.ErrorIs(t, r.Run(t.Context(), rowPerEvent, ignore), oncelog.ErrQueueFull)
			return r.Run(t.Context(), oncelog.Aggregation{}, ignore)
		}))
		require.NoError(t, r.Run(t.Context(), rowPerEvent, ignore))
		requireAllFree(t)
	})
}

func TestSharesNeverWaitForEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(100, time.Second)
		first, second, third := share{memory: m}, share{memory: m}, share{memory: m}
		require.NoError(t, first.grow(t.Context(), 50))
		require.NoError(t, second.grow(t.Context(), 50))
		start, grown := time.Now(), make(chan error)
		go func() { grown <- first.grow(t.Context(), 100) }()
		synctest.Wait()
		require.ErrorIs(t, second.grow(t.Context(), 60), oncelog.ErrQueueFull)
		second.shrink(0)
		require.NoError(t, <-grown)
		require.Zero(t, time.Since(start))

		require.ErrorIs(t, third.grow(t.Context(), 1), oncelog.ErrQueueFull)
		require.Equal(t, time.Second, time.Since(start))
	})
}
