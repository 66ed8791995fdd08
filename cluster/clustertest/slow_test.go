package clustertest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

func timeToPublish(t *testing.T, n *clustertest.Node) time.Duration {
	t.Helper()
	begun := time.Now()
	requirePosition(t, n.Client(), "a", 1)
	return time.Since(begun)
}

func TestSlowDelaysRealSocketsToo(t *testing.T) {
	t.Parallel()
	c := start(t, clustertest.WithConfig(func(c *node.Config) { c.RaftProfile = node.RaftSlow }))
	slow := c.Leader()
	requirePosition(t, c.Client(), "a", 1)
	c.Slow(slow)
	require.GreaterOrEqual(t, timeToPublish(t, slow), 100*time.Millisecond)
}

func TestASlowLeaderKeepsItsPlaceByDefault(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		c := start(t)
		slow := c.Leader()
		c.Slow(slow)
		time.Sleep(20 * time.Second)
		view, err := slow.Client().Cluster(t.Context())
		require.NoError(t, err)
		require.Equal(t, slow.Name(), view.Leader)
		require.NotNil(t, view.HandoverWait)
		require.Equal(t, oncelog.WaitDisabled, view.HandoverWait.Reason)
		require.GreaterOrEqual(t, timeToPublish(t, slow), 100*time.Millisecond)

		c.Heal()
		require.Less(t, timeToPublish(t, slow), 10*time.Millisecond)
	})
}

func TestASlowLeaderHandsOverIfAsked(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		c := start(t, clustertest.WithSlowHandover())
		slow := c.Leader()
		c.Slow(slow)
		time.Sleep(10 * time.Second)
		require.NotSame(t, slow, c.Leader())
		require.Less(t, timeToPublish(t, c.Leader()), 10*time.Millisecond)
	})
}
