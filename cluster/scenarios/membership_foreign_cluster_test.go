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
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Two clusters are configured with each other's addresses by mistake, and a node of one cluster
// starts at the addresses of a node of the other. Neither cluster may accept a node of the other,
// and all members must keep their votes.
func TestAForeignClusterChangesNothing(t *testing.T) {
	t.Parallel()
	ours := rig.Patient(t)
	theirs := rig.New(t, nodetest.Program(t), cluster.Options{})
	ourMembers := membersOf(t, ours)
	for i, n := range theirs.Nodes() {
		// They must found their own cluster first. Otherwise they would join ours.
		require.Greater(t, rig.Spec(n).BootstrapExpect, 1)
		require.NoError(t, n.Start(), "node %d", i)
	}
	require.NoError(t, theirs.WaitReady(t.Context()))
	theirMembers := membersOf(t, theirs)
	require.NotEqual(t, ourMembers.ID, theirMembers.ID)

	// Configure their nodes to join ours.
	for _, n := range theirs.Nodes() {
		require.NoError(t, n.Stop(t.Context()))
		for _, other := range ours.Nodes() {
			rig.Spec(n).Join = append(rig.Spec(n).Join, rig.Spec(other).GossipAddr)
		}
	}
	require.NoError(t, theirs.Start(t.Context()))
	awaitSaid(t, theirs, "another cluster", ours.Nodes(), theirs.Nodes())
	requireMembers(t, ours, ourMembers)
	requireMembers(t, theirs, theirMembers)

	// Start one of their nodes at the addresses of one of ours.
	lost, intruder := ours.Nodes()[2], theirs.Nodes()[2]
	require.NoError(t, lost.Kill())
	require.NoError(t, intruder.Stop(t.Context()))
	home := intruder.Addresses()
	rig.Spec(intruder).RaftAddr, rig.Spec(intruder).GossipAddr = rig.Spec(lost).RaftAddr, rig.Spec(lost).GossipAddr
	require.NoError(t, intruder.Start())
	require.NoError(t, theirs.WaitReady(t.Context()))
	awaitSaid(t, theirs, "connection rejected", []*cluster.Node{intruder})
	for _, n := range ours.Alive() {
		_, err := n.Client().Publish(t.Context(), rig.Event("ours", n.Name()))
		require.NoError(t, err, "%s serves", n)
	}
	require.NoError(t, intruder.Stop(t.Context()))
	rig.ListenAt(intruder, home)
	require.NoError(t, intruder.Start())
	require.NoError(t, lost.Start())
	for _, c := range []*cluster.Cluster{ours, theirs} {
		require.NoError(t, c.WaitReady(t.Context()))
		require.NoError(t, c.Check(t.Context()))
	}
	requireMembers(t, ours, ourMembers)
	requireMembers(t, theirs, theirMembers)
}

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
