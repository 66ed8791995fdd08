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

// WithThresholds returns a copy of the meter with the result of [notice.Encode]. It keeps a copy of data.
func (m *Meter) WithThresholds(data []byte) (*Meter, error) {
	changed := *m
	changed.Thresholds, changed.EncodedThresholds = nil, nil
	if len(data) == 0 {
		return &changed, nil
	}
	given, err := notice.Decode(data)
	if err != nil {
		return nil, err
	}
	changed.EncodedThresholds = slices.Clone(data)
	changed.Thresholds, err = notice.New(&m.Meter, given)
	return &changed, err
}

// FiguresAt returns what thresholds see of a balance at an event's processed_at. By its timestamp, late usage would warn
// about an allowance that has expired. No archived allowance is valid at that time, so none has to be fetched.
func (b *StoredBalance) FiguresAt(processedAt time.Time) notice.Figures {
	var f notice.Figures
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(processedAt) {
			f.Of = f.Of.Plus(a.Granted)
			// After a negative grant, one allowance's excess must not make the others look used.
			f.Used = f.Used.Plus(a.Used.Min(a.Granted))
		}
	}
	f.Balance = f.Of.Minus(f.Used).Plus(b.Credit.Max(zero))
	return f
}

// FiguresBefore is FiguresAt before an event is applied. An expiry isn't an event, so the balance still includes the
// allowances that this event will archive.
func (b *StoredBalance) FiguresBefore(timestamp, processedAt time.Time) notice.Figures {
	f := b.FiguresAt(processedAt)
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.hasExpiredBy(timestamp, processedAt) && !b.IsArchived(a.Period) {
			f.Balance = f.Balance.Plus(a.Left())
		}
	}
	return f
}
