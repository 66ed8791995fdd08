package aggregate

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// blockTurns takes all turns of an idle node's queue for the rest of a test.
func blockTurns(t *testing.T, q *queue) {
	for range q.cores.count {
		require.NoError(t, q.awaitTurn(t.Context()))
		t.Cleanup(q.endTurn)
	}
}

// The cores look at the applied index before and after each turn, so that shows whether a read has taken turns.
func TestQueriesThatReadMuchTakeTurns(t *testing.T) {
	t.Parallel()
	r := newTestRunner(t)
	var looks *atomic.Int64
	// A turn that has expired may still be ending when its read returns, so each case gets new cores.
	resetCores := func() {
		looks = new(atomic.Int64)
		counted := looks
		r.cores = newCores(1, func() uint64 {
			counted.Add(1)
			return 0
		})
	}
	events := func(ctx context.Context, q oncelog.Query) (n int, err error) {
		for _, err = range r.Events(ctx, q) {
			if err == nil {
				n++
			}
		}
		return n, err
	}
	for _, c := range []struct {
		name    string
		query   oncelog.Query
		found   int
		isPaced bool
	}{
		{"all events", oncelog.Query{}, testEvents, false},
		{"a reader that continues", oncelog.Query{After: 10, Where: []string{"digit<5"}}, testEvents/2 - 5, false},
		{"a key", oncelog.Query{Topics: []string{"usage"}, EventID: "7", Where: []string{"n=7"}}, 1, false},
		{"a customer's page", oncelog.Query{Where: []string{"digit=5"}, Order: oncelog.ByIDDescending, Limit: 50}, 50, true},
		{"a reader that is up to date", oncelog.Query{After: testEvents - 1000, Where: []string{"n=7"}}, 0, false},
		{"a rare match", oncelog.Query{Where: []string{"n=7"}}, 1, true},
		{"a rare match for a reader that continues", oncelog.Query{After: 1, Where: []string{"n=7"}}, 1, true},
		{"a query that can't report its progress", oncelog.Query{Source: "other"}, 0, false},
		{"a rare match by time", oncelog.Query{Where: []string{"n=7"}, Order: oncelog.ByTimeDescending}, 1, true},
	} {
		resetCores()
		found, err := events(t.Context(), c.query)
		require.NoError(t, err, c.name)
		require.Equal(t, c.found, found, c.name)
		require.Equal(t, c.isPaced, looks.Load() > 0, c.name)
	}

	advise := func(t *testing.T, a oncelog.Aggregation) []oncelog.Warning {
		t.Helper()
		warnings, err := r.Review(t.Context(), a, nil, query.ForAdvice)
		require.NoError(t, err)
		return warnings
	}
	t.Run("the search for warnings", func(t *testing.T) {
		// The search ends after a second. On a virtual clock, even a busy machine is fast enough.
		synctest.Test(t, func(t *testing.T) {
			resetCores()
			require.Len(t, advise(t, oncelog.Aggregation{By: []string{"absent"}}), 1)
			require.Positive(t, looks.Load())
			resetCores()
			require.Len(t, advise(t, oncelog.Aggregation{Query: oncelog.Query{Source: "other"}}), 1)
			require.Positive(t, looks.Load())
		})
	})
	t.Run("a search for warnings that gets no turn leaves its warning", func(t *testing.T) {
		resetCores()
		blockTurns(t, &r.cores.small)
		warnings := advise(t, oncelog.Aggregation{Query: oncelog.Query{Where: []string{"absent=1"}}})
		require.Len(t, warnings, 1)
		require.Equal(t, `no recent event has the field "absent"`, warnings[0].Detail)
	})
	t.Run("a search that gets no turn in time still advances", func(t *testing.T) {
		resetCores()
		blockTurns(t, &r.cores.small)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := events(ctx, oncelog.Query{Where: []string{"absent"}})
		var unfinished *oncelog.UnfinishedError
		require.ErrorAs(t, err, &unfinished)
		require.Positive(t, unfinished.Reached.ID)
	})
	t.Run("a read of many rows of a meter", func(t *testing.T) {
		m, err := meter.Decode(1, []byte(`{"name":"m","topics":["*"],"by":["n"],"zone":"UTC","offsets":[{}]}`))
		require.NoError(t, err)
		for _, c := range []store.MeterChange{{Create: m}, {Backfill: store.Backfill{Meter: 1, Through: 5 * stepRows}}} {
			at := store.RaftPosition{Index: r.store.Applied().Index + 1, Term: 1}
			require.NoError(t, r.store.Write(at, []store.Step{{Meters: []store.MeterChange{c}}}, func() map[string][]byte { return nil }))
		}
		for least, where := range map[int][]string{0: {"n=7"}, 5: nil} {
			selection, err := m.Plan.Select(&oncelog.MeterQuery{Where: where})
			require.NoError(t, err)
			resetCores()
			require.NoError(t, r.RunMeter(t.Context(), m, &selection, 0, ignore))
			require.GreaterOrEqual(t, int(looks.Load()), least, where)
			require.Equal(t, least > 0, looks.Load() > 0, where)
		}
	})
}

