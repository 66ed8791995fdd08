package node

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestRetentionWaitsForNewMeters(t *testing.T) {
	t.Parallel()
	const events = 16_000
	n, ctx := start(t, testNode(t, "alone")), t.Context()
	awaitReady(t, n)
	for i := 0; i < events; i += 500 {
		var batch []oncelog.Event
		for j := range 500 {
			batch = append(batch, usageEvent(strconv.Itoa(i+j), "acme", 1, ""))
		}
		_, err := n.service().PublishBatch(ctx, batch)
		require.NoError(t, err)
	}
	for i := range 12 {
		_, _, err := n.meters.CreateMeter(ctx, oncelog.Meter{Name: fmt.Sprint("m", i), Topics: []string{"us*"}})
		require.NoError(t, err)
	}
	require.NoError(t, n.retention.Set(ctx, oncelog.RetentionRule{MaxEvents: 1}))
	for deadline, retained := time.Now().Add(time.Minute), uint64(events); retained == events; {
		require.NoError(t, n.retention.Work(ctx))
		stats, err := n.service().Stats(ctx, oncelog.Linearizable)
		require.NoError(t, err)
		require.True(t, time.Now().Before(deadline), "retention never continued")
		retained = stats.Retained
	}
	require.Eventually(t, func() bool {
		last, err := n.meters.Meter(ctx, "m11", oncelog.Linearizable)
		return err == nil && last.Ready
	}, time.Minute, 10*time.Millisecond)
	for i := range 12 {
		totals, err := n.local().MeterTotals(ctx, fmt.Sprint("m", i), oncelog.MeterQuery{}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, uint64(events), totals.Count)
	}
}
