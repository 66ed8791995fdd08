package aggregate

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// RunMeter is like Run for the selected rows of a meter, and also sets Through and Warnings. Most reads
// have a few rows, so they neither wait for a core nor reserve memory in advance: a usage page stays
// fast while scans use both. A read of thousands of rows rests like a scan.
func (r *Runner) RunMeter(
	ctx context.Context, m *meter.Meter, selection *query.Selection, top int,
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	result, err := selection.NewResult(top)
	if err != nil {
		return err
	}
	j := r.newJob(result, 1)
	defer j.share.shrink(0)
	fold, rows := result.NewFold(), 0
	working := time.Now()
	merge := func() error {
		defer j.pacer.pause()
		return j.merge(ctx, fold)
	}
	added := func() (err error) {
		rows++
		switch {
		case rows == freeRows || fold.Full():
			err = merge()
		case rows%stepRows == 0:
			j.pacer.becomeLarge()
			err = r.cores.large.restAfter(ctx, working)
		default:
			return nil
		}
		working = time.Now()
		return err
	}
	var pinned []oncelog.Warning
	addRow := func(window int64, group query.Group, row meter.Row) error {
		if pinned == nil { // one example is enough
			pinned = pinnedWarnings(m, selection, &row)
		}
		fold.AddRowWithCells(window, group, row.Count, row.Total, row.Also)
		if b := row.Balance; b != nil {
			fold.AddBalance(group, b.Room(query.Amount{}, selection.At), b.Credit)
		}
		if selection.ListsAllowances() {
			result.SetAllowances(group, describeAllowances(&row, selection))
		}
		return added()
	}
	var addHeld store.HeldVisitor
	if selection.Held {
		addHeld = func(window int64, group query.Group, held query.Amount) error {
			fold.AddHeld(window, group, held)
			return added()
		}
	}
	reserved := 0
	reserve := func(bytes int) error {
		reserved += bytes
		if reserved <= freeHeldBytes {
			return nil
		}
		j.foldBytes = query.FoldBytes + reserved // so that each merge keeps it in the share
		return j.share.grow(ctx, j.foldBytes)
	}
	state, last, err := r.store.ReadRowsWithin(ctx, m, selection, addRow, addHeld, reserve)
	if err != nil {
		return err
	}
	if rows >= freeRows {
		if err := merge(); err != nil {
			return err
		}
	}
	result.Merge(fold)
	totals, status := result.Finish(), state.Status()
	j.share.promise(0)
	if err := result.CheckRows(); err != nil {
		return err
	}
	totals.Through = last
	totals.Warnings = append(uncountedWarnings(totals.Skipped), pinned...)
	totals.Skipped = shownSkipped(&status, selection)
	totals.Removed = status.Removed
	totals.Erased = status.Erased
	return use(totals, limitingGarbage(r.memory, result.Rows()))
}

// shownSkipped returns the meter's skipped events, except for the fields whose functions a read leaves out.
func shownSkipped(m *oncelog.MeterStatus, selection *query.Selection) []oncelog.Skipped {
	if selection.Also {
		return m.Skipped
	}
	return slices.DeleteFunc(m.Skipped, func(s oncelog.Skipped) bool {
		isFunction := func(f oncelog.Function) bool { return f.Field == s.Field }
		return s.Field != m.Sum && s.Field != oncelog.SkippedLate && slices.ContainsFunc(m.Also.List(), isFunction)
	})
}

// uncountedWarnings describes the selected events that lack a field whose texts are counted. They can't be among a
// meter's skipped events, which have a position and belong to the whole meter.
func uncountedWarnings(uncounted []oncelog.Skipped) (warnings []oncelog.Warning) {
	for _, s := range uncounted {
		warnings = append(warnings, oncelog.Warning{
			Code: oncelog.WarnSkipped, Parameter: "distinct", Value: s.Field,
			Detail: fmt.Sprintf("the field is missing or null in %d of the selected events, which doesn't count as a value", s.Count),
		})
	}
	return warnings
}

// pinnedWarnings returns a warning if a row shows a last value that no current event can replace. A day allows for
// local times that were sent as UTC.
func pinnedWarnings(m *meter.Meter, selection *query.Selection, row *meter.Row) []oncelog.Warning {
	if !selection.Also || selection.Now.IsZero() || row.Also == nil {
		return nil
	}
	index, id, timestamp := row.Also.LastAfter(selection.Now.Add(24 * time.Hour))
	if id == 0 {
		return nil
	}
	return []oncelog.Warning{{
		Code: oncelog.WarnDoubtful, Parameter: "last", Value: m.Also.List()[index].Field,
		Detail: fmt.Sprintf("the event at position %d is dated %s, so no earlier event replaces its value; "+
			"if that date is wrong, erase the event and replace the meter", id, timestamp.Format(time.DateOnly)),
	}}
}

func describeAllowances(row *meter.Row, selection *query.Selection) (all []oncelog.Allowance) {
	for _, a := range row.Balance.Allowances {
		described := oncelog.Allowance{
			Starts: a.Starts, Expires: a.Expires, Valid: a.Contains(selection.At),
			Granted: a.Granted.String(), Used: a.Used.String(), Left: a.Left().String(), Overage: a.Overage.String(),
		}
		mayBeIncomplete := row.HasDroppedSpans && a.Starts.Before(row.Account.DroppedBefore())
		if selection.Usage && !mayBeIncomplete {
			described.Usage = new(row.Account.UsageIn(a.Period))
		}
		all = append(all, described)
	}
	return all
}

// freeRows is how many rows a read of a meter can have before it takes its share of the memory: a
// customer's days of one year.
const freeRows = 400

// freeHeldBytes is how much memory such a read can use for held sums before it takes its share.
const freeHeldBytes = 64 << 10

// stepRows is how many rows a read of a meter takes between two rests, which is a few milliseconds of work.
const stepRows = 1 << 12
