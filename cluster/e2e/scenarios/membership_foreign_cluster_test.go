package scenarios

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// awaitSaid waits until one of the given nodes has logged a text.
func awaitSaid(t *testing.T, c *cluster.Cluster, text string, among ...[]*cluster.Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "a node to log "+text, func(context.Context) error {
		for _, n := range slices.Concat(among...) {
			if count, err := rig.CountLogged(n, text); err == nil && count > 0 {
				return nil
			}
		}
		return errors.New("no node has logged it")
	}))
}

// membersOf returns the cluster as its first node sees it.
func membersOf(t *testing.T, c *cluster.Cluster) oncelog.Cluster {
	t.Helper()
	view, err := c.Nodes()[0].Client().Cluster(t.Context())
	require.NoError(t, err)
	require.Len(t, view.Nodes, len(c.Nodes()))
	return view
}

// requireMembers requires that all nodes still see the same members, and that each member has a
// vote.
func requireMembers(t *testing.T, c *cluster.Cluster, before oncelog.Cluster) {
	t.Helper()
	for _, n := range c.Alive() {
		view, err := n.Client().Cluster(t.Context())
		require.NoError(t, err)
		require.Equal(t, before.ID, view.ID)
		require.Len(t, view.Nodes, len(before.Nodes))
		for i, m := range view.Nodes {
			require.Equal(t, before.Nodes[i].Name, m.Name)
			require.Equal(t, before.Nodes[i].ID, m.ID)
			require.NotEqual(t, oncelog.Nonvoter, m.Role)
		}
	}
}

// Two nodes are started with each other's directories. Both must refuse to start, and must not
// change anything. With their own directories, they must start again.
func TestSwappedDirectoriesAreRefused(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := rig.Processes(t)
	_, err := c.Nodes()[0].Client().Publish(t.Context(), rig.Event("before", "one"))
	require.NoError(t, err)
	before := membersOf(t, c)
	a, b := c.Nodes()[0], c.Nodes()[1]
	swap := func() {
		require.NoError(t, os.Rename(a.Dir(), a.Dir()+".aside"))
		require.NoError(t, os.Rename(b.Dir(), a.Dir()))
		require.NoError(t, os.Rename(a.Dir()+".aside", b.Dir()))
	}
	require.NoError(t, a.Stop(t.Context()))
	require.NoError(t, b.Stop(t.Context()))
	swap()
	for _, n := range []*cluster.Node{a, b} {
		require.NoError(t, n.Start())
		require.NoError(t, c.Await(t.Context(), "it to refuse", func(context.Context) error {
			if n.Err() == nil {
				return errors.New("it runs")
			}
			return nil
		}))
		require.ErrorContains(t, n.Err(), "exit status 1")
	}
	require.Equal(t, 1, rig.Logged(t, a, `belongs to node \"n2\", not \"n1\"`)+rig.Logged(t, a, `belongs to node "n2", not "n1"`))
	require.Equal(t, 1, rig.Logged(t, b, `belongs to node \"n1\", not \"n2\"`)+rig.Logged(t, b, `belongs to node "n1", not "n2"`))
	swap()
	require.NoError(t, c.Start(t.Context()))
	requireMembers(t, c, before)
	require.NoError(t, c.Check(t.Context()))
}
