package scenarios

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
)

// Two of three nodes have stored events. The disk of one of them is reset to an older state while
// the other restarts. The third node also lacks the events, so these two can elect a leader without
// them. The only node that still has the events must not follow that leader.
func TestADiskIsResetWhileItsPartnerRestarts(t *testing.T) {
	inBubble(t, cluster.Options{}, testADiskIsResetWhileItsPartnerRestarts)
}

func testADiskIsResetWhileItsPartnerRestarts(t *testing.T, c *simulated.Cluster) {
	ctx := t.Context()
	keeper, reset, behind := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]

	earlier := t.TempDir()
	require.NoError(t, reset.Stop(ctx))
	require.NoError(t, os.CopyFS(earlier, os.DirFS(reset.Dir())))
	require.NoError(t, reset.Start())
	require.NoError(t, c.WaitReady(ctx))
	require.NoError(t, behind.Stop(ctx))
	for i := range 10 {
		_, err := keeper.Client().Publish(ctx, rig.Event("before", fmt.Sprint(i)))
		require.NoError(t, err)
	}

	require.NoError(t, errors.Join(keeper.Crash(), reset.Crash()))
	require.NoError(t, os.RemoveAll(reset.Dir()))
	require.NoError(t, os.CopyFS(reset.Dir(), os.DirFS(earlier)))
	require.NoError(t, errors.Join(reset.Start(), behind.Start()))
	require.NoError(t, c.WaitReady(ctx))
	_, err := behind.Client().Publish(ctx, rig.Event("after", "1"))
	require.NoError(t, err)

	require.NoError(t, keeper.Start())
	awaitStopped(t, c.Cluster, keeper)
	require.ErrorContains(t, keeper.Err(), "lacks acknowledged events")
}