func TestASmallReadNeverWaitsBehindALargeOne(t *testing.T) {
	t.Parallel()
	r := newTestRunnerWith(t, store.Options{Index: []string{"n"}, Columns: []string{"n", "digit"}})
	buildColumns(t, r)
	r.cores = newCores(3, func() uint64 { return 0 })
	blockTurns(t, &r.cores.large)
	blockTurns(t, &r.cores.lists)
	blockTurns(t, &r.cores.builder)
	for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTimeDescending} {
		var found []uint64
		for record, err := range r.Events(t.Context(), oncelog.Query{Where: []string{"n=7"}, Order: order}) {
			require.NoError(t, err)
			found = append(found, record.ID)
		}
		require.Equal(t, []uint64{8}, found)
	}
	totals, _ := totalsOf(t, r, oncelog.Aggregation{Query: oncelog.Query{Where: []string{"n=7"}}, By: []string{"digit"}})
	require.EqualValues(t, 1, totals.Count)

	// On a virtual clock, time only runs out if the total waits.
	synctest.Test(t, func(t *testing.T) {
		r.cores = newCores(3, func() uint64 { return 0 })
		blockTurns(t, &r.cores.large)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, r.Run(ctx, rowPerEvent, ignore), context.DeadlineExceeded)
	})
}

func TestALongListNeverWaitsBehindALargeTotal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTestRunner(t)
		write(t, r.store, 20_000, 100, func(i int) oncelog.Event {
			return oncelog.Event{
				Topic: "usage", EventID: fmt.Sprint("more", i), Source: "test", Timestamp: time.Unix(int64(i), 0),
				Payload: fmt.Appendf(nil, `{"n":"%0900d"}`, i),
			}
		})
		// On a virtual clock, time only runs out if the list waits.
		search := func(order oncelog.Order) (err error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for _, err = range r.Events(ctx, oncelog.Query{Where: []string{"n=-1"}, Order: order}) {
			}
			return err
		}
		for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByTimeDescending} {
			r.cores = newCores(1, func() uint64 { return 0 })
			blockTurns(t, &r.cores.large)
			require.NoError(t, search(order))
			blockTurns(t, &r.cores.lists)
			require.ErrorAs(t, search(order), new(*oncelog.UnfinishedError), "the list is long")
		}
	})
}

