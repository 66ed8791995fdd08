//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const sixColumns = `columns = ["customer", "model", "status", "input_tokens", "output_tokens", "usd"]`

// Publishing on three nodes with six columns, next to three without. Each turn has new nodes, and its CPU time
// includes the columns that they build afterward.
func BenchmarkColumnsPublishing(b *testing.B) {
	for _, load := range []struct {
		name          string
		workers, size int
	}{{"batches", batchers, batchEvents}, {"singles", callers, 1}} {
		b.Run(load.name, func(b *testing.B) {
			publish := func(settings ...string) turnResult {
				s := startSubject(b, nodetest.Program(b), 3, settings...)
				defer s.discard(b)
				w := s.pricedCalls(load.workers, load.size, time.Millisecond)
				before := cpuSeconds(b, s.Cluster)
				w.runFor(b, turnLength(b))
				s.awaitColumns(b)
				used := cpuSeconds(b, s.Cluster) - before
				totals, err := s.log.Aggregate(b.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
				require.NoError(b, err)
				require.EqualValues(b, w.count.Load(), totals.Count)
				return turnResult{"events/s": w.rate(), "cpu-µs/event": used * 1e6 / float64(totals.Count), "MiB": s.peakMiB(b)}
			}
			compareSides(b, "columns", func() turnResult { return publish(sixColumns) }, "plain", func() turnResult { return publish() })
		})
	}
}

// A small customer's total from a node with the index and columns, next to PostgreSQL with a B-tree.
func BenchmarkColumnsOfOneCustomer(b *testing.B) {
	events := benchSize(b, eventsVariable, 5_000_000)
	s := startWithCalls(b, events, manyCustomers)
	sql := sqlCalls{startPostgres(b, fmt.Sprintf(callsSQL, manyCustomers, s.sent.Load()))[0]}
	rig.Spec(s.Nodes()[0]).Columns = []string{"customer", "model", "status", "tokens"}
	s.restartWithIndex(b, "customer")
	s.awaitColumns(b)
	requireSameTotals(b, s, sql, customerOf(1, manyCustomers))
	asking := func(log callLog) func() turnResult {
		return func() turnResult {
			w := askingFor("", models, log.byModel)
			w.runFor(b, turnLength(b))
			return turnResult{"ms/total": 1000 / w.rate()}
		}
	}
	compareSides(b, "columns", asking(s), "postgres", asking(sql))
}

func requireSameTotals(b *testing.B, s *subject, sql sqlCalls, customer string) {
	rows, err := sql.Query(b.Context(), `SELECT concat_ws(' ', payload->>'model', count(*), sum((payload->'tokens')::numeric))
		FROM calls WHERE payload->>'customer' = $1 GROUP BY payload->>'model'`, customer)
	require.NoError(b, err)
	want, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(b, err)
	a := oncelog.Aggregation{Query: callsOf(customer), By: []string{"model"}, Functions: []oncelog.Function{oncelog.Sum.Of("tokens")}}
	totals, err := s.log.Aggregate(b.Context(), a, oncelog.Linearizable)
	require.NoError(b, err)
	var got []string
	for _, row := range totals.Rows {
		got = append(got, fmt.Sprint(row.By[0], " ", row.Count, " ", row.Values[0]))
	}
	require.ElementsMatch(b, want, got)
}

// One customer is erased from a log of 60 days, which drops nearly all columns. The last week's total counts as
// fast again once it takes at most twice as long as before. Run it with -benchtime 1x.
func BenchmarkColumnsAfterAnErasure(b *testing.B) {
	const day = 24 * time.Hour
	events := benchSize(b, eventsVariable, 100_000_000)
	s := startSubject(b, nodetest.Program(b), 1, sixColumns)
	w := s.pricedCalls(batchers, batchEvents, 60*day/time.Duration(events))
	w.most = int64(events)
	require.NoError(b, w.run(b.Context()))
	s.awaitColumns(b)

	lastWeek := func(ctx context.Context, where ...string) ([]oncelog.Row, error) {
		totals, err := s.log.Aggregate(ctx, oncelog.Aggregation{
			Query: oncelog.Query{Topics: []string{rig.UsageTopic}, Since: firstCall.Add(53 * day), Where: where},
			By:    []string{"model"}, Window: "day", Functions: []oncelog.Function{oncelog.Sum.Of("usd")},
		}, oncelog.Linearizable)
		return totals.Rows, err
	}
	medianSeconds := func() float64 {
		var seconds []float64
		for range 5 {
			begun := time.Now()
			_, err := lastWeek(b.Context())
			require.NoError(b, err)
			seconds = append(seconds, time.Since(begun).Seconds())
		}
		return bench.SpreadOf(seconds).Median
	}
	want, err := lastWeek(b.Context(), "customer!=c1")
	require.NoError(b, err)
	usual := medianSeconds()

	begun := time.Now()
	l := &largeLog{subject: s, node: s.Nodes()[0]}
	l.command(b, "erase", "--topic", rig.UsageTopic, "--where", "customer=c1", "--reason", "benchmark", "--yes", "--wait")
	purged := time.Now()
	for {
		// A slow total is canceled, because its scan would take the cores from the columns' builder.
		ctx, cancel := context.WithTimeout(b.Context(), time.Duration(2*usual*float64(time.Second)))
		got, err := lastWeek(ctx)
		cancel()
		if err == nil {
			require.Equal(b, want, got)
			break
		}
		require.Less(b, time.Since(purged), 10*time.Minute, "the total is still slow: %v", err)
		sleep.For(b.Context(), time.Second)
	}
	b.ReportMetric(time.Since(purged).Seconds(), "s/fast-again")
	b.ReportMetric(purged.Sub(begun).Seconds(), "s/erasure")
	b.ReportMetric(1000*usual, "ms/total-before")
	b.ReportMetric(1000*medianSeconds(), "ms/total-after")
	b.ReportMetric(0, "ns/op")
}

// awaitColumns waits until the nodes are idle, so they have built their columns and ended their compactions.
func (s *subject) awaitColumns(b *testing.B) {
	const pause = 1500 * time.Millisecond // a node looks for new events once per second
	for {
		before := cpuSeconds(b, s.Cluster)
		sleep.For(b.Context(), pause)
		if cpuSeconds(b, s.Cluster)-before < pause.Seconds()/10 {
			return
		}
	}
}

var firstCall = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// pricedCalls publishes events with the fields of sixColumns. apart is the time between their timestamps.
func (s *subject) pricedCalls(workers, size int, apart time.Duration) *workload {
	if size == 1 {
		return s.posting(workers, 1, "/publish", func(dst []byte) []byte { return appendPricedCall(dst, s.sent.Add(1), apart) })
	}
	return s.posting(workers, size, "/publish/batch", func(dst []byte) []byte {
		last := s.sent.Add(int64(size))
		for n := last - int64(size) + 1; n <= last; n++ {
			dst = appendPricedCall(append(dst, ','), n, apart)
		}
		dst[0] = '['
		return append(dst, ']')
	})
}

func appendPricedCall(dst []byte, n int64, apart time.Duration) []byte {
	at := firstCall.Add(time.Duration(n) * apart).Truncate(time.Millisecond)
	dst = strconv.AppendInt(append(dst, `{"topic":"`+rig.UsageTopic+`","source":"api","event_id":"r`...), n, 10)
	dst = at.AppendFormat(append(dst, `","timestamp":"`...), time.RFC3339Nano)
	dst = append(append(dst, `","payload":{"customer":"`...), customerOf(n, manyCustomers)...)
	dst = strconv.AppendInt(append(dst, `","model":"m`...), n%models, 10)
	dst = strconv.AppendInt(append(dst, `","status":200,"input_tokens":`...), n*31%7993, 10)
	dst = strconv.AppendInt(append(dst, `,"output_tokens":`...), n*17%1999, 10)
	dst = strconv.AppendInt(append(dst, `,"usd":"0.`...), 100_000+n*7919%899_981, 10)
	return append(dst, `"}}`...)
}
