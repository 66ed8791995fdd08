package eval_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/column"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// addAsColumns adds consecutive events to a fold as one range, and calls afterBatch after each batch.
func addAsColumns(t *testing.T, result *eval.Result, fold *eval.Fold, records []oncelog.Record, afterBatch func()) {
	t.Helper()
	addInBatches(t, result, fold, records, 1000, afterBatch)
}

func addInBatches(t *testing.T, result *eval.Result, fold *eval.Fold, records []oncelog.Record, events int, afterBatch func()) {
	t.Helper()
	fields, _ := result.Fields()
	fields = append([]eval.Field{{Origin: eval.InTopic}}, fields...)
	builder, values := column.NewBuilder(len(fields), len(records)), eval.NewReader(fields...)
	for offset := range records {
		e := view(&records[offset])
		builder.Add(offset, e.Timestamp)
		values.Load(e)
		for field := range fields {
			if v := values.Value(field); !v.Missing() {
				builder.Set(offset, field, v.ColumnValue())
			}
		}
	}
	encoded := builder.Encode()
	parts, directory := encoded.Complete(nil, 0)
	file := bytes.NewReader(slices.Concat(parts...))
	batch := eval.Batch{First: records[0].ID, Times: new(column.Reader)}
	batch.Times.OpenTimes(file, directory)
	for field := 1; field < len(fields); field++ {
		reader := new(column.Reader)
		reader.OpenField(file, directory, field)
		batch.Fields = append(batch.Fields, reader)
	}
	fold.BeginRange()
	for offsets := range slices.Chunk(column.AppendOffsets(nil, 0, uint32(len(records))), events) {
		batch.Offsets = offsets
		require.NoError(t, fold.AddBatch(&batch))
		afterBatch()
	}
}

func TestPercentilesOfOddNumbersMatchTheModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	values := []string{`null`, `true`, `"n/a"`, `"007"`, `[1]`}
	for seed := range 150 {
		number := numberTexts.Example(seed)
		values = append(values, number, `"`+number+`"`)
	}
	records := make([]oncelog.Record, 900)
	for i := range records {
		// The groups have very different sizes.
		payload := fmt.Appendf(nil, `{"g":%d,"n":%s}`, 3000/(1+random.IntN(1000)), values[random.IntN(len(values))])
		records[i] = oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{Topic: "a", Payload: payload}}
	}
	percentiles := []oncelog.Function{oncelog.P99.Of("n"), oncelog.P50.Of("n"), oncelog.P90.Of("n"), oncelog.P95.Of("n")}
	for _, others := range [][]oncelog.Function{nil, {oncelog.Sum.Of("n"), oncelog.P50.Of("g")}, {oncelog.Distinct.Of("n")}} {
		a := oncelog.Aggregation{By: []string{"g"}, Functions: slices.Concat(others, percentiles)}
		want := plainTotals(a, records)
		require.Equal(t, want, aggregate(t, a, records))

		result := must(eval.NewResult(a))
		fold := result.NewFold()
		for part := range slices.Chunk(records, 300) {
			addAsColumns(t, result, fold, part, func() { result.Merge(fold) })
		}
		require.Equal(t, want, finish(result))
	}
}
