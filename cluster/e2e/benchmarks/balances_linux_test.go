//go:build long

package benchmarks

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// The benchmarks of balances work like those of meters:
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Balance -benchtime 5x -timeout 0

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

// withBalances gives each customer an allowance that pays for all its usage. The meter has the name of the
// plain one, so both take the same load.
func (s *subject) withBalances(b *testing.B, customers int) *subject {
	s.create(b, tokensBalance())
	today, _ := time.Parse(time.RFC3339, usageTime)
	var grants []oncelog.Event
	for customer := range customers {
		grants = append(grants, grantOfPlenty(fmt.Sprint(customer, "/0"), customer, today, today.AddDate(0, 0, 1)))
		if len(grants) >= batchers*batchEvents || customer == customers-1 {
			_, err := s.log.PublishBatch(b.Context(), grants)
			require.NoError(b, err)
			grants = nil
		}
	}
	s.fill(b, customers, million) // like startMetered
	totals, err := s.month(b.Context(), []string{"customer=c0"})
	require.NoError(b, err)
	require.Len(b, totals.Rows[0].Balance.Allowances, 1)
	require.Equal(b, totals.Rows[0].Values[0].Text, totals.Rows[0].Balance.Allowances[0].Used)
	return s
}

// Batches with a balance, next to a plain meter.
func BenchmarkBalanceBatches(b *testing.B) {
	for _, customers := range []int{manyCustomers, million} {
		b.Run(fmt.Sprint("customers=", customers), func(b *testing.B) {
			s := startSubject(b, nodetest.Program(b), 3).withBalances(b, customers)
			balance, plain := s.batches(customers), startMetered(b, 1, customers).batches(customers)
			inTurns(b, balance, plain)
			reportRatio(b, "balance", balance, "plain", plain)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}
