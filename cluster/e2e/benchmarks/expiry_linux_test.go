//go:build long

package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Each event adds a row to each of expiringMeters, which is the most that removing must keep up with.
const expiringMeters = 4

// A node whose meters have removed 50 million rows, next to a node with the same events, but new meters.
// Seconds stand in for minutes.
func BenchmarkMeterThatExpires(b *testing.B) {
	events := int64(benchSize(b, eventsVariable, 50_000_000/expiringMeters))
	old, young := startSubject(b, nodetest.Program(b), 1), startSubject(b, nodetest.Program(b), 1)
	young.untilSent(b, events)
	old.createExpiring(b)
	for _, part := range []int64{10, 2, 1} {
		old.untilSent(b, events/part)
		b.Logf("%d million rows: %s", old.sent.Load()*expiringMeters/1e6, old.describeExpiry(b))
	}
	young.createExpiring(b)
	aged, fresh := old.currentCalls(), young.currentCalls()
	inTurns(b, aged, fresh)
	reportRatio(b, "old", aged, "new", fresh)
	b.ReportMetric(old.residentMiB(b), "old-MiB")
	b.ReportMetric(young.residentMiB(b), "new-MiB")
	b.ReportMetric(old.storeMiB(b), "old-store-MiB")
	b.ReportMetric(young.storeMiB(b), "new-store-MiB")
}

func (s *subject) createExpiring(b *testing.B) {
	for i := range expiringMeters {
		s.create(b, oncelog.Meter{
			Name: fmt.Sprint("rate", i), Topics: []string{rig.UsageTopic}, Sum: "tokens", By: []string{"customer"}, Window: "1s", Keep: "2s",
		})
	}
}

func (s *subject) untilSent(b *testing.B, events int64) {
	w := s.currentCalls()
	w.most = max(1, events-s.sent.Load())
	require.NoError(b, w.run(b.Context()))
}

// currentCalls publishes batches with the current time. No customer has two events in a second.
func (s *subject) currentCalls() *workload {
	return s.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		last, now := s.sent.Add(batchEvents), time.Now().UTC().Format(time.RFC3339)
		for n := last - batchEvents + 1; n <= last; n++ {
			dst = strconv.AppendInt(append(dst, `,{"topic":"`+rig.UsageTopic+`","source":"api","event_id":"r`...), n, 10)
			dst = append(append(append(dst, `","timestamp":"`...), now...), `","payload":`...)
			dst = append(appendUsage(dst, n, 1_000_000), '}')
		}
		dst[0] = '['
		return append(dst, ']')
	})
}

// describeExpiry also measures how long it takes to remove the remaining rows.
func (s *subject) describeExpiry(b *testing.B) string {
	memory, store, begin := s.residentMiB(b), s.storeMiB(b), time.Now()
	require.NoError(b, s.Await(b.Context(), "the removal of all rows", func(ctx context.Context) error {
		all, err := s.log.Meters(ctx, oncelog.Linearizable)
		if err == nil && slices.ContainsFunc(all, func(m oncelog.MeterStatus) bool { return m.Rows == nil || *m.Rows > 0 }) {
			return errors.New("some are left")
		}
		return err
	}))
	return fmt.Sprintf("%.0f MiB of memory, %.0f MiB of disk; all rows are gone %.1f s later", memory, store, time.Since(begin).Seconds())
}

func (s *subject) residentMiB(b *testing.B) float64 {
	p, err := procfs.NewProc(s.Alive()[0].PID())
	require.NoError(b, err)
	status, err := p.NewStatus()
	require.NoError(b, err)
	return float64(status.RssAnon) / (1 << 20)
}

func (s *subject) storeMiB(b *testing.B) float64 {
	view, err := s.log.Cluster(b.Context())
	require.NoError(b, err)
	return float64(view.Nodes[0].StoreBytes) / (1 << 20)
}
