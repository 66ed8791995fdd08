//go:build long

package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Only the leader runs this version. A node of 0.5.0 gets more from its log than that release
// would have kept. That release can then open the leader's directory.
func TestAnEarlierReleaseCatchesUpFromTheLog(t *testing.T) {
	earlier, ctx := releases.BeforeStatements.Build(t), t.Context()
	// Another leader would send a copy, so a busy machine must not cause an election.
	c := rig.New(t, earlier, cluster.Options{RaftProfile: "slow"})
	leader, away := c.Nodes()[0], c.Nodes()[2]
	rig.Spec(leader).Binary = nodetest.Program(t)
	require.NoError(t, c.Start(ctx))
	rig.PublishNoise(t, c, 40)
	_, err := c.WaitCaughtUp(ctx)
	require.NoError(t, err)
	rig.HandOver(t, c, leader, leader)
	require.NoError(t, away.Stop(ctx))
	rig.PublishNoise(t, c, 80)
	rig.HandOver(t, c, leader, leader)
	rig.AwaitCatchUpFromLog(t, c)

	require.NoError(t, c.Start(ctx))
	require.False(t, rig.GotACopy(t, away))
	require.NoError(t, leader.Stop(ctx))
	rig.Spec(leader).Binary = earlier
	require.NoError(t, c.Start(ctx))
	require.NoError(t, c.Check(ctx))
}
