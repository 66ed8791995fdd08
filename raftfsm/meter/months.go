package meter

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Month is 12 times the year, plus the months since January.
type Month uint32

const monthLayout = "2006-01"

// ParseMonth parses the result of [Month.String].
func ParseMonth(text string) (_ Month, ok bool) {
	t, err := time.Parse(monthLayout, text)
	return MonthOf(t, time.UTC), err == nil
}

// MonthOf returns the month that contains a time. A later time never has an earlier month.
func MonthOf(t time.Time, zone *time.Location) Month {
	year, month, _ := t.In(zone).Date()
	m := Month(12*year + int(month) - 1)
	// A clock that is set back just after midnight shows the old month again.
	if !t.Before(m.End(zone)) {
		return m + 1
	}
	return m
}

// End returns the first instant of the next month.
func (m Month) End(zone *time.Location) time.Time { return eval.InZone((m + 1).firstDay(), zone) }

// String returns the form "2026-12".
func (m Month) String() string { return m.firstDay().Format(monthLayout) }

func (m Month) firstDay() time.Time {
	return time.Date(int(m/12), time.Month(m%12+1), 1, 0, 0, 0, 0, time.UTC)
}

// Sources has an amount for the credit, and one for all allowances together.
type Sources struct{ Credit, Allowances eval.Amount }

// Figures describes one month of an account. See [oncelog.StatementRow], whose other figures follow from these.
type Figures struct {
	Month                     Month
	Used, Refunded, Unmatched eval.Amount
	Opening, Granted, Closing Sources
}

// Paid divides Used minus Refunded among the sources.
func (f *Figures) Paid() Sources {
	byCredit := f.Opening.Credit.Plus(f.Granted.Credit).Minus(f.Closing.Credit)
	return Sources{byCredit, f.Used.Minus(f.Refunded).Minus(byCredit)}
}

// Expired returns what the allowances have lost without paying for anything.
func (f *Figures) Expired() eval.Amount {
	return f.Opening.Allowances.Plus(f.Granted.Allowances).Minus(f.Paid().Allowances).Minus(f.Closing.Allowances)
}

// CarriedTo returns the figures of the same month, or of a later one if nothing has changed since.
func (f *Figures) CarriedTo(month Month) Figures {
	if month == f.Month {
		return *f
	}
	return Figures{Month: month, Opening: f.Closing, Closing: f.Closing}
}

// Enter closes the months that ended before an event was stored, and appends their figures to closed. It
// leaves out months without a change: see [Figures.CarriedTo].
func (a *Account) Enter(month Month, zone *time.Location, closed []Figures) []Figures {
	if a.Events == 0 {
		a.Current.Month = month
	}
	for active := a.Current.Month; a.Current.Month < month; {
		f := a.Current
		f.Closing = a.outstanding(f.Month.End(zone))
		if f.Month == active || !f.Expired().IsZero() {
			closed = append(closed, f)
		}
		a.Current = Figures{Month: f.Month + 1, Opening: f.Closing}
	}
	return closed
}

// FiguresOf returns the figures of the account's current month or a later one. elapsed is the part of that month
// that has passed.
func (a *Account) FiguresOf(month Month, elapsed Period) Figures {
	f := a.Current
	if month > f.Month {
		f = Figures{Month: month, Opening: a.outstanding(elapsed.Starts)}
	}
	f.Closing = a.outstanding(elapsed.Expires)
	return f
}

// outstanding returns the credit, and what is left of the allowances that expire after a time. That time must not
// precede the last event's processed_at, by which all archived allowances have expired.
func (a *Account) outstanding(at time.Time) Sources {
	s := Sources{Credit: a.Credit}
	for i := range a.Allowances {
		if allowance := &a.Allowances[i]; allowance.Expires.After(at) {
			s.Allowances = s.Allowances.Plus(allowance.Left())
		}
	}
	return s
}
