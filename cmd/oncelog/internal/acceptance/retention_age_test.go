package acceptance

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/node"
)

// For the nodes, a shutdown looks like this jump of their clocks: the log's own time has stood still.
func TestRetentionPredictsNoRemovalsThatTheRuleWontMake(t *testing.T) {
	t.Parallel()
	var behind atomic.Int64
	behind.Store(int64(2 * time.Hour))
	clock := func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
	c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithConfig(func(c *node.Config) { c.Clock = clock }))
	target := "--targets=" + c.URLs()[0]
	good(t, someEvents, "publish", target)
	behind.Store(0)
	require.JSONEq(t, `{"dry_run":true,"topics":[]}`, good(t, "", "retention", "set", "--max-age=1h", "--dry-run", "--output=json", target))
	require.Contains(t, do(t, "", "retention", "set", "--max-age=1h", target).err, "would remove no events now")
}
