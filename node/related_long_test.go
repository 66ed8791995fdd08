//go:build long

package node

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/testenv"
)

// Someone has restored two backups in separate networks, and both logs have accepted events. When
// the networks are connected, neither log stops, and both report the problem.
func TestTwoLogsThatHaveAcceptedEventsReportEachOther(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := start(t, testNode(t, "old"))
		requireStored(t, old, "a")
		copied := backUp(t, old)
		var logs []*Node
		for _, name := range []string{"n1", "n2"} {
			c := testNode(t, name)
			c.ClusterName = "apart from the old one"
			_, err := copied.Restore(c.DataDir, c.Name)
			require.NoError(t, err)
			n := start(t, c)
			requireStored(t, n, name)
			logs = append(logs, n)
		}
		logs[0].gossip.Introduce(logs[1].GossipAddr())
		for _, n := range logs {
			testenv.Eventually(t, func() bool {
				c, err := n.Cluster(t.Context())
				require.NoError(t, err)
				return strings.Contains(c.SecondLog, "--after 1 --output json") && c.Health.Tone == oncelog.Bad
			}, time.Minute, 100*time.Millisecond)
			requireStored(t, n, "later")
			require.InDelta(t, 1, metric(t, n, "oncelog_cluster_second_log", ""), 0)
		}

		c := testNode(t, "n3", logs[0].GossipAddr())
		c.ClusterName = "apart from the old one"
		awaitReady(t, start(t, c))
		require.NoError(t, logs[1].Close())
		testenv.Eventually(t, func() bool {
			c, err := logs[0].Cluster(t.Context())
			require.NoError(t, err)
			return c.SecondLog == ""
		}, time.Minute, 100*time.Millisecond, "two nodes don't remind each other of a log that is gone")
	})
}
