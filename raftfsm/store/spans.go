package store

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// This file fetches and writes the archived spans of an account, as allowances.go does for its allowances.

// spanKey returns the key of an archived span, given the key of its group's row.
func spanKey(row []byte, p meter.Period) []byte { return p.AppendKey(keyNextTo(row, kindSpan)) }

// fetchForCharge adds what [meter.Account.Charge] needs.
func (r *archiveReader) fetchForCharge(b *openBalance, row []byte, at time.Time) error {
	if !at.Before(b.Horizon) {
		return nil
	}
	from, err := r.lastExpired(row, at)
	if err != nil {
		return err
	}
	span := b.SpanAt(at)
	err = r.fetch(b, row, from, oncelog.MaxAllowances, func(p meter.Period) bool {
		before := span
		span = span.Narrowed(p, at)
		return p.Contains(at) || span.Compare(before) != 0
	})
	if err != nil {
		return err
	}
	return r.fetchSpansAt(b, row, at)
}

// fetchForUsage adds all archived spans, and reports whether any were dropped, given the row's total.
func (r *archiveReader) fetchForUsage(b *openBalance, row []byte, total eval.Amount) (hasDropped bool, err error) {
	if err := r.fetchSpans(b, row, time.Time{}, meter.MaxPayments, anyPeriod); err != nil {
		return false, err
	}
	unmatched, err := r.unmatchedInClosedMonths(row)
	if err != nil {
		return false, err
	}
	return b.HasDroppedSpans(total, unmatched.Plus(b.Current.Unmatched)), nil
}

// lastExpired returns the period of the last archived allowance that has expired at a time, or the zero period.
// No allowance before it has an edge nearer to that time.
func (r *archiveReader) lastExpired(row []byte, at time.Time) (meter.Period, error) {
	if err := r.bound(allowanceKey(row, meter.Period{}), allowanceKey(row, meter.Period{Expires: at.Add(1)})); err != nil {
		return meter.Period{}, err
	}
	if !r.it.Last() {
		return meter.Period{}, view.ReadError(r.it.Error())
	}
	return meter.ParsePeriod(r.it.Key()[len(row):])
}

// fetchSpansAt adds the archived spans that contain a time, or end at it. The zero time isn't an edge, and needs none.
func (r *archiveReader) fetchSpansAt(b *openBalance, row []byte, at time.Time) error {
	if at.IsZero() || at.After(b.Horizon) {
		return nil
	}
	return r.fetchSpans(b, row, at, meter.MaxPayments, func(p meter.Period) bool { return !p.Starts.After(at) })
}

// fetchSpans is [archiveReader.fetch] for the spans that end at a time or later.
func (r *archiveReader) fetchSpans(
	b *openBalance, row []byte, from time.Time, count int, isWanted func(meter.Period) bool,
) error {
	// This also keeps a group that the transaction has forgotten from getting its old spans back.
	if b.HasAllSpans() {
		return nil
	}
	insert := func(_, value []byte) error { return b.InsertSpan(value) }
	return r.scan(spanKey(row, meter.Period{Expires: from}), &b.fetchedSpans, count, isWanted, insert)
}

// writeSpans is [openBalance.writeAllowances] for the archived spans.
func (b *openBalance) writeSpans(batch *pebble.Batch, row []byte) (added uint64, err error) {
	archived, _ := b.SplitSpans()
	for _, f := range b.fetchedSpans {
		added -= f.hash
		if _, isKept := slices.BinarySearchFunc(archived, f.Period, meter.Span.Compare); isKept {
			continue
		}
		if err := batch.Delete(spanKey(row, f.Period), nil); err != nil {
			return 0, err
		}
	}
	for i := range archived {
		key, value := spanKey(row, archived[i].Period), archived[i].AppendValue(nil)
		added += hashEntry(key, value)
		if err := batch.Set(key, value, nil); err != nil {
			return 0, err
		}
	}
	return added, nil
}
