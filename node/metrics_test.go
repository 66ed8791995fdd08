package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// metric returns the sum of a metric's values, or of a histogram's counts, over the series that
// have the label value value, or over all series if value is "".
func metric(t *testing.T, n *Node, name, value string) (sum float64) {
	t.Helper()
	families, err := n.metrics.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			matches := value == ""
			for _, l := range m.GetLabel() {
				matches = matches || l.GetValue() == value
			}
			if f.GetName() == name && matches {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return sum
}

// Events are counted by outcome, even if their publisher doesn't wait.
func TestPublishedEventsAreCounted(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	var free atomic.Uint64
	free.Store(1 << 40)
	c.free = func() (uint64, error) { return free.Load(), nil }
	n := start(t, c)
	awaitReady(t, n)
	count := func(outcome string) int { return int(metric(t, n, "oncelog_publish_events_total", outcome)) }
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("a"), someEvent("b"), someEvent("a")})
	require.NoError(t, err)
	other := someEvent("a")
	other.Payload = []byte(`{}`)
	_, err = n.Publish(t.Context(), other)
	require.ErrorIs(t, err, oncelog.ErrConflict)
	require.Equal(t, []int{2, 1, 1}, []int{count("stored"), count("duplicate"), count("conflict")})
	require.Equal(t, 2, int(metric(t, n, "oncelog_publish_duration_seconds", "")))

	require.NoError(t, n.enqueue([]oncelog.Event{someEvent("c")}))
	require.Eventually(t, func() bool { return count("stored") == 3 }, time.Minute, time.Millisecond)

	free.Store(1 << 20)
	require.Eventually(t, func() bool { return n.disk.Err() != nil }, time.Minute, time.Millisecond)
	_, err = n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("d"), someEvent("e")})
	require.ErrorIs(t, err, oncelog.ErrDiskFull)
	require.ErrorIs(t, n.enqueue([]oncelog.Event{someEvent("f")}), oncelog.ErrDiskFull)
	require.Equal(t, 3, count("refused"))
	require.Equal(t, 8, int(metric(t, n, "oncelog_publish_events_total", "")))
	require.Positive(t, metric(t, n, "oncelog_raft_log_write_duration_seconds", ""))
	require.Equal(t, 3, int(metric(t, n, "oncelog_store_events", "")))
	require.Equal(t, 1<<20, int(metric(t, n, "oncelog_disk_free_bytes", "")))
}

// Each remaining node counts a change of leader and the wait for the new leader.
func TestAChangeOfLeaderIsCounted(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		changes := func(n *Node) float64 { return metric(t, n, "oncelog_raft_leader_changes_total", "") }
		before := make(map[*Node]float64)
		for _, n := range nodes {
			before[n.Node] = changes(n.Node)
		}
		handOver(t, nodes[0].Node, "")
		for _, n := range nodes {
			require.Eventually(t, func() bool { return changes(n.Node) > before[n.Node] }, time.Minute, 10*time.Millisecond)
		}
		require.Equal(t, 3, int(metric(t, nodes[0].Node, "oncelog_cluster_voters", "")))
		require.Zero(t, metric(t, nodes[0].Node, "oncelog_cluster_digest_mismatches_total", ""))
	})
}
