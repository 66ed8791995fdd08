package main

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// reportLongSteps returns a function that prints the progress once per progressInterval. For a small log, it
// prints nothing.
func reportLongSteps(c *console.Console) func(step string, done, total uint64) {
	reported := time.Now()
	return func(step string, done, total uint64) {
		if time.Since(reported) < progressInterval {
			return
		}
		reported = time.Now()
		c.Say("%s: %d%%", step, 100*done/max(total, 1))
	}
}

// showVerifying returns a context with which the verification of a backup prints its progress.
func showVerifying(ctx context.Context, c *console.Console) context.Context {
	return store.OnProgress(ctx, reportLongSteps(c))
}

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
