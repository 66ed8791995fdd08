package aggregate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A core checks whether the node is busy once after each step, so that counts the steps.
func TestQueriesThatReadMuchTakeTurns(t *testing.T) {
	t.Parallel()
	r, steps := newTestRunner(t), 0
	r.cores = newCores(1, func() uint64 {
		steps++
		return 0
	})
	events := func(ctx context.Context, q oncelog.Query) (n int, err error) {
		steps = 0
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
		{"frequent matches", oncelog.Query{Where: []string{"digit<5"}}, testEvents / 2, false},
		{"a reader that is up to date", oncelog.Query{After: testEvents - 1000, Where: []string{"n=7"}}, 0, false},
		{"a rare match", oncelog.Query{Where: []string{"n=7"}}, 1, true},
		{"a query that can't report its progress", oncelog.Query{Source: "other"}, 0, false},
		{"a rare match by time", oncelog.Query{Where: []string{"n=7"}, Order: oncelog.ByTimeDescending}, 1, true},
	} {
		found, err := events(t.Context(), c.query)
		require.NoError(t, err, c.name)
		require.Equal(t, c.found, found, c.name)
		require.Equal(t, c.isPaced, steps > 0, c.name)
	}

	t.Run("the search for warnings", func(t *testing.T) {
		// The search ends after a second. On a virtual clock, even a busy machine is fast enough.
		synctest.Test(t, func(t *testing.T) {
			steps = 0
			require.Len(t, r.Review(t.Context(), oncelog.Aggregation{By: []string{"absent"}}, nil), 1)
			require.Positive(t, steps)
			steps = 0
			require.Len(t, r.Review(t.Context(), oncelog.Aggregation{Query: oncelog.Query{Source: "other"}}, nil), 1)
			require.Positive(t, steps)
		})
	})
	t.Run("a search for warnings that gets no turn claims nothing", func(t *testing.T) {
		r.cores.turns <- struct{}{}
		defer func() { <-r.cores.turns }()
		require.Empty(t, r.Review(t.Context(), oncelog.Aggregation{Query: oncelog.Query{Where: []string{"absent=1"}}}, nil))
	})
	t.Run("a search that gets no turn in time still advances", func(t *testing.T) {
		r.cores.turns <- struct{}{}
		defer func() { <-r.cores.turns }()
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
			steps = 0
			require.NoError(t, r.RunMeter(t.Context(), m, &selection, 0, ignore))
			require.GreaterOrEqual(t, steps, least, where)
			require.Equal(t, least > 0, steps > 0, where)
		}
	})
}
