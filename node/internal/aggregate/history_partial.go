package aggregate

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
)

// explainWhatRemains fills a page with the complete history if that is certain to be right, and else with a partial
// one. It returns the history's fields that describe what is missing.
func (r *Runner) explainWhatRemains(ctx context.Context, row *accountRow, page *historyPage) (oncelog.BalanceHistory, error) {
	err := r.replay(ctx, row, page)
	_, isTrimmed := errors.AsType[*oncelog.TrimmedError](err)
	if !isTrimmed && !errors.Is(err, oncelog.ErrRefused) {
		return oncelog.BalanceHistory{}, err
	}
	gap := r.lastMissing(row)
	if gap < row.account.First {
		return oncelog.BalanceHistory{}, err // no event is missing, so counting back would be just as wrong
	}
	page.restart(oncelog.ByIDDescending)
	return r.rewind(ctx, row, page, gap)
}

// lastMissing returns the last position at which an event of a row's balance may be missing, or 0.
func (r *Runner) lastMissing(row *accountRow) (gap uint64) {
	for i, revision := range row.meter.Revisions() {
		last := r.store.LastMissing(append(revision.Topics, row.meter.Grants), row.through)
		// The balance never had the events of a topic from before that topic was added.
		if i == 0 || last > revision.After {
			gap = max(gap, last)
		}
	}
	return gap
}

// rewind counts back from the group's row. No event is missing after the position gap.
func (r *Runner) rewind(ctx context.Context, row *accountRow, page *historyPage, gap uint64) (oncelog.BalanceHistory, error) {
	rewind := row.meter.NewRewind(row.group, &row.account, gap)
	for record, err := range r.eventsOf(ctx, row, page) {
		if err != nil {
			return oncelog.BalanceHistory{}, err
		}
		line, isCounted := rewind.Undo(&record)
		if !isCounted {
			continue
		}
		if err := page.add(ctx, line.ID, func() oncelog.HistoryLine { return line }); err != nil {
			return oncelog.BalanceHistory{}, err
		}
	}
	// The scan silently leaves out what is removed or erased while it runs.
	latest := r.lastMissing(row)
	if latest > gap {
		dropFiguresThrough(page.lines, latest)
		return oncelog.BalanceHistory{Partial: true, MissingThrough: latest}, nil
	}
	return oncelog.BalanceHistory{Partial: true, MissingThrough: gap, BroughtForward: rewind.BroughtForward()}, nil
}

// dropFiguresThrough removes the figures that depend on later events from the lines up to a position.
func dropFiguresThrough(lines []oncelog.HistoryLine, position uint64) {
	for i := range lines {
		line := &lines[i]
		if line.ID > position {
			continue
		}
		line.Credit = ""
		line.Balance = ""
		if line.Kind != oncelog.GrantLine {
			line.PaidByCredit = ""
			line.PaidByAllowances = ""
		}
	}
}

// mayCountSkippedGrant reports whether a replay may have counted a grant that the balance had skipped, in place of
// a missing grant. The number of events and the credit would still match the row.
func (r *Runner) mayCountSkippedGrant(row *accountRow, hasLowered bool) bool {
	canSkip := hasLowered || row.account.Kept == oncelog.MaxAllowances
	if !canSkip || row.meter.SkippedGrants.Count == 0 {
		return false
	}
	// Whether a grant is skipped only depends on earlier grants.
	return r.store.LastMissing(oncelog.TopicPatterns{row.meter.Grants}, row.through) >= row.account.First
}
