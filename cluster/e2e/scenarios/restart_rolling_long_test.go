//go:build long

package scenarios

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// rollsVariable is how many times to restart all nodes.
const rollsVariable = "ONCELOG_ROLLS"

// Restarts all nodes one after another under load. Clients that know all nodes and retry must not
// see an error.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := profiled(t)
	rolls, report := rig.NumberFromEnv(t, rollsVariable, 1), newFailovers("node restarted in order")
	for roll := range rolls {
		runs := rollUnderLoad(t, c)
		report.Runs = append(report.Runs, runs...)
		t.Logf("roll %d: %+v", roll+1, runs)
	}
	report.log(t)
}

// rollUnderLoad restarts all nodes, and returns how each restart affected clients.
func rollUnderLoad(t *testing.T, c *cluster.Cluster) (runs []failover) {
	t.Helper()
	const between = 500
	tr := newTrial(t, c, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		for _, n := range c.Nodes() {
			var f failover
			tr.meter.ResetGap()
			since := time.Now()
			require.NoError(t, n.Stop(ctx))
			require.NoError(t, n.Start())
			require.NoError(t, c.WaitReady(ctx))
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+between), "writes go on")
			f.Gap = float64(tr.meter.LongestGap()) / float64(time.Millisecond)
			f.steps(t, c.Nodes(), since)
			runs = append(runs, f)
		}
	})
	tr.verify(t, report)
	return runs
}

// A node loses all its data, and a new node starts under the same name. Clients of the other nodes
// must not see an error, and there must be three voters again.
func TestNodeGoneForGoodIsReplaced(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	gone, err := c.Leader(t.Context())
	require.NoError(t, err)
	survivors := rig.Others(c, gone)
	const between = 500
	tr := newTrialOnce(t, c, survivors, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		old, err := rig.NodeID(gone)
		require.NoError(t, err)
		require.NoError(t, gone.Kill())
		require.NoError(t, os.RemoveAll(gone.Dir()))
		require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+between), "the survivors go on")
		require.NoError(t, gone.Start())
		replaced := time.Now()
		require.NoError(t, c.Await(ctx, "the new node to vote in the old one's place", func(ctx context.Context) error {
			return poll.Each(c.Alive(), func(n *cluster.Node) error { return rig.CheckVotes(ctx, n, c.Nodes(), old) })
		}))
		t.Logf("replaced after %s", time.Since(replaced).Round(time.Millisecond))
	})
	require.Empty(t, report.Errors, "clients of the survivors see no error")
	tr.verify(t, report)
	rig.RequireOneCluster(t, c)
}

// A deployment replaces one machine after another with an empty one, and only waits until that is ready.
func TestAllMachinesAreReplacedOneByOne(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	const between = 500
	tr := newTrial(t, c, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		for _, n := range c.Nodes() {
			require.NoError(t, n.Stop(ctx))
			require.NoError(t, os.RemoveAll(n.Dir()))
			require.NoError(t, n.Start())
			require.NoError(t, c.Await(ctx, n.Name()+" to be ready", func(ctx context.Context) error { return rig.CheckReady(ctx, n) }))
		}
		require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+between), "writes continue")
	})
	tr.verify(t, report)
	rig.RequireOneCluster(t, c)
}
