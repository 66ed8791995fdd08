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

// requireNoHolds gives the first node a program that knows holds, which the others don't. A hold must get
// 503 without disturbing other publishers, and neither it nor a release may keep the cluster from going back.
func requireNoHolds(t *testing.T, c *cluster.Cluster, program string) {
	t.Helper()
	upgraded := c.Nodes()[0]
	require.NoError(t, upgraded.Stop(t.Context()))
	rig.Spec(upgraded).Binary = program
	require.NoError(t, c.Start(t.Context()))
	eventually := func(what string, request func(context.Context) error) {
		require.NoError(t, c.Await(t.Context(), what, request))
	}
	eventually("a meter", func(ctx context.Context) error {
		_, err := upgraded.Client().CreateMeter(ctx, rig.UsageMeter)
		return err
	})
	estimate := rig.Event(rig.UsageTopic, "held")
	estimate.Payload = []byte(`{"row":"acme","amount":2}`)
	h := oncelog.NewHold(estimate, oncelog.Limits{rig.UsageMeter.Name: "5"})

	tr := newTrial(t, c, steady)
	report := tr.run(t, func(ctx context.Context) {
		for range 20 {
			problem := awaitNotReady(t, c, func(ctx context.Context) error {
				_, err := upgraded.Client().Hold(ctx, h)
				return err
			})
			require.Contains(t, problem.Detail, "an earlier version")
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+20), "writes continue")
		}
	})
	require.Empty(t, report.Errors, "no publisher sees an error")
	tr.verify(t, report)

	_, err := c.Nodes()[1].Client().Hold(t.Context(), h)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	eventually("a release", func(ctx context.Context) error { return upgraded.Client().Release(ctx, h.Key(), h.Holder) })
	eventually("what is left, whichever version leads", func(ctx context.Context) error {
		receipt, err := upgraded.Client().Publish(ctx, h.Event)
		if err == nil {
			require.Equal(t, rig.UsageMeter.Name+"=3", receipt.Left.String())
		}
		return err
	})
	require.NoError(t, c.Check(t.Context()))
	require.Len(t, c.Alive(), len(c.Nodes()))
}
