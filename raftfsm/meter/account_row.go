package meter

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// The store divides an account like a [StoredBalance]. A span is archived once it ends at or before Horizon, and
// each closed month has a key of its own too. So today's usage still reads and writes one key.

// SplitSpans divides Spans into the archived ones and those in the row.
func (a *Account) SplitSpans() (archived, current []Span) {
	n := 0
	for n < len(a.Spans) && a.IsArchived(a.Spans[n].Period) {
		n++
	}
	return a.Spans[:n], a.Spans[n:]
}

// HasAllSpans reports whether Spans lacks none of the archived ones.
func (a *Account) HasAllSpans() bool {
	payments := 0
	for i := range a.Spans {
		payments += len(a.Spans[i].payments)
	}
	return payments == a.Payments
}

// AppendValue appends the [StoredBalance.AppendValue], followed by:
//
//	uvarint  first position, number of events, number of all payments
//	uvarint  the current month, followed by its [Figures.AppendValue]
//	uvarint  the number of current spans, each of which follows as its [Span.AppendValue]
func (a *Account) AppendValue(dst []byte) []byte {
	dst = a.StoredBalance.AppendValue(dst)
	for _, n := range [...]uint64{a.First, a.Events, uint64(a.Payments), uint64(a.Current.Month)} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = a.Current.AppendValue(dst)
	_, current := a.SplitSpans()
	dst = binary.AppendUvarint(dst, uint64(len(current)))
	for i := range current {
		dst = current[i].AppendValue(dst)
	}
	return dst
}

// ParseValue decodes what AppendValue appends, and returns the rest of the value. It reuses the account's memory.
func (a *Account) ParseValue(value []byte) (rest []byte, err error) {
	var d valueDecoder
	d.rest, d.err = a.StoredBalance.ParseValue(value)
	a.First = d.uvarint()
	a.Events = d.uvarint()
	a.Payments = int(d.uvarint())
	a.Current = Figures{Month: Month(d.uvarint())}
	d.figures(&a.Current)
	a.Spans = a.Spans[:0]
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		// Unlike append, this keeps the memory of the payments that were last in this place.
		a.Spans = slices.Grow(a.Spans, 1)[:len(a.Spans)+1]
		d.span(&a.Spans[len(a.Spans)-1])
	}
	return d.rest, d.err
}

// Prefetch brings the memory that AppendValue and ParseValue usually need into the CPU's cache. The result means
// nothing, but the caller must use it, or the compiler may drop the reads.
func (a *Account) Prefetch() int {
	read := a.Kept + a.Payments
	// ParseValue reuses the elements beyond the lengths.
	if cap(a.Allowances) > 0 {
		read += a.Allowances[:1][0].Expires.Nanosecond()
	}
	if cap(a.Spans) == 0 {
		return read
	}
	if payments := a.Spans[:1][0].payments; cap(payments) > 0 {
		read += payments[:1][0].source.Expires.Nanosecond()
	}
	return read
}

// amounts returns the figures in the order of the encoding.
func (f *Figures) amounts() [9]*eval.Amount {
	return [...]*eval.Amount{
		&f.Used, &f.Refunded, &f.Unmatched, &f.Opening.Credit, &f.Opening.Allowances,
		&f.Granted.Credit, &f.Granted.Allowances, &f.Closing.Credit, &f.Closing.Allowances,
	}
}

// AppendValue appends a u16 with a bit for each figure that isn't 0, and then these amounts. From the lowest bit
// on, they are used, refunded, unmatched, and the credit and the allowances of opening, granted and closing.
func (f *Figures) AppendValue(dst []byte) []byte {
	start, present := len(dst), uint16(0)
	dst = append(dst, 0, 0)
	for i, amount := range f.amounts() {
		if !amount.IsZero() {
			present |= 1 << i
			dst = amount.AppendWithLength(dst)
		}
	}
	binary.BigEndian.PutUint16(dst[start:], present)
	return dst
}

// ParseFigures decodes what [Figures.AppendValue] appends.
func ParseFigures(month Month, value []byte) (Figures, error) {
	f, d := Figures{Month: month}, valueDecoder{rest: value}
	d.figures(&f)
	return f, d.err
}

func (d *valueDecoder) figures(f *Figures) {
	if len(d.rest) < 2 {
		d.err = errBalance
		return
	}
	present := binary.BigEndian.Uint16(d.rest)
	d.rest = d.rest[2:]
	for i, amount := range f.amounts() {
		if present&(1<<i) != 0 {
			*amount = d.amount()
		}
	}
}

// AppendValue appends a span:
//
//	time      latest
//	2 × edge  starts and expires, by their distance from latest
//	uvarint   the number of payments, each of which follows:
//	          the source's two edges, by their distance from the span's, and the amount
//
// An edge is a uvarint: 0 for an open end, which the credit has on both sides. Otherwise, it's twice the distance
// in seconds, plus 2. If the edge has nanoseconds, it's one more, and they follow as a uvarint.
func (s *Span) AppendValue(dst []byte) []byte {
	dst = appendTime(dst, s.Latest)
	dst = s.appendAround(dst, &Period{s.Latest, s.Latest})
	dst = binary.AppendUvarint(dst, uint64(len(s.payments)))
	for i := range s.payments {
		dst = s.payments[i].source.appendAround(dst, &s.Period)
		dst = s.payments[i].amount.AppendWithLength(dst)
	}
	return dst
}

// InsertSpan adds an archived span that Payments already counts to Spans.
func (a *Account) InsertSpan(value []byte) error {
	var s Span
	d := valueDecoder{rest: value}
	d.span(&s)
	if d.err != nil {
		return d.err
	}
	*a.openSpan(s.Period) = s
	return nil
}

func (d *valueDecoder) span(s *Span) {
	s.Latest = d.time()
	s.Period = d.periodAround(&Period{s.Latest, s.Latest})
	s.payments = s.payments[:0]
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		s.payments = append(s.payments, payment{d.periodAround(&s.Period), d.amount()})
	}
	if len(s.payments) == 0 {
		d.err = errBalance
	}
}

// appendAround appends the edges of a period that contains another one.
func (p Period) appendAround(dst []byte, inner *Period) []byte {
	dst = appendEdge(dst, p.Starts, allTime.Starts, inner.Starts.Unix()-p.Starts.Unix())
	return appendEdge(dst, p.Expires, allTime.Expires, p.Expires.Unix()-inner.Expires.Unix())
}

func appendEdge(dst []byte, edge, open time.Time, distance int64) []byte {
	switch {
	case edge.Equal(open):
		return append(dst, 0)
	case edge.Nanosecond() == 0:
		return binary.AppendUvarint(dst, uint64(2*distance+2))
	}
	dst = binary.AppendUvarint(dst, uint64(2*distance+3))
	return binary.AppendUvarint(dst, uint64(edge.Nanosecond()))
}

func (d *valueDecoder) periodAround(inner *Period) Period {
	return Period{d.edge(allTime.Starts, inner.Starts.Unix(), -1), d.edge(allTime.Expires, inner.Expires.Unix(), 1)}
}

func (d *valueDecoder) edge(open time.Time, from, direction int64) time.Time {
	code := int64(d.uvarint())
	if code == 0 {
		return open
	}
	var nanos uint64
	if code%2 == 1 {
		nanos = d.uvarint()
	}
	return time.Unix(from+direction*(code/2-1), int64(nanos)).UTC()
}
