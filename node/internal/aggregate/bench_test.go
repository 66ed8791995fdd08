package aggregate

import (
	"encoding/binary"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

var benchEvents = flag.Int("events", 5_000_000, "number of events in the benchmarks")

// rounds is how often a benchmark repeats each measurement. It reports the median.
const rounds = 3

// usage returns the events of a month of API calls by 1,000 customers. A payload has about 200 bytes.
// The billed field is near its end, so that a scan can skip little.
func usage(n int) func(i int) oncelog.Event {
	start, interval := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), 30*24*time.Hour/time.Duration(n)
	return func(i int) oncelog.Event {
		random := rand.New(rand.NewPCG(47, uint64(i)))
		var id uuid.UUID
		binary.BigEndian.PutUint64(id[:], random.Uint64())
		binary.BigEndian.PutUint64(id[8:], random.Uint64())
		pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
		return oncelog.Event{
			Topic: "usage", EventID: id.String(), Source: "gateway", Timestamp: start.Add(time.Duration(i) * interval),
			Payload: fmt.Appendf(make([]byte, 0, 256),
				`{"trace":"%016x","customer":"customer-%03d","user":"user-%05d","model":"%s","region":"%s",`+
					`"path":"/v1/chat/completions","stream":%s,"status":%s,"ms":%d,"tokens":%d,"cached":false}`,
				random.Uint64(), random.IntN(1000), random.IntN(50_000), pick("small-2026-03", "large-2026-09"), pick("eu-west-1", "us-east-2", "ap-south-1"),
				pick("true", "false"), pick("200", "200", "200", "200", "200", "200", "200", "201", "429", "500"), random.IntN(3000), random.IntN(8000)),
		}
	}
}

// billing is the sum of tokens by customer and day, of the events that meet a condition.
func billing(where string) oncelog.Aggregation {
	return oncelog.Aggregation{
		Query:     oncelog.Query{Topics: []string{"usage"}, Where: []string{where}},
		Functions: []oncelog.Function{oncelog.Sum.Of("tokens")}, By: []string{"customer"}, Window: "day",
	}
}

// usageStore returns a store on disk with n usage events, published in batches of a size.
func usageStore(b *testing.B, n, batch int) *store.Store {
	return storeWith(b, store.Options{}, n, batch, usage(n))
}

func storeWith(b *testing.B, o store.Options, n, batch int, event func(i int) oncelog.Event) *store.Store {
	s, err := store.Open(b.TempDir(), o)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, s.Close()) })
	write(b, s, n, batch, event)
	_, err = s.Flush()
	require.NoError(b, err)
	// Wait for the compactions, which would count as the scans' time.
	require.Eventually(b, func() bool {
		before := cpuTime()
		time.Sleep(200 * time.Millisecond)
		return cpuTime()-before < 10*time.Millisecond
	}, 5*time.Minute, time.Millisecond)
	return s
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// timings contains the elapsed time and the CPU time of each round. On a busy machine, only the CPU
// time means anything.
type timings struct{ elapsed, cpu []time.Duration }

// add measures one round. cpu returns the CPU time of the process that does the work.
func (t *timings) add(cpu func() time.Duration, do func()) {
	start, before := time.Now(), cpu()
	do()
	t.elapsed, t.cpu = append(t.elapsed, time.Since(start)), append(t.cpu, cpu()-before)
}

// median returns the median in seconds.
func median(of []time.Duration) float64 { return slices.Sorted(slices.Values(of))[len(of)/2].Seconds() }

// digest is the number of rows of a result, and the sum of their first values.
type digest struct{ rows, total int64 }

// digestOf runs an aggregation and reads all of its rows.
func digestOf(b *testing.B, r *Runner, a oncelog.Aggregation) (d digest, err error) {
	err = r.Run(b.Context(), a, func(_ oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		for row := range rows {
			value, err := strconv.ParseInt(row.Values[0].Text, 10, 64)
			if err != nil {
				return err
			}
			d.rows, d.total = d.rows+1, d.total+value
		}
		return nil
	})
	return d, err
}

func mustDigest(b *testing.B, r *Runner, a oncelog.Aggregation) digest {
	d, err := digestOf(b, r, a)
	require.NoError(b, err)
	return d
}

// peakMiB returns by how much the heap grows while do runs, including its garbage. The collector runs
// as often as in a node.
func peakMiB(do func()) float64 {
	defer debug.SetGCPercent(debug.SetGCPercent(75))
	heap := func() uint64 {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC()
	before, peak, done := heap(), uint64(0), make(chan struct{})
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for {
			select {
			case <-time.After(2 * time.Millisecond):
				peak = max(peak, heap())
			case <-done:
				return
			}
		}
	})
	do()
	close(done)
	sampler.Wait()
	return float64(max(peak, before)-before) / (1 << 20)
}

