//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// withRows starts a cluster where each customer has a row of tokensMeter, with these further sums.
func withRows(b *testing.B, program string, customers int, sums ...string) *subject {
	s, m := startSubject(b, program, 3), tokensMeter
	m.Also.Sum = sums
	s.create(b, m)
	s.fill(b, customers, customers)
	return s
}

// Batches and reads with a meter of four sums, next to one of a single sum, and that next to the last release.
// Only two clusters take turns, because a third one in the middle would get the compactions of both others.
func BenchmarkMeterWithFourSums(b *testing.B) {
	this, sums := nodetest.Program(b), []string{"input", "output", "usd"}
	for _, customers := range []int{manyCustomers, 1_000_000} {
		b.Run(fmt.Sprint("four/", customers), func(b *testing.B) {
			four, one := withRows(b, this, customers, sums...).fourAmounts(customers), withRows(b, this, customers).fourAmounts(customers)
			inTurns(b, four, one)
			reportRatio(b, "four", four, "one", one)
		})
		b.Run(fmt.Sprint("one/", customers), func(b *testing.B) {
			now := withRows(b, this, customers).fourAmounts(customers)
			earlier := withRows(b, releases.Last.Build(b), customers).fourAmounts(customers)
			inTurns(b, now, earlier)
			reportRatio(b, "now", now, "earlier", earlier)
		})
	}
	b.Run("reads", func(b *testing.B) {
		s := withRows(b, this, manyCustomers, sums...)
		readWith := func(also bool) *workload {
			return reading(func(ctx context.Context, where []string) (oncelog.Totals, error) {
				return s.log.MeterTotals(ctx, tokensMeter.Name, oncelog.MeterQuery{Where: where, Also: also}, oncelog.Linearizable)
			})
		}
		four, one := readWith(true), readWith(false)
		inTurns(b, four, one)
		reportRatio(b, "four", four, "one", one)
	})
}

// fourAmounts publishes batches of events that have four numbers.
func (s *subject) fourAmounts(customers int) *workload {
	return s.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		last := s.sent.Add(batchEvents)
		for n := last - batchEvents + 1; n <= last; n++ {
			dst = strconv.AppendInt(append(dst, `,{"topic":"`+rig.UsageTopic+`","source":"api","event_id":"r`...), n, 10)
			dst = appendUsage(append(dst, `","timestamp":"`+usageTime+`","payload":`...), n, customers)
			dst = strconv.AppendInt(append(dst[:len(dst)-1], `,"input":`...), n*31%7993, 10)
			dst = strconv.AppendInt(append(dst, `,"output":`...), n*17%1999, 10)
			dst = strconv.AppendInt(append(dst, `,"usd":0.`...), 100_000+n*7919%899_981, 10)
			dst = append(dst, "}}"...)
		}
		dst[0] = '['
		return append(dst, ']')
	})
}
