//go:build long

package scenarios

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// saturatedVariable is how long to saturate the machine, such as "10m". The test forbids
// elections only if this is set, because other programs on the machine can cause them.
const saturatedVariable = "ONCELOG_SATURATED"

// The nodes, their publishers and other processes together need more CPU time than the machine has.
// No leader may be replaced because it's slow, and the counters must be exact.
func TestSaturatedNodesKeepTheirLeader(t *testing.T) {
	c := profiledWith(t, cluster.Options{SlowHandover: true})
	length, asked := 3*time.Second, false
	if text := os.Getenv(saturatedVariable); text != "" {
		var err error
		length, err = time.ParseDuration(text)
		require.NoError(t, err, saturatedVariable)
		asked = true
	}
	for range rig.BusyProcesses {
		rig.StartBusy(t)
	}
	before, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	all, err := c.Client(client.WithoutPreferringLeader())
	require.NoError(t, err)
	t.Cleanup(all.Close)
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events, cfg.Duration, cfg.Concurrency, cfg.Batch = 0, length, 64, 100
	load, err := loadgen.New(cfg, all)
	require.NoError(t, err)

	report := load.Run(t.Context())
	require.True(t, report.OK(), "%+v", report)
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	acked, stored, again := uint64(report.Stored+report.Duplicates), uint64(report.Stored), uint64(report.ResentEvents)
	for _, s := range stats {
		require.Equal(t, stats[0].Digest, s.Digest, s.Node)
		require.GreaterOrEqual(t, s.Received, acked, s.Node)
		require.LessOrEqual(t, s.Received, acked+again, s.Node)
		require.GreaterOrEqual(t, s.Unique, stored, s.Node)
		require.LessOrEqual(t, s.Unique, stored+again, s.Node)
	}
	elections := stats[0].Term - before[0].Term
	t.Logf("%s: %.0f events/s beside %d busy processes, p99.9 %.0f ms, worst %.0f ms, %d requests sent again, %d elections",
		length, report.EventsPerSecond, rig.BusyProcesses, report.Latency.P999, report.Latency.Max, report.Resent, elections)
	if asked {
		require.Zero(t, elections, "elections")
	}
}
