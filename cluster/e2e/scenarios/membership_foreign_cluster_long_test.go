//go:build long

package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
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
