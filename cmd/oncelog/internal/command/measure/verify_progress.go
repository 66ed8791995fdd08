package measure

import (
	"cmp"
	"context"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/loadgen"
)

// reportingReader reports how far the comparison of running nodes has come.
type reportingReader struct {
	loadgen.Reader
	report func(step string, done, total uint64)
}

// Events implements [loadgen.Reader], for a query that has Before.
func (r reportingReader) Events(
	ctx context.Context, q oncelog.Query, c oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		var first uint64 // retention may have removed most positions
		for record, err := range r.Reader.Events(ctx, q, c) {
			if err == nil {
				first = cmp.Or(first, record.ID)
				r.report("comparing the events", record.ID-first, q.Before-first)
			}
			if !yield(record, err) {
				return
			}
		}
	}
}
