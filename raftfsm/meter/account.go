package meter

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Account is the balance of one group in a meter with [Meter.Statements]. It grants and pays like a [Balance],
// but also records which sources have paid (spans.go), and the figures of each month (months.go). These rules
// are a format too.
//
// For each event, call Enter, then AddGrant or Charge, and then Archive.
type Account struct {
	StoredBalance
	// First is the position of the group's first event, and Events the number of its grants, usage and refunds.
	First, Events uint64
	// Spans is sorted by period. Like Allowances, it may lack archived ones that don't matter for a call.
	//
	// Invariant: each span has at least one payment.
	Spans []Span
	// Payments is the number of payments in all the group's spans.
	Payments int
	// Current has the figures of the last month that the account has entered, except Closing.
	Current Figures
}

// AddGrant is [Balance.Grant] for the event at a position. It also needs the spans that contain one of the
// grant's edges, or end there.
func (a *Account) AddGrant(id uint64, g Grant, processedAt time.Time) error {
	before := a.leftOf(g.Period)
	if err := a.Grant(g, processedAt); err != nil {
		return err
	}
	a.count(id)
	granted := &a.Current.Granted
	if g.IsCredit() {
		granted.Credit = granted.Credit.Plus(g.Amount)
		return nil
	}
	granted.Allowances = granted.Allowances.Plus(a.leftOf(g.Period).Minus(before))
	a.endSpansAt(g.Starts)
	a.endSpansAt(g.Expires)
	return nil
}

// Charge pays for the usage at a position, or refunds it if the amount is negative. It needs the allowances and
// the spans that contain the timestamp, and the allowances with the nearest edges. Afterwards, the caller must
// call DropOldestSpan while Payments exceeds [MaxPayments].
func (a *Account) Charge(id uint64, amount eval.Amount, at time.Time) {
	a.count(id)
	switch month := &a.Current; {
	case amount.Exceeds(zero):
		a.pay(amount, at)
		month.Used = month.Used.Plus(amount)
	case zero.Exceeds(amount):
		unmatched := a.payBack(zero.Minus(amount), at)
		month.Refunded = month.Refunded.Minus(amount)
		month.Unmatched = month.Unmatched.Plus(unmatched)
	}
}

func (a *Account) count(id uint64) {
	if a.Events == 0 {
		a.First = id
	}
	a.Events++
}

// leftOf returns what is left of the allowance with a period, or 0 if there is none.
func (a *Account) leftOf(p Period) eval.Amount {
	i, exists := a.find(p)
	if !exists {
		return zero
	}
	return a.Allowances[i].Left()
}
