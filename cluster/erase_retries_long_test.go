//go:build long

package cluster

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// eraseASecret publishes an event with secretMark, erases it, and waits for the purge.
func eraseASecret(tb testing.TB, c *Cluster, log *client.Client) oncelog.Event {
	tb.Helper()
	secret := anEvent(secretTopic, "1")
	secret.Payload = fmt.Appendf(nil, `{"password":%q}`, secretMark)
	receipt, err := log.Publish(tb.Context(), secret)
	require.NoError(tb, err)
	_, err = log.Erase(tb.Context(), oncelog.Erasure{IDs: []uint64{receipt.ID}})
	require.NoError(tb, err)
	c.awaitPurged(tb)
	return secret
}

// The earlier version doesn't notice retries. A single upgraded follower makes all nodes purge them.
func TestRetriesArePurgedNextToAnEarlierVersion(t *testing.T) {
	t.Parallel()
	earlier, ctx := beforeMeters.build(t), t.Context()
	c, err := StartProcesses(ctx, earlier, Options{Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	upgraded := c.nodes[0] // the node that awaitPurged asks
	require.NoError(t, upgraded.Stop(ctx))
	upgraded.spec.Binary = nodetest.Program(t)
	require.NoError(t, c.Start(ctx))
	require.NotSame(t, upgraded, c.mustLead(t))
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()

	secret := eraseASecret(t, c, log)
	for _, n := range c.nodes {
		receipt, err := n.Client().Publish(ctx, secret)
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipt.Status)
	}
	require.NoError(t, c.Check(ctx), "the digests after the retries")
	pending, err := c.pending(ctx)
	require.NoError(t, err)
	require.Len(t, pending, len(c.nodes))
	c.awaitPurged(t)
	require.NoError(t, c.Check(ctx), "the digests after the purge")
	all, err := log.Erasures(ctx)
	require.NoError(t, err)
	require.Len(t, all.Recent, 1, "the purge isn't listed as a request")

	require.NoError(t, c.Stop(ctx))
	for _, n := range c.nodes {
		require.Empty(t, filesWith(t, n.Dir(), secretMark), n.Name())
	}
	out, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", upgraded.Dir()).CombinedOutput()
	require.NoError(t, err, "the earlier version must still accept the directory: %s", out)
}
