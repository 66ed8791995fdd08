//go:build long

package scenarios

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Kills followers under load, one after another. Clients of the other nodes, which never retry,
// must not see an error. The leader stays leader, and every event is counted exactly once.
func TestFollowerKilledAgainAndAgain(t *testing.T) {
	t.Parallel()
	c := rig.Patient(t)
	const kills, between = 4, 400
	var sent, unique uint64
	var rounds []*trial
	for kill := range kills {
		leader, err := c.Leader(t.Context())
		require.NoError(t, err)
		fallen := rig.Others(c, leader)[kill%2]
		tr := newTrialOnce(t, c, rig.Others(c, fallen), steady)
		report := tr.run(t, func(ctx context.Context) {
			require.NoError(t, tr.meter.WaitAcked(ctx, between))
			require.NoError(t, fallen.Kill())
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+between), "the others go on")
			require.NoError(t, fallen.Start())
		})
		require.Empty(t, report.Errors, "clients of the others see no error")
		rounds = append(rounds, tr)
		sent += uint64(report.Sent)
		unique += uint64(report.Stored)
		require.NoError(t, c.WaitReady(t.Context()))
		requireCounted(t, c, sent, unique, kill+1)
	}
	requireAllHeld(t, c, rounds)
}
