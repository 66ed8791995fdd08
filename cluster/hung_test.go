package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// restartWithout restarts two nodes while the third is off, or hangs. It returns the time until they
// accept events.
func restartWithout(tb testing.TB, c *Cluster, hangs bool) time.Duration {
	tb.Helper()
	third := c.nodes[2]
	require.NoError(tb, c.Start(tb.Context()))
	if hangs {
		require.NoError(tb, third.Pause())
	} else {
		require.NoError(tb, third.Kill())
	}
	require.NoError(tb, errors.Join(c.nodes[0].Kill(), c.nodes[1].Kill()))
	begin := time.Now()
	require.NoError(tb, errors.Join(c.nodes[0].Start(), c.nodes[1].Start()))
	require.NoError(tb, c.WaitReady(tb.Context()))
	took := time.Since(begin)
	require.NoError(tb, third.Kill())
	return took
}

func TestTwoNodesRestartWhileTheThirdHangs(t *testing.T) {
	t.Parallel()
	c := processes(t)
	t.Logf("they accept events after %s", restartWithout(t, c, true))
	_, err := c.nodes[0].Client().Publish(t.Context(), anEvent("t", "without the third"))
	require.NoError(t, err)
}

// A node that hangs should delay a restart by about 1.5 s, compared with a node that is off: half
// a second for gossip, and one for its status.
func BenchmarkRestartWithoutTheThirdNode(b *testing.B) {
	c, err := NewProcesses(nodetest.Program(b), Options{Timeout: patience, Dir: b.TempDir()})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	var off, hung time.Duration
	for b.Loop() {
		off += restartWithout(b, c, false)
		hung += restartWithout(b, c, true)
	}
	b.ReportMetric(off.Seconds()/float64(b.N), "s/off")
	b.ReportMetric(hung.Seconds()/float64(b.N), "s/hung")
}
