package scenarios

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

// awaitRecord waits until a leader has recorded the kinds of all members, and the latest kind that
// they have in common is the given one.
func awaitRecord(t *testing.T, c *cluster.Cluster, common raftfsm.Kind) {
	t.Helper()
	awaitSaid(t, c, fmt.Sprintf("members=%d common=%d", len(c.Nodes()), common), c.Nodes())
}

// restartOnly kills all nodes, and starts some of them again.
func restartOnly(tb testing.TB, c *cluster.Cluster, nodes ...*cluster.Node) {
	tb.Helper()
	require.NoError(tb, c.Kill())
	for _, n := range nodes {
		require.NoError(tb, n.Start())
	}
	require.NoError(tb, c.WaitReady(tb.Context()))
}

// All nodes lose power, and one machine stays off. Only the log knows that machine's version.
func TestTheFirstConsumerNeedsNoAbsentMachine(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := rig.Processes(t)
	awaitRecord(t, c, raftfsm.LatestKind)
	restartOnly(t, c, c.Nodes()[:2]...)
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	created, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	require.Equal(t, oncelog.NoLimit, created.MaxAttempts)
}
