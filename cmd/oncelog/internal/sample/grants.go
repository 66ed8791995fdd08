package sample

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
)

// Wallet returns the meter with the customers' balances. A topic of grants can only ever serve one meter,
// so it doesn't take the names that the manual's examples use.
func Wallet() oncelog.Meter {
	return oncelog.Meter{
		Name: "sample-wallet", Topics: []string{Usage}, Where: []string{"source=gateway"}, Sum: "cost",
		By: []string{"customer"}, Grants: "sample-grant",
	}
}

// Grants returns the allowance and the top-up of each billing period that overlaps a range of time. Each
// customer's periods start on another day of the month.
func Grants(since, until time.Time) (events []oncelog.Event) {
	for i, c := range customers {
		starts := time.Date(since.Year(), since.Month()-1, 1+5*i, 0, 0, 0, 0, time.UTC)
		add := func(what string, dollars int, terms string) {
			events = append(events, oncelog.Event{
				Topic: Wallet().Grants, EventID: c.name + "/" + what + "/" + starts.Format(time.DateOnly),
				Timestamp: starts, Source: "billing",
				Payload: fmt.Appendf(nil, `{"customer":%q,"cost":%d,%s}`, c.name, dollars, terms),
			})
		}
		for ; starts.Before(until); starts = starts.AddDate(0, 1, 0) {
			expires := starts.AddDate(0, 1, 0)
			if !expires.After(since) {
				continue
			}
			add("plan", c.plan, fmt.Sprintf(`"starts":%q,"expires":%q`, starts.Format(time.RFC3339), expires.Format(time.RFC3339)))
			if c.topUp > 0 {
				add("top-up", c.topUp, `"expires":"never"`)
			}
		}
	}
	return events
}
