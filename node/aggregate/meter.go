package aggregate

import (
	"context"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RunMeter is like Run for the selected rows of a meter, and also sets the totals' Through. Most reads
// have a few rows, so they neither wait for a core nor reserve memory in advance: an allowance page stays
// fast while scans use both.
func (r *Runner) RunMeter(
	ctx context.Context, m *meter.Meter, selection *query.Selection, top int,
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	result, err := selection.NewResult(top)
	if err != nil {
		return err
	}
	j := job{cores: r.cores, result: result, share: share{memory: r.memory}, foldBytes: query.FoldBytes}
	defer j.share.shrink(0)
	fold, rows := result.NewFold(), 0
	state, last, err := r.store.ReadRows(ctx, m, selection, func(window int64, group query.Group, row meter.Row) error {
		fold.AddRow(window, group, row.Count, row.Total)
		if rows++; rows == freeRows || fold.Full() {
			return j.merge(ctx, fold)
		}
		return nil
	})
	if err == nil && rows >= freeRows {
		err = j.merge(ctx, fold)
	}
	if err != nil {
		return err
	}
	result.Merge(fold)
	totals, status := result.Finish(), state.Status()
	if err := result.CheckRows(); err != nil {
		return err
	}
	totals.Through, totals.Skipped, totals.Removed, totals.Erased = last, status.Skipped, status.Removed, status.Erased
	return use(totals, r.memory.limitingGarbage(result.Rows()))
}

// freeRows is how many rows a read of a meter can have before it takes its share of the memory: a
// customer's days of one year.
const freeRows = 400
