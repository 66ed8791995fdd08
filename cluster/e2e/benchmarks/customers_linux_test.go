//go:build long

package benchmarks

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// These benchmarks show what the number of customers costs. Each customer has a row before the turns
// begin, and then the customers take turns, which is the worst order for a cache:
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Customers -benchtime 5x -timeout 0

const million = 1_000_000

// startMetered starts three nodes with some meters, and publishes an event of each customer.
func startMetered(b *testing.B, meters, customers int, settings ...string) *subject {
	s := startSubject(b, nodetest.Program(b), 3, settings...)
	for i := range meters {
		m := tokensMeter
		if i > 0 {
			m.Name = fmt.Sprint(m.Name, i)
		}
		s.create(b, m)
	}
	s.fill(b, customers, max(customers, million))
	return s
}

// Batches in a cluster with meters, and in one without.
func BenchmarkCustomersInBatches(b *testing.B) {
	for _, c := range []struct{ meters, customers int }{{1, manyCustomers}, {1, million}, {3, million}} {
		b.Run(fmt.Sprintf("meters=%d/customers=%d", c.meters, c.customers), func(b *testing.B) {
			s := startMetered(b, c.meters, c.customers)
			metered, plain := s.batches(c.customers), startMetered(b, 0, c.customers).batches(c.customers)
			inTurns(b, metered, plain)
			reportRatio(b, "meter", metered, "plain", plain)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}

// Batches of ten million customers next to those of a million, with the default cache and with one
// that has room for all rows.
func BenchmarkCustomersTenMillion(b *testing.B) {
	for _, cache := range []string{"row-cache-mib=128", "row-cache-mib=400"} {
		b.Run(cache, func(b *testing.B) {
			s := startMetered(b, 1, 10*million, cache)
			ten, one := s.batches(10*million), startMetered(b, 1, million).batches(million)
			inTurns(b, ten, one)
			reportRatio(b, "one-million", one, "ten-million", ten)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}
