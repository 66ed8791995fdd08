//go:build long

package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// restartWith stops some nodes, and starts them again with another program.
func restartWith(t *testing.T, c *cluster.Cluster, program string, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		require.NoError(t, n.Stop(t.Context()))
		rig.Spec(n).Binary = program
	}
	require.NoError(t, c.Start(t.Context()))
}
