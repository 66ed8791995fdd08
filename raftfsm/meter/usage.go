package meter

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file derives a period's usage from an account's spans, and needs all of them, including the archived ones. It
// only serves reads, so it isn't a format.

// UsageIn returns the usage in the period of one of the account's allowances.
func (a *Account) UsageIn(period Period) oncelog.PeriodUsage {
	var total, byOthers, byCredit, unassigned eval.Amount
	for i := range a.Spans {
		// A span's events lie between its start and Latest, however much later it ends.
		s := &a.Spans[i]
		if s.Latest.Before(period.Starts) || !s.Starts.Before(period.Expires) {
			continue
		}
		if !period.Contains(s.Starts) || !period.Contains(s.Latest) {
			unassigned = unassigned.Plus(s.paid())
			continue
		}
		for _, p := range s.payments {
			total = total.Plus(p.amount)
			switch {
			case p.source.Compare(allTime) == 0:
				byCredit = byCredit.Plus(p.amount)
			case p.source.Compare(period) != 0:
				byOthers = byOthers.Plus(p.amount)
			}
		}
	}
	return oncelog.PeriodUsage{
		Total: total.String(), PaidByOthers: byOthers.String(), PaidByCredit: byCredit.String(), Unassigned: unassigned.String(),
	}
}

func (s *Span) paid() (sum eval.Amount) {
	for _, p := range s.payments {
		sum = sum.Plus(p.amount)
	}
	return sum
}

// HasDroppedSpans reports whether the spans lack any payment, given the row's total and the unmatched refunds of all
// months. Such a refund has lowered the total, but no span.
func (a *Account) HasDroppedSpans(total, unmatched eval.Amount) bool {
	var paid eval.Amount
	for i := range a.Spans {
		paid = paid.Plus(a.Spans[i].paid())
	}
	return total.Plus(unmatched).Exceeds(paid)
}

// trustedPayments is how many of the latest payments are taken to be later than every dropped span.
//
// An account doesn't record what it has dropped. Its oldest span doesn't tell either, because late usage can open a span
// among the dropped ones. But each dropped span had about [MaxPayments] after it, and late usage can only take the places
// of payments that were refunded in full since. This leaves a margin for 256 such places.
const trustedPayments = MaxPayments - 256

// DroppedBefore returns a time at or after the end of every dropped span, for an account that has dropped some.
func (a *Account) DroppedBefore() time.Time {
	payments := 0
	for _, s := range slices.Backward(a.Spans) {
		payments += len(s.payments)
		if payments >= trustedPayments {
			return s.Expires
		}
	}
	return allTime.Expires
}
