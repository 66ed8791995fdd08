//go:build long

package benchmarks

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
)

// The benchmarks of statements work like those of meters:
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Statements -benchtime 5x -timeout 0

// Holds and batches with a balance, next to one of 0.5.0, which has neither spans nor months.
func BenchmarkStatementsNextToTheLastRelease(b *testing.B) {
	for _, customers := range []int{1, manyCustomers, million} {
		b.Run(fmt.Sprint("customers=", customers), func(b *testing.B) {
			s := startSubject(b, nodetest.Program(b), 3).withBalances(b, customers)
			old := startSubject(b, releases.BeforeStatements.Build(b), 3).withBalances(b, customers)
			now, earlier := s.batches(customers), old.batches(customers)
			if customers == 1 {
				now, earlier = s.pairs(callers, new(latencies)), old.pairs(callers, new(latencies))
			}
			inTurns(b, now, earlier)
			reportRatio(b, "now", now, "earlier", earlier)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}
