//go:build long

package benchmarks

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Batches at full speed next to a consumer that selects one event in 100,000, in turns with a cluster
// without a consumer. A retention rule removes all but the last two million events.
func BenchmarkRareEvents(b *testing.B) {
	const customers = 100_000 // each has one event in that many
	filtered, plain := startSubject(b, nodetest.Program(b), 3), startSubject(b, nodetest.Program(b), 3)
	for _, s := range []*subject{filtered, plain} {
		require.NoError(b, s.log.SetRetention(b.Context(), oncelog.RetentionRule{Topic: "us*", MaxEvents: 2_000_000}))
	}
	consumer, err := filtered.log.Consumer(b.Context(), "rare", oncelog.ConsumerSettings{Where: []string{"customer=c0"}})
	require.NoError(b, err)

	var mu sync.Mutex // guards delays
	delays := make(map[uint64]time.Duration)
	working, stop := context.WithCancel(b.Context())
	defer stop()
	var worker errgroup.Group
	worker.Go(func() error {
		return consumer.Run(working, func(_ context.Context, e client.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			delays[e.ID] = time.Since(e.ProcessedAt)
			return nil
		})
	})
	with, without := filtered.batches(customers), plain.batches(customers)
	inTurns(b, with, without)
	require.Eventually(b, func() bool {
		state, err := filtered.log.ConsumerState(b.Context(), "rare")
		return err == nil && state.Lag == 0 && state.Done == uint64(filtered.sent.Load())
	}, rig.Patience, 10*time.Millisecond, "the lag returns to 0")
	stop()
	require.NoError(b, worker.Wait())

	require.Len(b, delays, int(filtered.sent.Load()/customers))
	var longest time.Duration
	for _, delay := range delays {
		longest = max(longest, delay)
	}
	reportRatio(b, "consumer", with, "plain", without)
	b.ReportMetric(float64(len(delays)), "delivered")
	b.ReportMetric(float64(longest.Milliseconds()), "ms-longest-delay")
}
