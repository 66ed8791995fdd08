package aggregate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RunStatement is like RunMeter for the result of [store.Store.ReadMonth].
func (r *Runner) RunStatement(
	ctx context.Context, m *meter.Meter, selection *query.Selection, month meter.Month, now time.Time,
	use func(meter.Progress, iter.Seq[oncelog.StatementRow]) error,
) error {
	share := share{memory: r.memory}
	defer share.shrink(0)
	var sheet sheet
	working := time.Now()
	progress, err := r.store.ReadMonth(ctx, m, selection, month, now, func(group query.Group, f *meter.Figures) error {
		sheet.add(group, f)
		if len(sheet.rows)%freeRows != 0 {
			return nil
		}
		if err := share.grow(ctx, sheet.size()); err != nil {
			return err
		}
		r.memory.limitGarbage()
		err := r.cores.large.restAfter(ctx, working)
		working = time.Now()
		return err
	})
	if tooLarge, ok := errors.AsType[tooLargeError](err); ok {
		return fmt.Errorf("%w: the statement needs %s; select some of the groups with where",
			oncelog.ErrTooManyGroups, tooLarge.need)
	}
	if err != nil {
		return err
	}
	slices.SortFunc(sheet.rows, sheet.compare)
	return use(progress, limitingGarbage(r.memory, sheet.all))
}

// sheet keeps the rows of a statement in their encoded form, because the store doesn't have them in the order of
// their texts. It has hardly any pointers for the garbage collector to follow.
type sheet struct {
	// pages contains each row's group, followed by its figures.
	pages [][]byte
	rows  []sheetRow
}

type sheetRow struct {
	// lead is the [query.Group.Lead].
	lead       uint64
	page       uint32
	start, end uint16
}

const (
	sheetRowBytes = 16
	pageBytes     = 32 << 10
	// maxRowBytes is more than the longest group and the longest figures take together.
	maxRowBytes = 2 << 10
)

func (s *sheet) add(group query.Group, f *meter.Figures) {
	if len(s.pages) == 0 || len(s.pages[len(s.pages)-1]) > pageBytes-maxRowBytes {
		s.pages = append(s.pages, make([]byte, 0, pageBytes))
	}
	last := len(s.pages) - 1
	start := len(s.pages[last])
	s.rows = append(s.rows, sheetRow{group.Lead(), uint32(last), uint16(start), uint16(start + len(group))})
	s.pages[last] = f.AppendValue(append(s.pages[last], group...))
}

func (s *sheet) size() int { return len(s.pages)*pageBytes + cap(s.rows)*sheetRowBytes }

func (s *sheet) group(row sheetRow) query.Group { return s.pages[row.page][row.start:row.end] }

func (s *sheet) compare(a, b sheetRow) int {
	if a.lead != b.lead {
		return cmp.Compare(a.lead, b.lead)
	}
	return s.group(a).Compare(s.group(b))
}

func (s *sheet) all(yield func(oncelog.StatementRow) bool) {
	var by []oncelog.Value
	for _, row := range s.rows {
		f, _ := meter.ParseFigures(0, s.pages[row.page][row.end:]) // add has encoded them
		by = s.group(row).AppendValues(by[:0])
		if !yield(describeFigures(by, &f)) {
			return
		}
	}
}

func describeFigures(by []oncelog.Value, f *meter.Figures) oncelog.StatementRow {
	paid := f.Paid()
	return oncelog.StatementRow{
		By: by, Used: f.Used.String(), Refunded: f.Refunded.String(), UnmatchedRefunds: f.Unmatched.String(),
		OpeningCredit: f.Opening.Credit.String(), OpeningAllowances: f.Opening.Allowances.String(),
		CreditGranted: f.Granted.Credit.String(), AllowancesGranted: f.Granted.Allowances.String(),
		PaidByCredit: paid.Credit.String(), PaidByAllowances: paid.Allowances.String(),
		ClosingCredit: f.Closing.Credit.String(), ClosingAllowances: f.Closing.Allowances.String(),
		Expired: f.Expired().String(),
	}
}
