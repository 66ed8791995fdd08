package clustertest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// slowLeaderUntil keeps the leader slow until a condition holds for it. A busy machine may elect another one.
func slowLeaderUntil(t *testing.T, c *clustertest.Cluster, condition func(*clustertest.Node) bool) *clustertest.Node {
	t.Helper()
	slow := c.Leader()
	c.Slow(slow)
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		leader := c.Leader()
		if condition(slow) {
			return slow
		}
		require.Less(t, time.Since(begun), 2*time.Minute)
		if leader != slow {
			c.Heal()
			slow = leader
			c.Slow(slow)
		}
	}
}

func hasHandedOver(n *clustertest.Node) bool {
	return slices.ContainsFunc(n.LogTail(1000), func(line string) bool { return strings.Contains(line, "slow: handing over") })
}

func TestASlowLeaderKeepsItsPlaceByDefault(t *testing.T) {
	t.Parallel()
	c := start(t)
	slow := slowLeaderUntil(t, c, func(n *clustertest.Node) bool {
		view, err := n.Client().Cluster(t.Context())
		return err == nil && view.HandoverWait != nil && view.HandoverWait.Reason == oncelog.WaitDisabled
	})
	require.False(t, hasHandedOver(slow))
	log, err := client.New([]string{slow.URL()})
	require.NoError(t, err)
	defer log.Close()
	isFast := func() bool {
		begun := time.Now()
		requirePosition(t, log, "a", 1)
		return time.Since(begun) < 100*time.Millisecond
	}
	require.False(t, isFast())

	c.Heal()
	for begun := time.Now(); !isFast(); {
		require.Less(t, time.Since(begun), 2*time.Minute, "the node is still slow")
	}
}

func TestASlowLeaderHandsOverIfAsked(t *testing.T) {
	t.Parallel()
	c := start(t, clustertest.WithSlowHandover())
	slowLeaderUntil(t, c, func(*clustertest.Node) bool { return slices.ContainsFunc(c.Nodes(), hasHandedOver) })
	requirePosition(t, c.Client(), "a", 1)
}
