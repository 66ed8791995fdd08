//go:build long

package scenarios

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// requireNoBalances gives all nodes but one a program that knows balances. The last node would take a
// balance for a plain meter, so creating one must get 503. Both versions must still agree on limits and holds.
func requireNoBalances(t *testing.T, c *cluster.Cluster, program string) {
	t.Helper()
	for _, n := range c.Nodes()[:2] {
		require.NoError(t, n.Stop(t.Context()))
		rig.Spec(n).Binary = program
		require.NoError(t, c.Start(t.Context()))
	}
	upgraded := c.Nodes()[0].Client()
	wallet := oncelog.Meter{Name: "wallet", Topics: []string{rig.UsageTopic}, Sum: "amount", Grants: "grant"}
	problem := awaitNotReady(t, c, func(ctx context.Context) error {
		_, err := upgraded.CreateMeter(ctx, wallet)
		return err
	})
	require.Contains(t, problem.Detail, "an earlier version")
	_, err := c.Nodes()[2].Client().CreateMeter(t.Context(), wallet)
	require.ErrorIs(t, err, errors.ErrUnsupported)

	estimate := rig.Event(rig.UsageTopic, "held")
	estimate.Payload = []byte(`{"row":"acme","amount":2}`)
	h := oncelog.NewHold(estimate, oncelog.Limits{rig.UsageMeter.Name: "5"})
	used := h.Event
	used.EventID = "used"
	require.NoError(t, c.Await(t.Context(), "a hold, an event and a forget", func(ctx context.Context) error {
		_, creating := upgraded.CreateMeter(ctx, rig.UsageMeter)
		_, holding := upgraded.Hold(ctx, h)
		_, publishing := upgraded.Publish(ctx, used)
		_, forgetting := upgraded.ForgetRows(ctx, rig.UsageMeter.Name, []string{"row=acme"})
		return errors.Join(creating, holding, publishing, forgetting)
	}))
	require.NoError(t, c.Check(t.Context()))
	require.Len(t, c.Alive(), len(c.Nodes()))
}
