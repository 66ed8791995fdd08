package aggregate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RunHistory runs the events of the one selected group of a balance through its rules again, and calls use with the
// lines that q selects. The error is an [oncelog.ErrRefused] if these events don't lead to the group's row.
func (r *Runner) RunHistory(
	ctx context.Context, m *meter.Meter, selection *query.Selection, q oncelog.HistoryQuery,
	use func(oncelog.BalanceHistory) error,
) error {
	row, err := r.readAccount(ctx, m, selection)
	if err != nil {
		return err
	}
	page := historyPage{query: q, share: share{memory: r.memory}}
	defer page.share.shrink(0)
	if row.events > 0 {
		if err := r.replay(ctx, m, &row, &page); err != nil {
			return err
		}
	}
	if q.Order == oncelog.ByIDDescending {
		slices.Reverse(page.lines)
	}
	return use(oncelog.BalanceHistory{Lines: page.lines, More: page.more, Through: row.through})
}

// accountRow is what a history needs of a group's row. events is 0 if there is no row.
type accountRow struct {
	group         query.Group
	first, events uint64
	credit        query.Amount
	// through is the log's last position in the same commit.
	through uint64
}

func (r *Runner) readAccount(ctx context.Context, m *meter.Meter, selection *query.Selection) (accountRow, error) {
	var found accountRow
	written, _ := selection.Named()
	_, last, err := r.store.ReadRows(ctx, m, selection, func(_ int64, group query.Group, row meter.Row) error {
		// The condition account=1.0 selects both the text 1.0 and the number 1.
		if found.events == 0 || bytes.Equal(group, written) {
			a := row.Account
			found = accountRow{group: slices.Clone(group), first: a.First, events: a.Events, credit: a.Credit}
		}
		return nil
	})
	found.through = last
	return found, err
}

func (r *Runner) replay(ctx context.Context, m *meter.Meter, row *accountRow, page *historyPage) error {
	replay := m.NewReplay(row.group)
	// Events before the first one are from before the balance began, or before the group was forgotten.
	events := oncelog.Query{Allowed: m.AllTopics(), Where: page.query.Where, After: row.first - 1, Before: row.through + 1}
	for record, err := range r.store.PacedEvents(ctx, events, r.cores.run) {
		if unfinished, ok := errors.AsType[*oncelog.UnfinishedError](err); ok {
			return unfinished.Cause // a history can't continue from the middle
		}
		if err != nil {
			return err
		}
		if isCounted := replay.Add(&record); !isCounted {
			continue
		}
		if err := page.add(ctx, record.ID, replay); err != nil {
			return err
		}
		if replay.Account.Events == row.events {
			break
		}
	}
	// Without an erased grant, another one may count that the balance had skipped. So the number alone isn't proof.
	if replay.Account.Events != row.events || !replay.Account.Credit.Minus(row.credit).IsZero() {
		return fmt.Errorf("%w: the history would be wrong, because retention or an erasure has removed events of this "+
			"group (%d of %d were found); its months are still complete: see \"oncelog meter statement %s\"",
			oncelog.ErrRefused, replay.Account.Events, row.events, m.Name)
	}
	return nil
}

// historyPage collects the lines that a query selects, in log order.
type historyPage struct {
	query oncelog.HistoryQuery
	lines []oncelog.HistoryLine
	more  bool
	// bytes is about the memory of the lines.
	bytes int
	share share
}

// add adds the line of the event that a replay has just counted.
func (p *historyPage) add(ctx context.Context, id uint64, replay *meter.Replay) error {
	q := &p.query
	if id <= q.After || q.Before != 0 && id >= q.Before {
		return nil
	}
	if q.Limit > 0 && len(p.lines) == q.Limit {
		p.more = true
		if q.Order == oncelog.ByID {
			return nil
		}
		p.bytes -= sizeOfLine(&p.lines[0])
		p.lines = p.lines[1:]
	}
	line := replay.Line()
	p.lines = append(p.lines, line)
	p.bytes += sizeOfLine(&line)
	if len(p.lines) < freeRows {
		return nil
	}
	err := p.share.grow(ctx, p.bytes)
	if errors.Is(err, oncelog.ErrTooManyGroups) {
		return fmt.Errorf("%w: the history needs more than %d MiB; read a part at a time, with limit and after",
			oncelog.ErrTooManyGroups, p.share.memory.limit>>20)
	}
	return err
}

func sizeOfLine(line *oncelog.HistoryLine) int {
	const fixed = 384 // the struct, its amounts, and the slice's spare capacity
	return fixed + len(line.Topic) + len(line.EventID)
}
