package meter

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// A refund only names a timestamp, so an account must know which sources have paid for the usage around it. The
// starts and the expiries of a group's allowances are edges, which cut time into spans:
//
//	free tier                     [ Dec 1                 Jan 1 )
//	subscription    [ Nov 15                  Dec 15 )
//	spans        ...|-------------|------------------|----------|...
//
// Within a span, the same allowances are valid, so it doesn't matter which of its events a refund undoes. A late
// grant can put an edge into the middle of a span's usage. That span then stays, and later usage is recorded in
// narrower ones inside it.

// MaxPayments is how many payments the spans of one group keep.
const MaxPayments = 1024

// Span records how the usage in a period was paid.
type Span struct {
	Period
	// Latest is the latest timestamp of the usage in the period since the span was created. That includes usage in
	// narrower spans, whose refund may have to take from this one.
	Latest time.Time
	// payments is in the order in which the sources pay, and every amount is positive.
	payments []payment
}

// payment is what one source has paid in a span, minus what it got back.
type payment struct {
	// source is the period of an allowance, or allTime for the credit, which therefore sorts last.
	source Period
	amount eval.Amount
}

// allTime ends after any allowance.
var allTime = Period{Expires: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}

// SpanAt returns the period between the two edges around a timestamp.
func (a *Account) SpanAt(at time.Time) Period {
	// Horizon is the last edge of the archived allowances, so today's usage needs none of them.
	span := allTime
	span.cut(a.Horizon, at)
	for i := range a.Allowances {
		span.cut(a.Allowances[i].Starts, at)
		span.cut(a.Allowances[i].Expires, at)
	}
	return span
}

// Narrowed cuts p at both edges of an allowance, and returns the part with a timestamp that p contains.
func (p Period) Narrowed(allowance Period, at time.Time) Period {
	p.cut(allowance.Starts, at)
	p.cut(allowance.Expires, at)
	return p
}

func (p *Period) cut(edge, at time.Time) {
	switch isLater := edge.After(at); {
	case isLater && edge.Before(p.Expires):
		p.Expires = edge
	case !isLater && edge.After(p.Starts):
		p.Starts = edge
	}
}

// pay is [Balance.Use] for a positive amount, and records the payments.
func (a *Account) pay(amount eval.Amount, at time.Time) {
	span := a.openSpan(a.SpanAt(at))
	for i := range a.Allowances {
		if source := &a.Allowances[i]; source.Contains(at) {
			paid := amount.Min(source.Left())
			source.Used = source.Used.Plus(paid)
			a.record(span, payment{source.Period, paid})
			amount = amount.Minus(paid)
		}
	}
	if !amount.IsZero() {
		a.chargeCredit(amount, at)
		a.record(span, payment{allTime, amount})
	}
	for i := range a.Spans {
		if s := &a.Spans[i]; s.Contains(at) && at.After(s.Latest) {
			s.Latest = at
		}
	}
}

// payBack undoes the payments of the spans that contain a timestamp, in reverse order. The narrowest span comes
// first, because a wider one also has to serve refunds that the narrow one can't.
func (a *Account) payBack(amount eval.Amount, at time.Time) (unmatched eval.Amount) {
	for amount.Exceeds(zero) {
		i := a.narrowestSpan(at)
		if i < 0 {
			break
		}
		span := &a.Spans[i]
		last := &span.payments[len(span.payments)-1]
		returned := amount.Min(last.amount)
		a.returnTo(last.source, returned, at)
		amount = amount.Minus(returned)
		last.amount = last.amount.Minus(returned)
		if last.amount.IsZero() {
			span.payments = span.payments[:len(span.payments)-1]
			a.Payments--
		}
		if len(span.payments) == 0 {
			a.removeSpan(i)
		}
	}
	// A refund may overtake its usage, so the rest must not be lost.
	a.Credit = a.Credit.Plus(amount)
	return amount
}

func (a *Account) returnTo(source Period, amount eval.Amount, at time.Time) {
	if source.Compare(allTime) == 0 {
		a.chargeCredit(zero.Minus(amount), at)
		return
	}
	// If the allowance was dropped, it had expired, so its share lapses instead of becoming credit. If it was then
	// granted again, it may have used less than it gets back.
	if i, isKept := a.find(source); isKept {
		a.Allowances[i].Used = a.Allowances[i].Used.Minus(amount).Max(zero)
	}
}

// narrowestSpan returns the index of the span around a timestamp that ends first and starts last, or -1.
func (a *Account) narrowestSpan(at time.Time) int {
	found := -1
	for i := range a.Spans {
		if s := &a.Spans[i]; s.Contains(at) && (found < 0 || s.Expires.Equal(a.Spans[found].Expires)) {
			found = i
		}
	}
	return found
}

// endSpansAt shortens the spans that contain an edge, but no usage at or after it. Without this, each late grant
// would leave a span open forever.
func (a *Account) endSpansAt(edge time.Time) {
	for {
		i := slices.IndexFunc(a.Spans, func(s Span) bool { return s.Contains(edge) && edge.After(s.Latest) })
		if i < 0 {
			return
		}
		long := a.Spans[i]
		a.removeSpan(i)
		short := a.openSpan(Period{long.Starts, edge})
		if long.Latest.After(short.Latest) {
			short.Latest = long.Latest
		}
		for _, p := range long.payments {
			a.record(short, p)
		}
	}
}

// DropOldestSpan drops the span that ends first, which Spans must have. Its refunds become unmatched.
func (a *Account) DropOldestSpan() { a.removeSpan(0) }

func (a *Account) removeSpan(i int) {
	a.Payments -= len(a.Spans[i].payments)
	a.Spans = slices.Delete(a.Spans, i, i+1)
}

// openSpan returns the span with a period, and creates it if necessary. It's valid until Spans changes.
func (a *Account) openSpan(p Period) *Span {
	i, exists := slices.BinarySearchFunc(a.Spans, p, Span.Compare)
	if !exists {
		a.Spans = slices.Insert(a.Spans, i, Span{Period: p})
	}
	return &a.Spans[i]
}

func (a *Account) record(s *Span, p payment) {
	if p.amount.IsZero() {
		return
	}
	i, exists := slices.BinarySearchFunc(s.payments, p.source, func(p payment, source Period) int {
		return p.source.Compare(source)
	})
	if exists {
		s.payments[i].amount = s.payments[i].amount.Plus(p.amount)
		return
	}
	s.payments = slices.Insert(s.payments, i, p)
	a.Payments++
}
