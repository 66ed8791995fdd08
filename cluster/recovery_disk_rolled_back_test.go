package cluster

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// Two of three nodes have stored events. The disk of one of them is reset to an older state while
// the other restarts. The third node also lacks the events, so these two can elect a leader without
// them. The only node that still has the events must not follow that leader.
func TestADiskIsResetWhileItsPartnerRestarts(t *testing.T) {
	nodetest.SkipShort(t)
	t.Parallel()
	ctx := t.Context()
	c, err := StartProcesses(ctx, nodetest.Program(t), Options{Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	keeper, reset, behind := c.nodes[0], c.nodes[1], c.nodes[2]

	earlier := t.TempDir()
	require.NoError(t, reset.Stop(ctx))
	require.NoError(t, os.CopyFS(earlier, os.DirFS(reset.Dir())))
	require.NoError(t, reset.Start())
	require.NoError(t, c.WaitReady(ctx))
	require.NoError(t, behind.Stop(ctx))
	for i := range 10 {
		_, err := keeper.Client().Publish(ctx, anEvent("before", fmt.Sprint(i)))
		require.NoError(t, err)
	}

	require.NoError(t, errors.Join(keeper.Kill(), reset.Kill()))
	require.NoError(t, os.RemoveAll(reset.Dir()))
	require.NoError(t, os.CopyFS(reset.Dir(), os.DirFS(earlier)))
	require.NoError(t, errors.Join(reset.Start(), behind.Start()))
	require.NoError(t, c.WaitReady(ctx))
	_, err = behind.Client().Publish(ctx, anEvent("after", "1"))
	require.NoError(t, err)

	require.NoError(t, keeper.Start())
	c.awaitStopped(t, keeper)
	said, err := keeper.said("lacks acknowledged events")
	require.NoError(t, err)
	require.Positive(t, said)
}
