package aggregate

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

var callsBegin = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// calls returns the events of 60 days of API calls by 10,000 customers, with 100 users each.
func calls(n int) func(i int) oncelog.Event {
	interval := 60 * 24 * time.Hour / time.Duration(n)
	return func(i int) oncelog.Event {
		random := rand.New(rand.NewPCG(47, uint64(i)))
		customer := random.IntN(10_000)
		return oncelog.Event{
			Topic: "usage", EventID: fmt.Sprintf("%016x", i), Source: "gateway",
			Timestamp: callsBegin.Add(time.Duration(i) * interval).Truncate(time.Millisecond),
			Payload: fmt.Appendf(make([]byte, 0, 256),
				`{"customer":"cus_%06d","user":"u%[1]d-%d","model":"model-%d","path":"/v1/chat/completions","region":"eu-west-1",`+
					`"status":%d,"latency_ms":%d,"input_tokens":%d,"output_tokens":%d,"usd":"0.%06d"}`,
				customer, random.IntN(100), random.IntN(8), 200+random.IntN(25)/24*300,
				random.IntN(5000), random.IntN(9000), random.IntN(1500), random.IntN(400_000)),
		}
	}
}

// callsRunner returns a runner with columns for n calls, which were published in batches of a size.
func callsRunner(b *testing.B, n, batch int) *Runner {
	columns := []string{"customer", "user", "model", "status", "input_tokens", "output_tokens", "usd", "latency_ms"}
	r := NewRunner(storeWith(b, store.Options{Columns: columns}, n, batch, calls(n)))
	before := cpuTime()
	buildColumns(b, r)
	b.Logf("the columns took %d ns and %.1f bytes per event",
		(cpuTime()-before).Nanoseconds()/int64(n), float64(r.store.Coverage().Bytes)/float64(n))
	return r
}

type question struct {
	name string
	oncelog.Aggregation
}

func questions() []question {
	sums := []oncelog.Function{oncelog.Sum.Of("usd"), oncelog.Sum.Of("input_tokens"), oncelog.Sum.Of("output_tokens")}
	all := oncelog.Query{Topics: []string{"usage"}}
	month, good, one := all, all, all
	month.Since = callsBegin.AddDate(0, 1, 0)
	good.Where = []string{"status<400"}
	one.Where = []string{"customer=cus_000042"}
	return []question{
		{"month-by-customer", oncelog.Aggregation{Query: month, By: []string{"customer"}, Functions: sums}},
		{"day-and-model", oncelog.Aggregation{Query: good, By: []string{"model"}, Window: "day", Functions: sums}},
		{"one-customer", oncelog.Aggregation{Query: one, Window: "day", Functions: sums}},
		{"count-by-hour", oncelog.Aggregation{Query: all, Window: "hour"}},
		{"distinct", oncelog.Aggregation{Query: all, Window: "day", Functions: []oncelog.Function{oncelog.Distinct.Of("customer")}}},
		{"80000-rows", oncelog.Aggregation{Query: month, By: []string{"customer", "model"}, Functions: sums}},
		{"top-10", oncelog.Aggregation{Query: all, By: []string{"user"}, Top: 10, Functions: sums[:1]}},
		{"percentiles", oncelog.Aggregation{Query: all, By: []string{"model"}, Functions: []oncelog.Function{
			oncelog.P50.Of("latency_ms"), oncelog.P95.Of("latency_ms"), oncelog.P99.Of("latency_ms"),
		}}},
	}
}

func (q *question) ask(b *testing.B, r *Runner) {
	require.NoError(b, r.Run(b.Context(), q.Aggregation, func(totals oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		var count uint64
		for row := range rows {
			count += row.Count
		}
		require.Positive(b, count)
		require.Empty(b, totals.MissingColumns)
		return nil
	}))
}

// BenchmarkColumns is for profiles. The module cluster/e2e/interop/duckdb compares the same questions with DuckDB.
func BenchmarkColumns(b *testing.B) {
	r := callsRunner(b, *benchEvents, 1000)
	for _, q := range questions() {
		b.Run(q.name, func(b *testing.B) {
			before := cpuTime()
			for b.Loop() {
				q.ask(b, r)
			}
			b.ReportMetric(float64(cpuTime()-before)/1e6/float64(b.N), "cpu-ms")
		})
	}
}

// BenchmarkColumnsScale asks the first five questions of a tenth of the events, of as many that were published one
// at a time, and of all events, in turns.
func BenchmarkColumnsScale(b *testing.B) {
	n := *benchEvents
	runners := []*Runner{callsRunner(b, n/10, 1000), callsRunner(b, n/10, 1), callsRunner(b, n, 1000)}
	var times [3]timings
	var peaks [3]float64
	for b.Loop() {
		for i, r := range runners {
			askAll := func() {
				for _, q := range questions()[:5] {
					q.ask(b, r)
				}
			}
			times[i].add(cpuTime, askAll)
			peaks[i] = max(peaks[i], peakMiB(askAll))
		}
	}
	b.ReportMetric(median(times[1].cpu)/median(times[0].cpu), "singles/batches-CPU")
	b.ReportMetric(median(times[2].cpu)/median(times[0].cpu), "times-the-CPU")
	b.ReportMetric(median(times[2].elapsed)/median(times[0].elapsed), "times-as-long")
	b.ReportMetric(peaks[0], "MiB-small")
	b.ReportMetric(peaks[2], "MiB-large")
}
