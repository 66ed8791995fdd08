//go:build long

package scenarios

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// requireNoMeters gives the first node a program that knows meters, which the others don't. A meter must
// be refused, and no node may store an event without its limit, or stop.
func requireNoMeters(t *testing.T, c *cluster.Cluster, program string) {
	t.Helper()
	upgraded := c.Nodes()[0]
	require.NoError(t, upgraded.Stop(t.Context()))
	rig.Spec(upgraded).Binary = program
	require.NoError(t, c.Start(t.Context()))
	problem := awaitNotReady(t, c, func(ctx context.Context) error {
		_, err := upgraded.Client().CreateMeter(ctx, rig.UsageMeter)
		return err
	})
	require.Contains(t, problem.Detail, "an earlier version")

	limited := rig.Event(rig.UsageTopic, "limited")
	limited.Payload, limited.Limits = []byte(`{"row":"acme","amount":2}`), oncelog.Limits{rig.UsageMeter.Name: "1"}
	for _, n := range c.Nodes() {
		_, err := n.Client().Publish(t.Context(), limited)
		require.ErrorIs(t, err, oncelog.ErrInvalid, n.Name())
	}
	require.NoError(t, c.Check(t.Context()))
	require.Len(t, c.Alive(), len(c.Nodes()))
}
