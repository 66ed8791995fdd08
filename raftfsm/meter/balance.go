package meter

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file has the rules of balances, to which an [Account] adds its own. Every node applies them to every
// event, so they are a format, and must never change.

// Balance is what one group has been granted, and how its usage was paid.
type Balance struct {
	// Credit never expires. If it's negative, it's a debt.
	Credit eval.Amount
	// Allowances is sorted by period. It may lack allowances that don't matter for a call: a grant only
	// needs the one with its period and a full group's first one, and all else needs the valid ones.
	Allowances []Allowance
	// Kept is the number of all the group's allowances.
	Kept int
}

// Allowance is an amount that can only be used within a period.
type Allowance struct {
	Period
	// Overage is what the credit has paid for usage within the period.
	//
	// Invariant: none of the three is negative. Used can exceed Granted after a negative grant.
	Granted, Used, Overage eval.Amount
}

// Left returns how much the allowance can still pay.
func (a *Allowance) Left() eval.Amount { return a.Granted.Minus(a.Used).Max(zero) }

var zero eval.Amount

// Period is when an allowance is valid. Starts is the zero time if the grant had none.
type Period struct{ Starts, Expires time.Time }

// Contains reports whether an allowance is valid for an event with this timestamp.
func (p Period) Contains(at time.Time) bool { return !at.Before(p.Starts) && at.Before(p.Expires) }

// Compare orders allowances, so that the one that expires first is used first.
func (p Period) Compare(other Period) int {
	return cmp.Or(p.Expires.Compare(other.Expires), p.Starts.Compare(other.Starts))
}

// Grant is what a balance reads in an event of its topic of grants.
type Grant struct {
	// Period is zero for credit.
	Period
	Amount eval.Amount
}

// IsCredit reports whether the grant never expires.
func (g *Grant) IsCredit() bool { return g.Expires.IsZero() }

// A grant that fails with one of these errors changes nothing.
var (
	ErrNoAllowance = errors.New("it's negative, and no allowance has its starts and expires; " +
		"repeat both from the grant that you want to lower")
	ErrBelowZero = errors.New("it takes more from its allowance than was granted; " +
		`to charge the rest, grant negative credit with "expires": "never"`)
	ErrGroupFull = fmt.Errorf("its group has %d allowances that haven't expired, which is the most; "+
		"add it to one of them, or grant it later", oncelog.MaxAllowances)
)

// Grant adds to the credit or to an allowance. It never changes how earlier usage was paid.
func (b *Balance) Grant(g Grant, processedAt time.Time) error {
	if g.IsCredit() {
		b.Credit = b.Credit.Plus(g.Amount)
		return nil
	}
	if i, exists := b.find(g.Period); exists {
		granted := b.Allowances[i].Granted.Plus(g.Amount)
		if zero.Exceeds(granted) {
			return ErrBelowZero
		}
		b.Allowances[i].Granted = granted
		return nil
	}
	switch {
	case zero.Exceeds(g.Amount):
		return ErrNoAllowance
	case b.Kept < oncelog.MaxAllowances:
		b.Kept++
	// The cluster's time decides, because a publisher's wrong clock must not drop an allowance in use.
	case processedAt.Before(b.Allowances[0].Expires):
		return ErrGroupFull
	default:
		b.Allowances = slices.Delete(b.Allowances, 0, 1)
	}
	b.Insert(Allowance{Period: g.Period, Granted: g.Amount})
	return nil
}

// Use pays for usage with a timestamp: first from the valid allowances, and then from the credit. A
// negative amount is a refund.
func (b *Balance) Use(amount eval.Amount, at time.Time) {
	if zero.Exceeds(amount) {
		b.refund(zero.Minus(amount), at)
		return
	}
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(at) {
			paid := amount.Min(a.Left())
			a.Used = a.Used.Plus(paid)
			amount = amount.Minus(paid)
		}
	}
	b.chargeCredit(amount, at)
}

// refund undoes Use, in reverse order. The credit comes first, but only gets what it has paid within the
// valid periods. Otherwise, each refund would turn an allowance that expires into credit that doesn't.
//
// Where allowances overlap, that can still happen. So only balances without [Meter.Statements] use this rule.
func (b *Balance) refund(amount eval.Amount, at time.Time) {
	var overage eval.Amount
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(at) {
			overage = overage.Max(a.Overage) // not the sum: allowances that overlap count the same overage
		}
	}
	returned := amount.Min(overage)
	b.chargeCredit(zero.Minus(returned), at)
	amount = amount.Minus(returned)
	for i := len(b.Allowances) - 1; i >= 0; i-- {
		if a := &b.Allowances[i]; a.Contains(at) {
			returned = amount.Min(a.Used)
			a.Used = a.Used.Minus(returned)
			amount = amount.Minus(returned)
		}
	}
	b.Credit = b.Credit.Plus(amount)
}

// chargeCredit takes an amount, which may be negative, from the credit, and adds it to each valid overage.
func (b *Balance) chargeCredit(amount eval.Amount, at time.Time) {
	b.Credit = b.Credit.Minus(amount)
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(at) {
			a.Overage = a.Overage.Plus(amount).Max(zero)
		}
	}
}

// Room returns how much usage with a timestamp fits under a limit, which is the overdraft. The caller must
// subtract what is held. With a limit of 0, it's the balance that users see.
func (b *Balance) Room(limit eval.Amount, at time.Time) eval.Amount {
	room := b.Credit.Plus(limit).Max(zero) // a debt doesn't shrink the allowances
	for i := range b.Allowances {
		if a := &b.Allowances[i]; a.Contains(at) {
			room = room.Plus(a.Left())
		}
	}
	return room
}

// Insert adds an allowance that Kept already counts to Allowances.
func (b *Balance) Insert(a Allowance) {
	i, _ := b.find(a.Period)
	b.Allowances = slices.Insert(b.Allowances, i, a)
}

func (b *Balance) find(p Period) (i int, exists bool) {
	return slices.BinarySearchFunc(b.Allowances, p, Allowance.Compare)
}
