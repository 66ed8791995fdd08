//go:build long

package scenarios

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/loadgen"
)

// snapshotGivenUp is what a node logs when it stops waiting for the rest of a snapshot.
const snapshotGivenUp = "dropping an unfinished copy of the store"

// A follower was down and is far behind. The leader is paused while it sends the follower a
// snapshot. The follower must vote, and take the next leader's snapshot instead.
func TestALeaderPausedWhileItSendsASnapshot(t *testing.T) {
	c := rig.Start(t, rig.OwnProgram(t), cluster.Options{Links: true})
	links, err := c.Links(t.Context())
	require.NoError(t, err)
	behind := rig.Others(c, rig.Leader(t, c))[0]
	require.NoError(t, behind.Kill())
	newTrial(t, c, func(cfg *loadgen.Config) {
		cfg.Workload.Events, cfg.Workload.PayloadBytes, cfg.Batch = 2000, 20_000, 50
	}).run(t, nil)

	tr := newTrial(t, c, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Rate = 400
	})
	report := tr.run(t, func(ctx context.Context) {
		paused := rig.Leader(t, c) // on a busy machine, the other node may lead by now
		link := links.Between(paused, behind)
		link.Throttle(1 << 20)
		require.NoError(t, behind.Start())
		require.NoError(t, c.Await(ctx, fmt.Sprintf("%s to receive a snapshot", behind), func(ctx context.Context) error {
			return rig.CheckReceiving(ctx, behind)
		}))
		require.NoError(t, paused.Pause())
		link.Silence(faultnet.ToTarget) // bytes in the link must not complete the snapshot
		begin, before := time.Now(), tr.meter.ResetGap()
		next, err := c.LeaderAmong(ctx, rig.Others(c, paused)...)
		require.NoError(t, err)
		led := time.Since(begin)
		require.NoError(t, tr.meter.WaitAcked(ctx, before+100))
		stored := time.Since(begin)
		t.Logf("%s was paused while it sent a snapshot to %s: %s led after %s at most, 100 events were stored after %s; longest time without one %s",
			paused, behind, next, led.Round(time.Millisecond), stored.Round(time.Millisecond), tr.meter.LongestGap().Round(time.Millisecond))
		require.Positive(t, rig.Logged(t, behind, snapshotGivenUp), "it was in the middle of the snapshot")
		links.Heal()
		require.NoError(t, paused.Continue())
	})
	tr.verify(t, report)
}
