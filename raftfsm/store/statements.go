package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// monthBytes is the length of the month at the end of a [monthKey].
const monthBytes = 4

// monthKey returns the key of a closed month, given the key of its group's row. The month's bits are inverted, so
// that seeking it finds the last month with a change up to then.
func monthKey(row []byte, month meter.Month) []byte {
	return binary.BigEndian.AppendUint32(keyNextTo(row, kindMonth), ^uint32(month))
}

// writeMonths is [openBalance.writeAllowances] for the months that the transaction has closed.
func (b *openBalance) writeMonths(batch *pebble.Batch, row []byte) (added uint64, err error) {
	for i := range b.closed {
		key, value := monthKey(row, b.closed[i].Month), b.closed[i].AppendValue(nil)
		added += hashEntry(key, value)
		if err := batch.Set(key, value, nil); err != nil {
			return 0, err
		}
	}
	return added, nil
}

// unmatchedInClosedMonths adds up the unmatched refunds of a row's closed months.
func (r *archiveReader) unmatchedInClosedMonths(row []byte) (sum eval.Amount, err error) {
	keys := prefixRange(kindMonth, row[1:])
	if err := r.bound(keys.Start, keys.End); err != nil {
		return sum, err
	}
	for ok := r.it.First(); ok; ok = r.it.NextPrefix() {
		value, err := r.it.ValueAndErr()
		if err != nil {
			return sum, view.ReadError(err)
		}
		figures, err := meter.ParseFigures(0, value)
		if err != nil {
			return sum, err
		}
		sum = sum.Plus(figures.Unmatched)
	}
	return sum, view.ReadError(r.it.Error())
}

// ReadMonth calls visit with a month's figures for each selected group of a balance with statements, in no
// particular order. The arguments are only valid during the call. now must be at least the last event's
// processed_at. The progress is from the same commit as the figures, and errors are like those of [Store.ReadRows].
func (s *Store) ReadMonth(
	ctx context.Context, m *meter.Meter, selection *eval.Selection, month meter.Month, now time.Time,
	visit func(eval.Group, *meter.Figures) error,
) (meter.Progress, error) {
	gen, err := s.retain()
	if err != nil {
		return meter.Progress{}, err
	}
	defer s.drop(gen)

	return view.Iterate(gen.db, layout.KeysOf(kindMeta), func(it *pebble.Iterator) (meter.Progress, error) {
		applied, err := readAppliedState(it)
		if err != nil {
			return meter.Progress{}, err
		}
		counts, found, err := readCounts(it, m.Number)
		if err != nil {
			return meter.Progress{}, err
		}
		if !found {
			return meter.Progress{}, fmt.Errorf("the meter %s: %w", m.Name, oncelog.ErrNotFound)
		}
		if err := checkUnchanged(it, &applied, m); err != nil {
			return meter.Progress{}, err
		}
		r := monthReader{rows: it, selection: selection, month: month, visit: visit}
		r.elapsed = meter.Period{Starts: (month - 1).End(m.Location), Expires: month.End(m.Location)}
		// An event may have ended the month since the caller looked at the time.
		if now.Before(r.elapsed.Expires) && counts.Progress.Month <= month {
			r.elapsed.Expires = now
		}
		r.closed, err = it.Clone(pebble.CloneOptions{IterOptions: layout.KeysOf(kindMonth)})
		if err != nil {
			return meter.Progress{}, err
		}
		defer func() { _ = r.closed.Close() }() // figuresOf has reported its errors
		for _, keys := range selectedRanges(m.Number, selection) {
			if err := r.readRange(ctx, keys); err != nil {
				return meter.Progress{}, err
			}
		}
		return counts.Progress, nil
	})
}

// monthReader is a [Store.ReadMonth] in progress.
type monthReader struct {
	// rows and closed see the same commit.
	rows, closed *pebble.Iterator
	selection    *eval.Selection
	month        meter.Month
	elapsed      meter.Period
	visit        func(eval.Group, *meter.Figures) error
}

func (r *monthReader) readRange(ctx context.Context, keys pebble.KeyRange) error {
	balance, pattern := openBalance{isAccount: true}, meter.PatternOf(r.selection.Texts)
	var figures meter.Figures
	r.rows.SetBounds(keys.Start, keys.End)
	for r.rows.First(); skipToMatch(ctx, r.rows, pattern); r.rows.NextPrefix() {
		value, err := r.rows.ValueAndErr()
		if err != nil {
			return err
		}
		_, group, err := parseRow(value, &balance, nil)
		if err != nil {
			return err
		}
		existed, err := r.figuresOf(&balance.Account, &figures)
		if err != nil {
			return err
		}
		if !existed || !r.selection.Has(0, group) {
			continue
		}
		if err := r.visit(group, &figures); err != nil {
			return err
		}
	}
	if err := r.rows.Error(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// figuresOf sets f for the account in the current row, unless its first event came after the month.
func (r *monthReader) figuresOf(a *meter.Account, f *meter.Figures) (existed bool, err error) {
	if r.month >= a.Current.Month {
		*f = a.FiguresOf(r.month, r.elapsed)
		return true, nil
	}
	key := monthKey(r.rows.Key(), r.month)
	if !r.closed.SeekGE(key) {
		return false, r.closed.Error()
	}
	month, isOwn := bytes.CutPrefix(r.closed.Key(), key[:len(key)-monthBytes])
	if !isOwn {
		return false, nil
	}
	if len(month) != monthBytes {
		return false, fmt.Errorf("%w: key %x of a month", oncelog.ErrCorrupt, r.closed.Key())
	}
	value, err := r.closed.ValueAndErr()
	if err != nil {
		return false, err
	}
	last, err := meter.ParseFigures(meter.Month(^binary.BigEndian.Uint32(month)), value)
	*f = last.CarriedTo(r.month)
	return true, err
}
