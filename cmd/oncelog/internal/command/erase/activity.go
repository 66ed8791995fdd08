package erase

import (
	"context"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

// activity has the signs that a customer is still active. The tables before the question only show the first events
// and rows, so "erase --meters" repeats these signs in the question itself.
type activity struct {
	// balances has a sentence for each balance that isn't settled.
	balances []string
	// latest is when the last of the selected events was stored.
	latest time.Time
}

// addBalance notes what the selected groups of a balance have left, or owe.
func (a *activity) addBalance(ctx context.Context, log *client.Client, meter string, where []string) error {
	totals, err := log.MeterTotals(ctx, meter, oncelog.MeterQuery{Where: where}, oncelog.Linearizable)
	if err != nil {
		return err
	}
	if amounts := amountsIn(totals.Rows); amounts != "" {
		a.balances = append(a.balances, fmt.Sprintf("In the balance %s, %s has %s.", meter, strings.Join(where, " and "), amounts))
	}
	return nil
}

// amountsIn describes the sums of some balances, or returns "" if all are 0. One group's debt must not hide another
// group's credit.
func amountsIn(rows []oncelog.Row) string {
	var credit, allowances, debt big.Rat
	for _, row := range rows {
		if row.Balance == nil {
			continue
		}
		var own, amount big.Rat
		own.SetString(row.Balance.Credit)
		amount.SetString(row.Balance.Amount)
		allowances.Add(&allowances, &amount)
		if own.Sign() < 0 {
			debt.Sub(&debt, &own)
			continue
		}
		credit.Add(&credit, &own)
		allowances.Sub(&allowances, &own) // the amount includes the credit
	}
	var parts []string
	describe := func(what string, sum *big.Rat) {
		if sum.Sign() > 0 {
			places, _ := sum.FloatPrec() // a sum of decimals is exact
			parts = append(parts, what+" of "+cli.DecimalText(oncelog.Value{Text: sum.FloatString(places)}))
		}
	}
	describe("a credit", &credit)
	describe("allowances", &allowances)
	describe("a debt", &debt)
	if last := len(parts) - 1; last > 0 {
		return strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.Join(parts, "")
}

// sentences returns the text for the question.
func (a *activity) sentences(now time.Time) []string {
	if a.latest.IsZero() {
		return a.balances
	}
	latest := fmt.Sprintf("The latest event was stored %s ago.", ageText(now.Sub(a.latest)))
	return append(slices.Clone(a.balances), latest)
}

func ageText(age time.Duration) string {
	const day = 24 * time.Hour
	if age >= 2*day {
		return fmt.Sprintf("%d days", age/day)
	}
	return max(age, time.Second).Round(time.Second).String() // this machine's clock may be behind
}
