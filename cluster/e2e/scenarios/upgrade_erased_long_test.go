//go:build long

package scenarios

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Version 0.12.0 doesn't know the receipt's field erased, but it must understand replies and responses that have it.
func TestRetriesOfAnErasedEventDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	earlier, c, ctx := releases.Last.Build(t), rig.Patient(t), t.Context()
	n1, old := c.Nodes()[0], c.Nodes()[2]
	require.NoError(t, old.Stop(ctx))
	rig.Spec(old).Binary = earlier
	require.NoError(t, c.Start(ctx))
	secret := rig.EraseASecret(t, c, n1.Client())
	_, err := n1.Client().CreateMeter(ctx, oncelog.Meter{Name: "secrets", Topics: []string{rig.SecretTopic}})
	require.NoError(t, err)
	_, err = n1.Client().AwaitMeter(ctx, "secrets", nil)
	require.NoError(t, err)
	limited := secret
	limited.Limits = oncelog.Limits{"secrets": "5"}

	for _, leader := range []*cluster.Node{n1, old} {
		rig.HandOver(t, c, n1, leader)
		for _, n := range c.Nodes() {
			for _, e := range []oncelog.Event{secret, limited} {
				r, err := n.Client().Publish(ctx, e)
				require.NoError(t, err)
				want := oncelog.Receipt{Key: e.Key(), Status: oncelog.Duplicate, ID: 1, Totals: r.Totals, Left: r.Left}
				want.Erased = leader != old && n != old
				require.Equal(t, want, r, "through %s, while %s leads", n.Name(), leader.Name())
				require.Equal(t, e.Limits == nil, r.Left.IsZero())
			}
			_, err := n.Client().Hold(ctx, oncelog.NewHold(secret, limited.Limits))
			require.ErrorIs(t, err, oncelog.ErrAlreadyStored)

			command := exec.CommandContext(ctx, earlier, "publish", "--targets", n.URL(), "--topic", secret.Topic, "--event-id", secret.EventID, "{}")
			said, err := command.CombinedOutput()
			require.NoError(t, err, "%s", said)
			require.Contains(t, string(said), "duplicate")
		}
	}
	require.NoError(t, c.Check(ctx), "both versions have the same state")
}
