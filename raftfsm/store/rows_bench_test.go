package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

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
