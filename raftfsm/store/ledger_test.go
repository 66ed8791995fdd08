package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// The steps whose work grows with the ledger, with the most holds and limits, and a customer for each hold.
func BenchmarkFullLedger(b *testing.B) {
	for b.Loop() {
		s := openStore(b, vfs.NewMem())
		write := func(steps ...Step) float64 {
			begin := time.Now()
			require.NoError(b, s.Write(RaftPosition{Index: s.Applied().Index + 1, Term: 1}, steps, noMeta))
			return time.Since(begin).Seconds()
		}
		var limits []meter.Limit
		for n := uint32(1); n <= oncelog.MaxLimits; n++ {
			write(changing(MeterChange{Create: newMeter(b, n)}))
			limits = append(limits, meter.Limit{Meter: n, Most: eval.AmountOf(12)})
		}
		customers := make([]string, 1000)
		for batch := range meter.MaxHolds / len(customers) {
			var all meter.Limits
			for i := range customers {
				customers[i], all = fmt.Sprint(batch, "-", i), all.Append(limits)
			}
			step := holding("usage", fmt.Sprint(batch, "-"), uint64(batch), 1000, customers...)
			step.Limits, step.Outcomes = all, new([]Outcome)
			write(step)
		}
		require.Equal(b, uint64(meter.MaxHolds), s.Holds().Open())
		s.metering.unload() // as after a start
		b.ReportMetric(write(), "s-load")
		b.ReportMetric(write(changing(MeterChange{Forget: meter.PrefixOf(1).With("0-0")})), "s-forget")
		b.ReportMetric(write(changing(MeterChange{Remove: 1})), "s-remove")
	}
}
