package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

// killsVariable is how many times to kill the leader. pausesVariable is how many times to pause it.
const (
	killsVariable  = "ONCELOG_KILLS"
	pausesVariable = "ONCELOG_PAUSES"
)

// loss is a way to lose a leader and to get it back.
type loss struct {
	what  string
	bring func(*cluster.Node) error
	mend  func(*cluster.Node) error
}

// Does the same with a leader that is paused until the others have a new one.
func TestLeaderPausedAgainAndAgain(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	loseLeaders(t, profiled(t), loss{"leader paused", (*cluster.Node).Pause, (*cluster.Node).Continue}, rig.NumberFromEnv(t, pausesVariable, 1))
}

func loseLeaders(t *testing.T, c *cluster.Cluster, l loss, times int) {
	t.Helper()
	report := newFailovers(l.what)
	var sent, unique uint64
	var rounds []*trial
	for n := range times {
		tr, load, f := loseLeaderUnderLoad(t, c, l)
		rounds, report.Runs = append(rounds, tr), append(report.Runs, f)
		sent += uint64(load.Sent)
		unique += uint64(load.Stored)
		require.NoError(t, c.WaitReady(t.Context()))
		requireCounted(t, c, sent, unique, n+1)
		t.Logf("%s %d: %+v, total_received_queued %d of %d sent", l.what, n+1, f, sent, sent)
	}
	requireAllHeld(t, c, rounds)
	report.log(t)
}

// requireCounted waits until all three nodes have the same applied index, and requires that each
// node has counted every event once.
func requireCounted(t *testing.T, c *cluster.Cluster, sent, unique uint64, times int) {
	t.Helper()
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	require.Len(t, stats, 3)
	for _, s := range stats {
		require.Equal(t, sent, s.Received, "received by %s after time %d", s.Node, times)
		require.Equal(t, unique, s.Unique, "unique on %s after time %d", s.Node, times)
		require.Equal(t, sent-unique, s.Duplicates, "duplicates on %s after time %d", s.Node, times)
		require.Equal(t, stats[0].Digest, s.Digest, "digest of %s after time %d", s.Node, times)
	}
}

// requireAllHeld checks the log, and that all nodes have every event that was acknowledged in any
// round.
func requireAllHeld(t *testing.T, c *cluster.Cluster, rounds []*trial) {
	t.Helper()
	contents, err := c.Contents(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Check(t.Context()))
	for _, tr := range rounds {
		tr.ledger.requireHeld(t, contents)
	}
}

// loseLeaderUnderLoad publishes through the followers, makes the leader fail, and brings it back
// after events are acknowledged again.
func loseLeaderUnderLoad(t *testing.T, c *cluster.Cluster, l loss) (*trial, loadgen.Report, failover) {
	t.Helper()
	const between = 1000
	old, err := c.Leader(t.Context())
	require.NoError(t, err)
	survivors := rig.Others(c, old)
	tr := newTrialOnce(t, c, survivors, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Rate = 3000
	})
	var f failover
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		lost, since := tr.meter.ResetGap(), time.Now()
		require.NoError(t, l.bring(old))
		next, err := c.LeaderAmong(ctx, survivors...)
		require.NoError(t, err)
		require.NotEqual(t, old.Name(), next.Name())
		require.NoError(t, tr.meter.WaitAcked(ctx, lost+between), "writes flow again")
		f.Gap = float64(tr.meter.LongestGap()) / float64(time.Millisecond)
		f.steps(t, survivors, since)
		require.NoError(t, l.mend(old))
	})
	require.Empty(t, report.Errors, "clients of the survivors see no error")
	require.Zero(t, report.Resent)
	require.Equal(t, report.Sent, report.Stored+report.Duplicates)
	return tr, report, f
}
