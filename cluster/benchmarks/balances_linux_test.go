//go:build long

package benchmarks

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// The benchmarks of balances work like those of meters:
//
//	go test -tags long ./cluster/benchmarks -run '^$' -bench Balance -benchtime 5x -timeout 0

// startWithBalances starts a cluster in which each customer has an allowance that pays for all its usage,
// and some daily ones that have expired. The meter has the name of the plain one, so both take the same load.
func startWithBalances(b *testing.B, customers, expired int) *subject {
	return startSubject(b, nodetest.Program(b), 3).withBalances(b, customers, expired)
}

func tokensBalance() oncelog.Meter {
	m := tokensMeter
	m.Window, m.Grants = "", "grant"
	return m
}

func grantOfPlenty(id string, customer int, starts, expires time.Time) oncelog.Event {
	e := rig.Event(tokensBalance().Grants, id)
	e.Timestamp = starts
	e.Payload = fmt.Appendf(nil, `{"customer":"c%d","tokens":%s,"starts":%q,"expires":%q}`,
		customer, plenty, starts.Format(time.RFC3339), expires.Format(time.RFC3339))
	return e
}

func (s *subject) withBalances(b *testing.B, customers, expired int) *subject {
	s.create(b, tokensBalance())
	today, _ := time.Parse(time.RFC3339, usageTime)
	var grants []oncelog.Event
	for customer := range customers {
		for day := -expired; day <= 0; day++ {
			starts := today.AddDate(0, 0, day)
			grants = append(grants, grantOfPlenty(fmt.Sprint(customer, "/", day), customer, starts, starts.AddDate(0, 0, 1)))
		}
		if len(grants) >= batchers*batchEvents || customer == customers-1 {
			_, err := s.log.PublishBatch(b.Context(), grants)
			require.NoError(b, err)
			grants = nil
		}
	}
	s.fill(b, customers, million) // like startMetered
	totals, err := s.month(b.Context(), []string{"customer=c0"})
	require.NoError(b, err)
	require.Len(b, totals.Rows[0].Balance.Allowances, expired+1)
	require.Equal(b, totals.Rows[0].Values[0].Text, totals.Rows[0].Balance.Allowances[expired].Used)
	return s
}

// A hold and its settlement for one customer, from 64 callers, next to the same on a plain meter.
func BenchmarkBalanceHolds(b *testing.B) {
	s, p := startWithBalances(b, 1, 0), startMetered(b, 1, 1)
	bare, plainBare := s.pairs(callers, new(latencies)), p.pairs(callers, new(latencies))
	joined, plainJoined := s.goPairs(), p.goPairs()
	inTurns(b, bare, plainBare, joined, plainJoined)
	reportRatio(b, "http", bare, "plain-http", plainBare)
	reportRatio(b, "go", joined, "plain-go", plainJoined)
}

// Batches with a balance, next to a plain meter.
func BenchmarkBalanceBatches(b *testing.B) {
	for _, customers := range []int{manyCustomers, million} {
		b.Run(fmt.Sprint("customers=", customers), func(b *testing.B) {
			s := startWithBalances(b, customers, 0)
			balance, plain := s.batches(customers), startMetered(b, 1, customers).batches(customers)
			inTurns(b, balance, plain)
			reportRatio(b, "balance", balance, "plain", plain)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}

// Batches of customers with 250 expired allowances each, next to customers without any.
func BenchmarkBalanceHistory(b *testing.B) {
	const expired = 250
	old, young := startWithBalances(b, manyCustomers, expired), startWithBalances(b, manyCustomers, 0)
	young.fill(b, manyCustomers, expired*manyCustomers) // both logs have the same length
	history, none := old.batches(manyCustomers), young.batches(manyCustomers)
	inTurns(b, history, none)
	reportRatio(b, "history", history, "none", none)
}
