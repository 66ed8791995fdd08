//go:build long

package cluster

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// requireNoMeters gives the first node a program that knows meters, which the others don't. A meter must
// be refused, and no node may store an event without its limit, or stop.
func requireNoMeters(t *testing.T, c *Cluster, program string) {
	t.Helper()
	upgraded := c.nodes[0]
	require.NoError(t, upgraded.Stop(t.Context()))
	upgraded.spec.Binary = program
	require.NoError(t, c.Start(t.Context()))
	problem := awaitNotReady(t, c, func(ctx context.Context) error {
		_, err := upgraded.Client().CreateMeter(ctx, usageMeter)
		return err
	})
	require.Contains(t, problem.Detail, "an earlier version")

	limited := anEvent(usageTopic, "limited")
	limited.Payload, limited.Limits = []byte(`{"row":"acme","amount":2}`), oncelog.Limits{usageMeter.Name: "1"}
	for _, n := range c.nodes {
		_, err := n.Client().Publish(t.Context(), limited)
		require.ErrorIs(t, err, oncelog.ErrInvalid, n.Name())
	}
	require.NoError(t, c.Check(t.Context()))
	require.Len(t, c.Alive(), len(c.nodes))
}
