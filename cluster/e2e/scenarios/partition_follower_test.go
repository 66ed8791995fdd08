package scenarios

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
)

// This is the counterpart of TestEachPairCutOff: with the handover, the follower's clients are served too.
func TestALeaderThatCannotReachAFollowerHandsOver(t *testing.T) {
	inBubble(t, cluster.Options{SlowHandover: true}, func(t *testing.T, c *simulated.Cluster) {
		ctx := t.Context()
		leader, follower, third := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
		rig.HandOver(t, c.Cluster, third, leader)

		c.Cut(leader, follower)
		time.Sleep(10 * time.Second)
		view, err := third.Client().Cluster(ctx)
		require.NoError(t, err)
		require.Equal(t, third.Name(), view.Leader)
		require.Contains(t, view.Health.Advice, "no connection between n1 and n2")
		require.NotZero(t, rig.Metric(t, follower, "oncelog_node_slow"))

		for _, n := range c.Nodes() {
			_, err := n.Client().Publish(ctx, rig.Event("order", n.Name()))
			require.NoError(t, err, n.Name())
		}
		stats, err := rig.Stats(ctx, follower, oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 3, stats.Unique)
	})
}
