package eval_test

import (
	"math"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/column"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

var percentilesByGroup = oncelog.Aggregation{By: []string{"g"}, Functions: []oncelog.Function{
	oncelog.P50.Of("n"), oncelog.P90.Of("n"), oncelog.P99.Of("n"),
}}

func TestACounterChangesNoPercentile(t *testing.T) {
	t.Parallel()
	// Each of these groups only has one of the numbers, so its percentiles show where it was counted.
	inOwnGroups := func(numbers ...string) []oncelog.Record {
		return withNumbers(len(numbers), slices.Repeat(numbers, 10_000/len(numbers))...)
	}
	var rising []string
	for i := range 3000 {
		rising = append(rising, strconv.Itoa(i*i/50_000))
	}
	const span = eval.CounterCells / 8
	for name, ranges := range map[string][][]oncelog.Record{
		"the borders":  {inOwnGroups("0", "-1", strconv.Itoa(span-1), strconv.Itoa(span), "-0", "null", "1e3", `"n/a"`)},
		"another unit": {inOwnGroups("1", "2"), inOwnGroups("0.1", "0.2"), inOwnGroups("0.3", "0.3"), inOwnGroups("3", "1")},
		"more rows":    {withNumbers(2, rising...), withNumbers(3, rising...), withNumbers(50, rising...)},
		"a few events": {withNumbers(2, rising...), withNumbers(2, "9000", "1", "1")},
	} {
		result := must(eval.NewResult(percentilesByGroup))
		fold := result.NewFold()
		for _, records := range ranges {
			addInBatches(t, result, fold, records, column.BatchEvents, func() {})
			require.NotEmpty(t, fold.Counter(), name)
		}
		size := result.SizeWith(fold)
		result.Merge(fold)
		require.Equal(t, size, result.SizeWith(fold), "%s: emptying a counter needs no memory", name)
		require.Equal(t, aggregate(t, percentilesByGroup, slices.Concat(ranges...)), finish(result), name)
	}
}

func TestAFullCellLeavesItsEventsToTheHistogram(t *testing.T) {
	t.Parallel()
	result := must(eval.NewResult(percentilesByGroup))
	fold := result.NewFold()
	addAsColumns(t, result, fold, withNumbers(1, "1", "2"), func() {})
	fold.Counter()[1] = math.MaxUint32 - 1
	fold.Counter()[2] = math.MaxUint32 - 1
	// The median is only 2 if the last event counts.
	addAsColumns(t, result, fold, withNumbers(1, "1", "2", "2"), func() {})
	result.Merge(fold)
	require.Equal(t, "2", finish(result).Rows[0].Values[0].Text)
}
