//go:build long

package scenarios

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// The earlier version doesn't notice retries. A single upgraded follower makes all nodes purge them.
func TestRetriesArePurgedNextToAnEarlierVersion(t *testing.T) {
	t.Parallel()
	earlier, ctx := releases.BeforeMeters.Build(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	upgraded := c.Nodes()[0] // the node that awaitPurged asks
	require.NoError(t, upgraded.Stop(ctx))
	rig.Spec(upgraded).Binary = nodetest.Program(t)
	require.NoError(t, c.Start(ctx))
	require.NotSame(t, upgraded, rig.Leader(t, c))
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()

	secret := rig.EraseASecret(t, c, log)
	for _, n := range c.Nodes() {
		receipt, err := n.Client().Publish(ctx, secret)
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipt.Status)
	}
	require.NoError(t, c.Check(ctx), "the digests after the retries")
	pending, err := rig.PendingPurges(ctx, c)
	require.NoError(t, err)
	require.Len(t, pending, len(c.Nodes()))
	rig.AwaitPurged(t, c)
	require.NoError(t, c.Check(ctx), "the digests after the purge")
	all, err := log.Erasures(ctx)
	require.NoError(t, err)
	require.Len(t, all.Recent, 1, "the purge isn't listed as a request")

	require.NoError(t, c.Stop(ctx))
	for _, n := range c.Nodes() {
		require.Empty(t, rig.FilesWith(t, n.Dir(), rig.SecretMark), n.Name())
	}
	out, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", upgraded.Dir()).CombinedOutput()
	require.NoError(t, err, "the earlier version must still accept the directory: %s", out)
}
