//go:build long

package cluster

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// Only the leader runs this version. A node of 0.5.0 gets more from its log than that release
// would have kept. That release can then open the leader's directory.
func TestAnEarlierReleaseCatchesUpFromTheLog(t *testing.T) {
	earlier, ctx := beforeStatements.build(t), t.Context()
	// Another leader would send a copy, so a busy machine must not cause an election.
	c, err := NewProcesses(earlier, Options{Timeout: patience, Dir: t.TempDir(), RaftProfile: "slow"})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	leader, away := c.nodes[0], c.nodes[2]
	leader.spec.Binary = nodetest.Program(t)
	require.NoError(t, c.Start(ctx))
	c.publishNoise(t, 40)
	_, err = c.WaitCaughtUp(ctx)
	require.NoError(t, err)
	c.handOver(t, leader, leader)
	require.NoError(t, away.Stop(ctx))
	c.publishNoise(t, 80)
	c.handOver(t, leader, leader)
	c.awaitCatchUpFromLog(t)

	require.NoError(t, c.Start(ctx))
	require.False(t, gotACopy(t, away))
	require.NoError(t, leader.Stop(ctx))
	leader.spec.Binary = earlier
	require.NoError(t, c.Start(ctx))
	require.NoError(t, c.Check(ctx))
}

// publishNoise publishes events of half a MiB that can't be compressed.
func (c *Cluster) publishNoise(t testing.TB, mebibytes int) {
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	noise := make([]byte, 384<<10)
	for range 2 * mebibytes {
		_, _ = rand.Read(noise)
		e := anEvent("noise", rand.Text())
		e.Payload = fmt.Appendf(nil, `{"noise":"%s"}`, base64.StdEncoding.EncodeToString(noise))
		_, err := log.Publish(t.Context(), e)
		require.NoError(t, err)
	}
}

// awaitCatchUpFromLog waits until the first live node says that an absent one needs no copy.
func (c *Cluster) awaitCatchUpFromLog(t testing.TB) {
	require.NoError(t, c.Await(t.Context(), "an absent node that can catch up", func(ctx context.Context) error {
		view, err := c.Alive()[0].client.Cluster(ctx)
		if err != nil || strings.Contains(view.Health.Advice, "can still catch up from the log") {
			return err
		}
		return fmt.Errorf("the advice is %q", view.Health.Advice)
	}))
}

// gotACopy reports whether a node has received a copy of the store since its start.
func gotACopy(t testing.TB, n *Node) bool {
	return metricOf(t, n, "oncelog_store_snapshots_received_total") > 0
}
