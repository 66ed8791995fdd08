package eval_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// withNumbers returns an event for each number, which has it in the field n. The field g takes turns among some groups.
func withNumbers(groups int, numbers ...string) (records []oncelog.Record) {
	for i, n := range numbers {
		payload := fmt.Appendf(nil, `{"g":%d,"n":%s}`, i%groups, n)
		records = append(records, oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{Topic: "a", Payload: payload}})
	}
	return records
}

var sumByGroup = oncelog.Aggregation{By: []string{"g"}, Functions: []oncelog.Function{oncelog.Sum.Of("n")}}

// Each range follows each other one, in the same fold and in the next.
func TestASumOnlyWidensOnDemand(t *testing.T) {
	t.Parallel()
	type part struct {
		records []oncelog.Record
		// unit is "" if the part needs tallies.
		unit   string
		isScan bool
	}
	parts := []part{
		{records: withNumbers(2, "1.25", "-3", "0.5"), unit: "0.01"},
		{records: withNumbers(5, "7", "null", `"n/a"`, `"-0.07"`, "-0"), unit: "0.01"},
		{records: withNumbers(3, "1", "2", "3"), unit: "1"},
		{records: withNumbers(4, "0.25", "1e3", "1e30", "1")},
		{records: withNumbers(1, "1000000000000", "0.01")},
		{records: withNumbers(3, "0.25", "0.75", "4"), isScan: true},
	}
	for _, first := range parts {
		for _, second := range parts {
			for _, mergesBetween := range []bool{false, true} {
				result := must(eval.NewResult(sumByGroup))
				fold := result.NewFold()
				for _, p := range []part{first, second, first} {
					if p.isScan {
						addAll(fold, p.records)
					} else {
						addAsColumns(t, result, fold, p.records, func() {})
					}
					if mergesBetween {
						result.Merge(fold)
						require.Len(t, result.FormsOfSum(), 1, "a result never has both")
					}
				}
				result.Merge(fold)
				want := "tallies"
				if first.unit != "" && first.unit == second.unit {
					want = "multiples"
				}
				require.Equal(t, []string{want}, result.FormsOfSum())
				require.Equal(t, aggregate(t, sumByGroup, slices.Concat(first.records, second.records, first.records)), finish(result))
			}
		}
	}
}

func addAll(fold *eval.Fold, records []oncelog.Record) {
	for i := range records {
		fold.Add(view(&records[i]))
	}
}

// 262,145 of the greatest plain number are the first that overflow 64 bits.
func TestASumWidensBeforeItOverflows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, sign := range []string{"", "-"} {
		records := withNumbers(1, slices.Repeat([]string{sign + "35184372088831"}, 52_429)...)
		for _, mergesBetween := range []bool{false, true} {
			result := must(eval.NewResult(sumByGroup))
			fold := result.NewFold()
			for range 5 {
				addAsColumns(t, result, fold, records, func() {})
				if mergesBetween {
					result.Merge(fold)
				}
			}
			result.Merge(fold)
			require.Equal(t, sign+"9223407221226602495", finish(result).Rows[0].Values[0].Text)
		}
	}
}

// In a container, a total may only grow while there is room for what it will allocate later.
func TestFinishBytesIncludeTheTalliesThatASumMayNeed(t *testing.T) {
	t.Parallel()
	const rows = 1024
	records := withNumbers(rows, slices.Repeat([]string{"1"}, rows)...)
	narrow, wide := must(eval.NewResult(sumByGroup)), must(eval.NewResult(sumByGroup))
	fold := narrow.NewFold()
	addAsColumns(t, narrow, fold, records, func() {})
	narrow.Merge(fold)
	fold = wide.NewFold()
	addAll(fold, records)
	wide.Merge(fold)
	require.Equal(t, wide.SizeWith(wide.NewFold()), narrow.SizeWith(narrow.NewFold()))
	require.Equal(t, wide.FinishBytes(wide.NewFold())+(32-8)*rows, narrow.FinishBytes(narrow.NewFold()))
}
