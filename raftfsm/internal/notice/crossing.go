package notice

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

var zero eval.Amount

// Figures is what thresholds see of a row.
type Figures struct {
	// Used is a plain meter's total, or how much of a balance's valid allowances is gone.
	Used eval.Amount
	// Of is 100%. Unless it's positive, no percentage is reached.
	Of eval.Amount
	// Balance is 0 on a plain meter.
	Balance eval.Amount
}

// reaches reports whether the used share is at least some basis points. It multiplies, because a division would round.
func (f *Figures) reaches(basisPoints uint64) bool {
	return f.Of.Exceeds(zero) && !f.Of.Times(basisPoints).Exceeds(f.Used.Times(whole))
}

// Crossed returns the furthest threshold of each kind that an event has crossed. It's zero if there is none.
func (t *Thresholds) Crossed(before, after *Figures) (r oncelog.Reached) {
	for i, points := range t.basisPoints {
		if !after.reaches(points) {
			break
		}
		if !before.reaches(points) {
			r.Percent = t.percent[i].text
		}
	}
	for _, total := range t.total {
		if total.Exceeds(after.Used) {
			break
		}
		if total.Exceeds(before.Used) {
			r.Total = total.text
		}
	}
	// A balance falls, so its lowest threshold is the furthest.
	for _, balance := range t.balance {
		if !after.Balance.Exceeds(balance.Amount) && before.Balance.Exceeds(balance.Amount) {
			r.Balance = balance.text
			break
		}
	}
	return r
}

// CrossedFromAny is Crossed for a row that has had several figures since its previous event.
func (t *Thresholds) CrossedFromAny(before []Figures, after *Figures) (r oncelog.Reached) {
	for i := range before {
		// Whatever is short of one threshold is short of the further ones too, so these results never disagree.
		crossed := t.Crossed(&before[i], after)
		r.Percent = cmp.Or(r.Percent, crossed.Percent)
		r.Balance = cmp.Or(r.Balance, crossed.Balance)
	}
	return r
}

// AreShortOfSame reports whether two lists of a balance's figures are short of the same thresholds. A list is short of a
// threshold if any of its elements is. A later event then crosses the same thresholds from both.
func (t *Thresholds) AreShortOfSame(a, b []Figures) bool {
	agree := func(isShort func(Figures) bool) bool {
		return slices.ContainsFunc(a, isShort) == slices.ContainsFunc(b, isShort)
	}
	for _, points := range t.basisPoints {
		if !agree(func(f Figures) bool { return !f.reaches(points) }) {
			return false
		}
	}
	for _, balance := range t.balance {
		if !agree(func(f Figures) bool { return f.Balance.Exceeds(balance.Amount) }) {
			return false
		}
	}
	return true
}

// Reader finds what thresholds need in events. It isn't safe for concurrent use.
type Reader struct {
	thresholds *Thresholds
	// quota is nil without [oncelog.Thresholds.Of].
	quota, group *eval.Reader
}

// NewReader returns a reader for the thresholds, or nil if t is nil.
func (t *Thresholds) NewReader() *Reader {
	if t == nil {
		return nil
	}
	fields := make([]eval.Field, len(t.group))
	for i, f := range t.group {
		fields[i] = f.Field
	}
	r := &Reader{thresholds: t, group: eval.NewReader(fields...)}
	if t.of != "" {
		r.quota = eval.NewReader(t.ofField)
	}
	return r
}

// Quota returns [Figures.Of] for an event of a plain meter, or 0 if it has none.
func (r *Reader) Quota(e *eval.Event) eval.Amount {
	if r.quota == nil {
		return zero
	}
	r.quota.Load(e)
	quota, isNumber := r.quota.Value(0).Amount()
	if !isNumber {
		return zero
	}
	return quota
}
