package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func TestAnyStartOrderFoundsOneCluster(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			c, err := cluster.NewInProcess(cluster.Options{Timeout: rig.Patience, Dir: t.TempDir()})
			require.NoError(t, err)
			nodetest.CloseLater(t, c)
			for i, which := range order {
				n := c.Nodes()[which]
				require.NoError(t, n.Start())
				if i < len(order)-1 {
					require.Error(t, n.Client().Ready(t.Context()), "a minority founds nothing")
				}
			}
			require.NoError(t, c.WaitReady(t.Context()))
			views := make(map[string]bool)
			for _, n := range c.Nodes() {
				view, err := n.Client().Cluster(t.Context())
				require.NoError(t, err)
				require.Len(t, view.Nodes, 3)
				for _, m := range view.Nodes {
					require.NotEqual(t, oncelog.Nonvoter, m.Role)
				}
				views[view.ID] = true
			}
			require.Len(t, views, 1, "one cluster id")
		})
	}
}

// The nodes are asked one after another, so an entry may arrive in between.
func TestNodesThatHaveCaughtUpAreAtOneIndex(t *testing.T) {
	t.Parallel()
	c := rig.InProcess(t, 3)
	for round := range 10 {
		var publishing sync.WaitGroup
		publishing.Go(func() {
			for i := range 10 {
				_, _ = c.Nodes()[0].Client().Publish(t.Context(), rig.Event("order", fmt.Sprint(round, "-", i)))
			}
		})
		stats, err := c.WaitCaughtUp(t.Context())
		publishing.Wait()
		require.NoError(t, err)
		for _, s := range stats {
			require.Equal(t, stats[0].AppliedIndex, s.AppliedIndex)
		}
	}
}

func TestLeaderStops(t *testing.T) {
	t.Parallel()
	c := rig.InProcess(t, 3)
	old, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NoError(t, old.Stop(t.Context()))
	require.False(t, old.Alive())
	require.NoError(t, old.Err(), "it was told to")
	next, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NotEqual(t, old.Name(), next.Name())
	for _, n := range c.Alive() {
		r, err := n.Client().Publish(t.Context(), rig.Event("without a leader", n.Name()))
		require.NoError(t, err, "%s takes events", n)
		require.Equal(t, oncelog.Stored, r.Status)
	}
	require.NoError(t, old.Start())
	require.NoError(t, c.WaitReady(t.Context()))
	for _, n := range c.Nodes() {
		r, err := n.Client().Publish(t.Context(), rig.Event("whole again", "one"))
		require.NoError(t, err)
		require.Equal(t, uint64(3), r.ID, "%s tells the one id", n)
	}
	require.NoError(t, c.Check(t.Context()))
}

func TestNodesInThisProcessCannotBeKilled(t *testing.T) {
	t.Parallel()
	c := rig.InProcess(t, 1)
	n := c.Nodes()[0]
	for _, err := range []error{n.Kill(), n.Pause(), n.Continue(), c.Kill()} {
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
	require.True(t, n.Alive())
	require.ErrorIs(t, n.Start(), cluster.ErrRunning)
	require.Zero(t, n.PID())
	require.Empty(t, n.CommandLine())
}
