package aggregate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RunHistory runs the events of the one selected group of a balance through its rules again, and calls use with the
// lines that q selects. The error is an [oncelog.ErrRefused] if these events don't lead to the group's row, unless q
// accepts a partial history.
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
	var h oncelog.BalanceHistory
	switch {
	case row.account.Events == 0:
	case q.Partial:
		h, err = r.explainWhatRemains(ctx, &row, &page)
	default:
		err = r.replay(ctx, &row, &page)
	}
	if err != nil {
		return err
	}
	if page.arrival != q.Order {
		slices.Reverse(page.lines)
	}
	h.Lines = page.lines
	h.More = page.more
	h.Through = row.through
	return use(h)
}

// accountRow is what a history needs of a group's row. The account has no events if there is no row.
type accountRow struct {
	group query.Group
	// account has all its allowances, but no spans.
	account meter.Account
	// meter and through, the log's last position, are from the same commit.
	meter   meter.State
	through uint64
}

func (r *Runner) readAccount(ctx context.Context, m *meter.Meter, selection *query.Selection) (accountRow, error) {
	var found accountRow
	written, _ := selection.Named()
	state, last, err := r.store.ReadRows(ctx, m, selection, func(_ int64, group query.Group, row meter.Row) error {
		// The condition account=1.0 selects both the text 1.0 and the number 1.
		if found.account.Events == 0 || bytes.Equal(group, written) {
			found = accountRow{group: slices.Clone(group), account: *row.Account}
			// The next row reuses the memory of both.
			found.account.Allowances = slices.Clone(row.Account.Allowances)
			found.account.Spans = nil
		}
		return nil
	})
	found.meter = state
	found.through = last
	return found, err
}

// eventsOf yields the stored events that may belong to a row, in the page's order of arrival.
func (r *Runner) eventsOf(ctx context.Context, row *accountRow, page *historyPage) iter.Seq2[oncelog.Record, error] {
	q := oncelog.Query{
		Allowed: row.meter.AllTopics(), Where: page.query.Where, Order: page.arrival,
		// Events before the first one are from before the balance began, or before the group was forgotten.
		After: row.account.First - 1, Before: row.through + 1,
	}
	return func(yield func(oncelog.Record, error) bool) {
		log := pacedLog{r.store, &pacer{cores: r.cores}}
		for record, err := range log.Events(ctx, q) {
			if unfinished, ok := errors.AsType[*oncelog.UnfinishedError](err); ok {
				err = unfinished.Cause // a history can't continue from the middle
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

func (r *Runner) replay(ctx context.Context, row *accountRow, page *historyPage) error {
	replay, want := row.meter.NewReplay(row.group), &row.account
	for record, err := range r.eventsOf(ctx, row, page) {
		if err != nil {
			return err
		}
		if isCounted := replay.Add(&record); !isCounted {
			continue
		}
		// The first event is missing, so a partial history has to scan backward anyway.
		if page.query.Partial && replay.Account.First != want.First {
			return refuseHistory(row, replay)
		}
		if err := page.add(ctx, record.ID, replay.Line); err != nil {
			return err
		}
		if replay.Account.Events == want.Events {
			break
		}
	}
	// Without an erased grant, another one may count that the balance had skipped. So the number alone isn't proof.
	if replay.Account.Events != want.Events || !replay.Account.Credit.Minus(want.Credit).IsZero() {
		return refuseHistory(row, replay)
	}
	if page.query.Partial && r.mayCountSkippedGrant(row, replay.HasLowered) {
		return refuseHistory(row, replay)
	}
	return nil
}

func refuseHistory(row *accountRow, replay *meter.Replay) error {
	return fmt.Errorf("%w: the history would be wrong, because retention or an erasure has removed events of this "+
		"group (%d of %d were found); its months are still complete: see \"oncelog meter statement %s\"",
		oncelog.ErrRefused, replay.Account.Events, row.account.Events, row.meter.Name)
}

// historyPage collects the lines that a query selects.
type historyPage struct {
	query oncelog.HistoryQuery
	// arrival is the order of the lines, both as they are added and as they are kept.
	arrival oncelog.Order
	lines   []oncelog.HistoryLine
	more    bool
	// bytes is about the memory of the lines.
	bytes int
	share share
}

// restart empties the page for lines that arrive in another order.
func (p *historyPage) restart(arrival oncelog.Order) {
	p.arrival = arrival
	p.lines = nil
	p.more = false
	p.bytes = 0
}

// add adds the line of the event at a position. It only calls describe if it keeps that line.
func (p *historyPage) add(ctx context.Context, id uint64, describe func() oncelog.HistoryLine) error {
	q := &p.query
	if id <= q.After || q.Before != 0 && id >= q.Before {
		return nil
	}
	if q.Limit > 0 && len(p.lines) == q.Limit {
		p.more = true
		if q.Order == p.arrival {
			return nil
		}
		p.bytes -= sizeOfLine(&p.lines[0])
		p.lines = p.lines[1:]
	}
	line := describe()
	p.lines = append(p.lines, line)
	p.bytes += sizeOfLine(&line)
	if len(p.lines) < freeRows {
		return nil
	}
	err := p.share.grow(ctx, p.bytes)
	if tooLarge, ok := errors.AsType[tooLargeError](err); ok {
		return fmt.Errorf("%w: the history needs %s; read a part at a time, with limit and after",
			oncelog.ErrTooManyGroups, tooLarge.need)
	}
	return err
}

func sizeOfLine(line *oncelog.HistoryLine) int {
	const fixed = 384 // the struct, its amounts, and the slice's spare capacity
	return fixed + len(line.Topic) + len(line.EventID)
}
