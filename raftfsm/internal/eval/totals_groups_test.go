package eval_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// manyGroups returns the events of three days. New customers and models keep appearing, and a text has several spellings.
func manyGroups(events int) []oncelog.Record {
	random := rand.New(rand.NewPCG(1, 1))
	spellings := []string{`%d`, `"%d"`, `%d.0`}
	odd := []string{`null`, `"n/a"`, `-0.25`, `7`, `1e3`, `1e30`, `9999999999999999999`, `"0.0000000000000000005"`}
	records := make([]oncelog.Record, events)
	for i := range records {
		customer := fmt.Sprintf(spellings[random.IntN(len(spellings))], random.IntN(1500+i/100))
		usd := fmt.Sprintf("%d.%02d", random.IntN(3), random.IntN(100))
		if random.IntN(20) == 0 {
			usd = odd[random.IntN(len(odd))]
		}
		user := fmt.Sprintf(`"u%d"`, random.IntN(60_000))
		if i%1000 == 0 {
			customer = "null"
			user = odd[random.IntN(len(odd))]
		}
		records[i] = oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{
			Topic: "usage", Timestamp: time.Unix(int64(2*i+random.IntN(20_000)), 0),
			Payload: fmt.Appendf(nil, `{"customer":%s,"model":"m%d","user":%s,"usd":%s,"refund":-%d}`,
				customer, random.IntN(14+i/20_000), user, usd, random.IntN(100)),
		}}
	}
	return records
}

// The expected totals come from one fold without columns, which takes none of the shortcuts.
func TestShortcutsForManyGroupsChangeNoTotal(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	records := manyGroups(100_000)
	sums := []oncelog.Function{oncelog.Sum.Of("usd"), oncelog.Sum.Of("refund"), oncelog.Avg.Of("refund")}
	others := []oncelog.Function{oncelog.Min.Of("usd"), oncelog.P50.Of("usd"), oncelog.Distinct.Of("model"), oncelog.Last.Of("customer")}
	for _, c := range []struct {
		oncelog.Aggregation
		limitMiB int
		shortcut string
	}{
		{oncelog.Aggregation{By: []string{"customer", "model"}, Functions: sums}, 5, "subtotals"},
		{oncelog.Aggregation{By: []string{"model", "customer"}, Window: "day", Functions: sums[:1]}, 16, "grid"},
		{oncelog.Aggregation{By: []string{"customer", "model"}, Window: "day", Functions: sums[:1]}, 4, "no grid"},
		{oncelog.Aggregation{By: []string{"user"}, Functions: sums[:1], Top: 500}, 2, "list"},
		{oncelog.Aggregation{By: []string{"user"}, Functions: others}, 5, "list"},
	} {
		t.Run(c.shortcut, func(t *testing.T) {
			result := must(eval.NewResult(c.Aggregation))
			fold, wasTaken := result.NewFold(), false
			fold.SetLimit(c.limitMiB << 20)
			for part := range slices.Chunk(records, 20_000) {
				addAsColumns(t, result, fold, part[1:], func() {
					wasTaken = wasTaken || fold.Shortcuts()[c.shortcut]
					if fold.Full() {
						result.Merge(fold)
						fold.EndListsAfter(2)
					}
				})
				fold.Add(view(&part[0])) // as if the columns didn't cover it yet
			}
			result.Merge(fold)
			require.True(t, wasTaken)
			requireSameTotals(t, aggregate(t, c.Aggregation, records), finish(result))
		})
	}
}

// requireSameTotals only prints the first row that differs.
func requireSameTotals(t *testing.T, want, got oncelog.Totals) {
	t.Helper()
	require.Equal(t, len(want.Rows), len(got.Rows)) //nolint:testifylint // Len would print them.
	for i, w := range want.Rows {
		if g := got.Rows[i]; !w.Window.Equal(g.Window) || w.Count != g.Count || !slices.Equal(w.By, g.By) || !slices.Equal(w.Values, g.Values) {
			require.Equal(t, w, g)
		}
	}
	want.Rows, got.Rows = nil, nil
	require.Equal(t, want, got)
}

func TestAPreparedFoldSurvivesOtherMerges(t *testing.T) {
	t.Parallel()
	records := manyGroups(60_000)
	a := oncelog.Aggregation{By: []string{"user"}, Functions: []oncelog.Function{oncelog.Sum.Of("refund")}}
	requirePreparedFoldsSurvive(t, a, records)
	a.Top = 1000 // so that the result has a table of short keys
	requirePreparedFoldsSurvive(t, a, records)
}

func requirePreparedFoldsSurvive(t *testing.T, a oncelog.Aggregation, records []oncelog.Record) {
	t.Helper()
	result := must(eval.NewResult(a))
	var merging sync.Mutex
	// In each round, one fold is prepared first and merged last.
	for round := range slices.Chunk(records, len(records)/4) {
		var working sync.WaitGroup
		late := result.NewFold()
		for i := range round[:1000] {
			late.Add(view(&round[i]))
		}
		result.Prepare(late)
		for part := range slices.Chunk(round[1000:], 2000) {
			fold := result.NewFold()
			for i := range part {
				fold.Add(view(&part[i]))
			}
			working.Go(func() {
				result.Prepare(fold)
				merging.Lock()
				defer merging.Unlock()
				result.Merge(fold)
			})
		}
		working.Wait()
		result.Merge(late)
	}
	requireSameTotals(t, aggregate(t, a, records), finish(result))
}

func TestASubtotalDoesNotOverflow(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	result := must(eval.NewResult(oncelog.Aggregation{By: []string{"a", "b"}, Functions: []oncelog.Function{oncelog.Sum.Of("n")}, Top: 1}))
	fold := result.NewFold()
	for i := range 20_000 {
		fold.Add(&eval.Event{Payload: fmt.Appendf(nil, `{"a":%d}`, i)})
	}
	large := slices.Repeat([]oncelog.Record{{Event: oncelog.Event{Topic: "a", Payload: []byte(`{"n":35000000000000}`)}}}, 10_000)
	for range 60 {
		addAsColumns(t, result, fold, large, func() {})
	}
	require.True(t, fold.Shortcuts()["subtotals"])
	result.Merge(fold)
	require.Equal(t, "21000000000000000000", finish(result).Rows[0].Values[0].Text)
}
