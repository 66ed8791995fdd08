package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// BenchmarkRowSize measures the disk space of a meter's compacted rows, if each customer has one month, or twelve.
// A customer's name has 16 random hexadecimal digits. Use -benchtime 1x.
func BenchmarkRowSize(b *testing.B) {
	const rows = 500_000
	monthly, err := meter.Decode(1, []byte(`{"name":"m","topics":["*"],"sum":"n","by":["c"],"window":"month","zone":"UTC","offsets":[{}]}`))
	require.NoError(b, err)
	for _, months := range []int{1, 12} {
		b.Run(fmt.Sprint("months=", months), func(b *testing.B) {
			s, random := benchStore(b), rand.New(rand.NewPCG(1, 2))
			play(b, s, changing(MeterChange{Create: monthly}))
			for range rows / months / benchBatch {
				play(b, s, newCustomers(random, months))
			}
			counted, _, err := s.CountRows(b.Context(), 1, rows)
			require.NoError(b, err)
			b.ReportMetric(float64(compactedRowBytes(b, s))/float64(counted), "B/row")
		})
	}
}

// newCustomers returns a step in which benchBatch new customers have one event in each of some months.
func newCustomers(random *rand.Rand, months int) (step Step) {
	for range benchBatch {
		customer := fmt.Sprintf("%016x", random.Uint64())
		for month := range months {
			e := event("usage", fmt.Sprint(customer, "/", month), fmt.Sprintf(`{"c":%q,"n":%d}`, customer, random.IntN(1_000_000)))
			e.Timestamp = e.Timestamp.AddDate(0, month, 0)
			step.Records = AppendRecord(step.Records, e)
		}
	}
	return step
}

func compactedRowBytes(b *testing.B, s *Store) uint64 {
	start, end := []byte{kindRow}, layout.KeyAfter(kindRow)
	_, err := s.Flush()
	require.NoError(b, err)
	require.NoError(b, s.gen.compact(b.Context(), start, end))
	size, err := s.gen.db.EstimateDiskUsage(start, end)
	require.NoError(b, err)
	return size
}

// BenchmarkFirstEvents measures the CPU time of the first 160,000 events after a start, with and without the pass that
// warms the cache of rows. Each of 100,000 customers has a row in three meters. The aim is a ratio of at most 0.6. Use
// -benchtime 1x.
func BenchmarkFirstEvents(b *testing.B) {
	const customers, events = 100_000, 160_000
	dir, random := b.TempDir(), rand.New(rand.NewPCG(1, 2))
	s, err := Open(dir, Options{})
	require.NoError(b, err)
	play(b, s, eachKindOfRow(b, "month"))
	for round := range 5 {
		for some := range slices.Chunk(random.Perm(customers), benchBatch) {
			play(b, s, usageOf(fmt.Sprint(round, "/", some[0]), 0, some))
		}
	}
	require.NoError(b, s.Close())
	var steps []Step
	for i := range events / benchBatch {
		steps = append(steps, usageOf(fmt.Sprint("next", i), 0, random.Perm(customers)[:benchBatch]))
	}

	var cold, warmed time.Duration
	for b.Loop() {
		cold += timeAfterStart(b, dir, steps, skipWarming)
		warmed += timeAfterStart(b, dir, steps, func(testing.TB, *Store) {})
	}
	b.ReportMetric(float64(cold.Milliseconds())/float64(b.N), "cold-cpu-ms")
	b.ReportMetric(float64(warmed.Milliseconds())/float64(b.N), "warmed-cpu-ms")
	b.ReportMetric(float64(warmed)/float64(cold), "ratio")
}

// timeAfterStart opens a copy of a store, and returns the process's CPU time while it applies some steps.
func timeAfterStart(b *testing.B, dir string, steps []Step, prepare func(testing.TB, *Store)) time.Duration {
	copied := b.TempDir()
	require.NoError(b, os.CopyFS(copied, os.DirFS(dir)))
	s, err := Open(copied, Options{})
	require.NoError(b, err)
	prepare(b, s)
	begin := cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID)
	for _, step := range steps {
		play(b, s, step)
	}
	took := cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID) - begin
	require.NoError(b, s.Close())
	return took
}
