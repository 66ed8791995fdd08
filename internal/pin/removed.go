package pin

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// scanKept is [Log.Scan], but leaves out the windows that may have lost events to retention, unless a asks for a period.
// It changes a before it calls use, so that a permalink selects the same rows.
func scanKept(ctx context.Context, l Log, a *oncelog.Aggregation, use UseTotals) error {
	mayBeginLater := a.Window != "" && !a.IsPeriod()
	var warnings []oncelog.Warning
	// Retention can remove more in the meantime. Each round begins later than the one before.
	for {
		err := l.Scan(ctx, *a, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			t.Warnings = slices.Concat(warnings, t.Warnings)
			return use(t, rows)
		})
		loss, isLoss := errors.AsType[*query.LossError](err)
		if !isLoss || !mayBeginLater {
			return err
		}
		since, warning, err := loss.FirstWindow(a)
		if err != nil {
			return err
		}
		warnings = []oncelog.Warning{warning}
		a.Since = since
		if !a.Until.IsZero() && a.Until.Before(since) {
			a.Since = a.Until
		}
		// Otherwise, the new start would make the permalink add empty rows up to the time when it's used.
		if a.Empty && a.Until.IsZero() && a.EmptyUntil.IsZero() {
			a.EmptyUntil = since
		}
	}
}
