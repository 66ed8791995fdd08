package meter

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/notice"
)

// NormalizeThresholds checks the thresholds for a valid meter, and returns them as its status would show them. The error
// is an [*oncelog.ValidationError].
func NormalizeThresholds(m *oncelog.Meter, given oncelog.Thresholds) (oncelog.Thresholds, error) {
	thresholds, err := notice.New(m, given)
	return thresholds.Status(), err
}

// WithThresholds returns a copy of the meter with the result of [notice.Encode] or [notice.WithSince]. It keeps a copy
// of data.
func (m *Meter) WithThresholds(data []byte) (*Meter, error) {
	changed := *m
	changed.Thresholds, changed.EncodedThresholds = nil, nil
	if len(data) == 0 {
		return &changed, nil
	}
	encoded, since := notice.CutSince(data)
	given, err := notice.Decode(encoded)
	if err != nil {
		return nil, err
	}
	changed.EncodedThresholds = slices.Clone(data)
	changed.Thresholds, err = notice.New(&m.Meter, given)
	if err != nil {
		return nil, err
	}
	changed.Thresholds.Since = since
	return &changed, nil
}

// FiguresAt returns what thresholds see of a balance at a time. It needs the allowances that are valid then. At an event's
// processed_at, none of these is archived.
func (b *StoredBalance) FiguresAt(at time.Time) notice.Figures {
	var f notice.Figures
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(at) {
			f.Of = f.Of.Plus(a.Granted)
			// After a negative grant, one allowance's excess must not make the others look used.
			f.Used = f.Used.Plus(a.Used.Min(a.Granted))
		}
	}
	f.Balance = f.Of.Minus(f.Used).Plus(b.Credit.Max(zero))
	return f
}

// AppendFigures appends all figures that the balance has from one time to another. It needs the allowances that expire
// after the earlier of them.
func (b *StoredBalance) AppendFigures(dst []notice.Figures, from, to time.Time) []notice.Figures {
	dst = append(dst, b.FiguresAt(from))
	// After a wrong clock, from is in the future, and no edge leads to the current figures.
	if from.After(to) {
		return append(dst, b.FiguresAt(to))
	}
	for i := range b.Allowances {
		for _, edge := range [...]time.Time{b.Allowances[i].Starts, b.Allowances[i].Expires} {
			if edge.After(from) && !edge.After(to) {
				dst = append(dst, b.FiguresAt(edge))
			}
		}
	}
	return dst
}

// FiguresBefore is FiguresAt before an event is applied, for the old rules. An expiry isn't an event, so the balance still
// includes the allowances that this event will archive.
func (b *StoredBalance) FiguresBefore(timestamp, processedAt time.Time) notice.Figures {
	f := b.FiguresAt(processedAt)
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.hasExpiredBy(timestamp, processedAt) && !b.IsArchived(a.Period) {
			f.Balance = f.Balance.Plus(a.Left())
		}
	}
	return f
}