func TestATotalStaysSmallForAsManyStepsAsAList(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTestRunnerWith(t, store.Options{Index: []string{"customer"}})
		// Each batch fills a block. The first 99 and the last one have an event with a rare customer and a rare topic.
		const batch, batches = 64, 1000
		write(t, r.store, batch*batches, batch, func(i int) oncelog.Event {
			topic, customer := "usage", "large"
			if i%batch == 0 && (i < 99*batch || i == (batches-1)*batch) {
				topic, customer = "rare", "small"
			}
			return oncelog.Event{
				Topic: topic, EventID: fmt.Sprint("more", i), Source: "test", Timestamp: time.Unix(int64(testEvents+i), 0),
				Payload: fmt.Appendf(nil, `{"customer":%q,"text":"%0900d"}`, customer, i),
			}
		})
		buildColumns(t, r)
		r.cores = newCores(3, func() uint64 { return 0 })
		blockTurns(t, &r.cores.large)
		// On a virtual clock, time only runs out if the total waits.
		run := func(q oncelog.Query) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return r.Run(ctx, oncelog.Aggregation{Query: q, By: []string{"customer"}}, ignore)
		}
		for name, q := range map[string]oncelog.Query{
			"a small customer": {Where: []string{"customer=small"}},
			"a rare topic":     {Topics: []string{"rare"}},
			"a short time":     {Since: time.Unix(testEvents, 0), Until: time.Unix(testEvents+60*batch, 0)},
			"a few positions":  {After: testEvents, Before: testEvents + 60*batch},
		} {
			require.NoError(t, run(q), name)
		}
		require.ErrorIs(t, run(oncelog.Query{Where: []string{"customer=large"}}), context.DeadlineExceeded)

		requirePageOvertakes(t, r, oncelog.Query{Where: []string{"customer=small"}})

		for name, q := range map[string]oncelog.Query{
			"many positions": {After: testEvents},
			"a long time":    {Since: time.Unix(testEvents, 0), Until: time.Unix(testEvents+200*batch, 0)},
		} {
			result, err := query.NewResult(oncelog.Aggregation{Query: q})
			require.NoError(t, err)
			j := r.newJob(result, 1)
			scan, err := r.store.NewParallelScan(t.Context(), q, j.pacer.run)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.ErrorIs(t, j.scan(ctx, scan, 1), context.DeadlineExceeded, name)
			cancel()
			require.Less(t, int(scan.Parsed()), 100*batch, "%s: a total of thousands of events must not delay pages", name)
		}
	})
}

// requirePageOvertakes requires that a read gets a turn before a small total that has queued earlier is complete.
func requirePageOvertakes(t *testing.T, r *Runner, q oncelog.Query) {
	defer func(usual *cores) { r.cores = usual }(r.cores)
	r.cores = newCores(1, func() uint64 { return 0 })
	result, err := query.NewResult(oncelog.Aggregation{Query: q})
	require.NoError(t, err)
	j := r.newJob(result, 1)
	scan, err := r.store.NewParallelScan(t.Context(), q, j.pacer.run)
	require.NoError(t, err)
	j.pacer.pause()
	require.NoError(t, r.cores.small.awaitTurn(t.Context()))
	var reads errgroup.Group
	reads.Go(func() error {
		defer j.pacer.pause()
		return j.scan(t.Context(), scan, 1)
	})
	synctest.Wait()
	var parsedBefore uint64
	reads.Go(func() error {
		return r.cores.small.run(t.Context(), func() error {
			parsedBefore = scan.Parsed()
			return nil
		})
	})
	synctest.Wait()
	r.cores.small.endTurn()
	require.NoError(t, reads.Wait())
	require.Less(t, parsedBefore, scan.Parsed())
}

func TestNoTurnIsHeldWhileAClientReads(t *testing.T) {
	t.Parallel()
	r := newTestRunner(t)
	requireNoTurn := func() {
		var turns int
		r.cores.update(func() { turns = r.cores.small.turns + r.cores.lists.turns })
		require.Zero(t, turns)
	}
	// On a virtual clock, no small turn expires.
	synctest.Test(t, func(t *testing.T) {
		for _, err := range r.Events(t.Context(), oncelog.Query{Where: []string{"digit=3"}, Order: oncelog.ByIDDescending}) {
			require.NoError(t, err)
			requireNoTurn()
		}
		for _, q := range []oncelog.Query{{}, {Before: 10}, {Topics: []string{"absent"}}} {
			require.NoError(t, r.Run(t.Context(), oncelog.Aggregation{Query: q}, func(oncelog.Totals, iter.Seq[oncelog.Row]) error {
				requireNoTurn()
				return nil
			}))
		}
		requireNoTurn()
	})
}