// BenchmarkScan is for profiles. Other programs affect its CPU time less than the elapsed time.
func BenchmarkScan(b *testing.B) {
	n := *benchEvents / 5
	for _, batch := range []int{1000, 1} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			s := usageStore(b, n, batch)
			r := NewRunner(s)
			of := func(a oncelog.Aggregation) func(*testing.B) { return func(b *testing.B) { mustDigest(b, r, a) } }
			read := func(q oncelog.Query) func(*testing.B) {
				return func(b *testing.B) {
					for record, err := range s.Events(b.Context(), q) {
						b.Fatal(record, err)
					}
				}
			}
			for _, c := range []struct {
				name string
				run  func(*testing.B)
			}{
				{"billing", of(billing("status<400"))},
				{"nothing", of(billing("status=999"))},
				{"distinct", of(oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Distinct.Of("user")}, By: []string{"region"}})},
				{"where", read(oncelog.Query{Where: []string{"status=999"}})},
				{"search", read(oncelog.Query{Search: []string{"timeout"}})},
				{"by-time", read(oncelog.Query{Where: []string{"status=999"}, Order: oncelog.ByTimeDescending})},
			} {
				b.Run(c.name, func(b *testing.B) {
					before := cpuTime()
					for b.Loop() {
						c.run(b)
					}
					b.ReportMetric(float64(cpuTime()-before)/float64(n*b.N), "cpu-ns/event")
				})
			}
		})
	}
}

// BenchmarkOneAtATime scans events that were published one at a time, in turns with the same events from batches.
func BenchmarkOneAtATime(b *testing.B) {
	n := *benchEvents / 5
	singles, batches := NewRunner(usageStore(b, n, 1)), NewRunner(usageStore(b, n, 1000))
	var singly, batched timings
	for b.Loop() {
		var got, want digest
		singly.add(cpuTime, func() { got = mustDigest(b, singles, billing("status<400")) })
		batched.add(cpuTime, func() { want = mustDigest(b, batches, billing("status<400")) })
		require.Equal(b, want, got)
	}
	b.ReportMetric(float64(n)/1e6/median(singly.elapsed), "M/s-singles")
	b.ReportMetric(float64(n)/1e6/median(batched.elapsed), "M/s-batches")
	b.ReportMetric(median(batched.elapsed)/median(singly.elapsed), "singles/batches")
	b.ReportMetric(median(batched.cpu)/median(singly.cpu), "singles/batches-by-CPU")
}

// BenchmarkTenTimesTheEvents compares two stores whose totals have the same 30,000 rows.
func BenchmarkTenTimesTheEvents(b *testing.B) {
	runners := []*Runner{NewRunner(usageStore(b, *benchEvents/10, 1000)), NewRunner(usageStore(b, *benchEvents, 1000))}
	for b.Loop() {
		var times [2]timings
		var peaks [2]float64
		for range rounds {
			for i, r := range runners {
				times[i].add(cpuTime, func() { mustDigest(b, r, billing("status<400")) })
				peaks[i] = max(peaks[i], peakMiB(func() { mustDigest(b, r, billing("status<400")) }))
			}
		}
		b.ReportMetric(median(times[1].elapsed)/median(times[0].elapsed), "times-as-long")
		b.ReportMetric(median(times[1].cpu)/median(times[0].cpu), "times-the-CPU")
		b.ReportMetric(peaks[0], "MiB-small")
		b.ReportMetric(peaks[1], "MiB-large")
	}
}

// BenchmarkLimits runs the largest aggregations that are promised to fit, and an aggregation beyond them.
func BenchmarkLimits(b *testing.B) {
	n := *benchEvents
	r := NewRunner(usageStore(b, n, 1000))
	rowPerEvent := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of("tokens")}, By: []string{"event_id"}, Window: "hour"}
	measure := func(name string, run func(b *testing.B)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(peakMiB(func() { run(b) }), "MiB")
			}
		})
	}
	measure("rows", func(b *testing.B) {
		a := rowPerEvent
		a.Before = uint64(n/5 + 1)
		require.EqualValues(b, n/5, mustDigest(b, r, a).rows)
	})
	measure("distinct", func(b *testing.B) {
		a := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Distinct.Of("event_id")}}
		require.EqualValues(b, n, mustDigest(b, r, a).total)
	})
	measure("refused", func(b *testing.B) {
		_, err := digestOf(b, r, rowPerEvent)
		require.ErrorIs(b, err, oncelog.ErrTooManyGroups)
	})
}
