package scenarios

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

// trial is one load on one cluster.
type trial struct {
	cluster  *cluster.Cluster
	config   loadgen.Config
	load     *loadgen.Load
	baseline oncelog.Stats
	meter    loadgen.Meter
	ledger   ledger
}

// newTrial prepares a load of 20,000 events for all nodes. 30% of the events are duplicates. The
// followers get their share of the load, so that faults also hit the events that they forward.
func newTrial(t *testing.T, c *cluster.Cluster, change func(*loadgen.Config)) *trial {
	t.Helper()
	all, err := c.Client(client.WithoutPreferringLeader())
	require.NoError(t, err)
	t.Cleanup(all.Close)
	return newTrialBy(t, c, all, change)
}

// newTrialOnce is like newTrial, but only uses the given nodes, and a client that never retries.
// The report therefore shows every failed request.
func newTrialOnce(t *testing.T, c *cluster.Cluster, to []*cluster.Node, change func(*loadgen.Config)) *trial {
	t.Helper()
	var targets []string
	for _, n := range to {
		targets = append(targets, n.URL())
	}
	identity, err := rig.Spec(to[0]).ClientOptions()
	require.NoError(t, err)
	once, err := client.New(targets, append(identity, client.WithoutRetries(), client.WithoutPreferringLeader())...)
	require.NoError(t, err)
	t.Cleanup(once.Close)
	return newTrialBy(t, c, once, change)
}

func newTrialBy(t *testing.T, c *cluster.Cluster, publisher loadgen.Publisher, change func(*loadgen.Config)) *trial {
	t.Helper()
	tr := &trial{cluster: c, ledger: newLedger()}
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Seed = rand.Uint64()
	cfg.Verify = true
	cfg.History = func(op loadgen.Operation) {
		tr.ledger.record(op)
		tr.meter.Record(op)
	}
	if change != nil {
		change(&cfg)
	}
	t.Logf("seed %d", cfg.Workload.Seed)
	tr.config = cfg
	var err error
	tr.load, err = loadgen.New(cfg, publisher)
	require.NoError(t, err)
	tr.baseline, err = loadgen.Baseline(t.Context(), c.Readers())
	require.NoError(t, err)
	return tr
}

// steady makes a load run until Finish is called.
func steady(cfg *loadgen.Config) {
	cfg.Workload.Events, cfg.Duration = 0, time.Hour
	cfg.Batch, cfg.Concurrency, cfg.Rate = 10, 32, 1500
}

// run publishes, and calls during while it does. If the load has no fixed number of events, it ends
// when during returns.
func (tr *trial) run(t *testing.T, during func(context.Context)) loadgen.Report {
	t.Helper()
	done := make(chan loadgen.Report, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		report := tr.load.Run(ctx)
		if !report.OK() {
			t.Logf("the load has ended: %+v", report)
			cancel() // otherwise, during would wait for the load
		}
		done <- report
	}()
	// The load must end even if during fails the test.
	ended := false
	defer func() {
		if cancel(); !ended {
			<-done
		}
	}()
	if during != nil {
		during(ctx)
	}
	if tr.config.Workload.Events == 0 {
		tr.load.Finish()
	}
	report := <-done
	ended = true
	require.True(t, report.OK(), "%+v", report)
	return report
}

// verify checks every node against the receipts. It returns the counters, which must be the same on
// all nodes.
func (tr *trial) verify(t *testing.T, report loadgen.Report) oncelog.Stats {
	t.Helper()
	require.NoError(t, tr.cluster.WaitReady(t.Context()))
	verdict, err := tr.load.Verify(t.Context(), tr.cluster.Readers(), tr.baseline, report)
	require.NoError(t, err)
	for _, c := range verdict.Checks {
		require.True(t, c.OK, "%s: %s", c.Name, c.Detail)
	}
	require.True(t, verdict.OK)
	require.NoError(t, tr.cluster.Check(t.Context()))
	stats, err := tr.cluster.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	require.Len(t, stats, len(tr.cluster.Nodes()))
	for _, s := range stats {
		require.Equal(t, stats[0].AppliedIndex, s.AppliedIndex)
		require.Equal(t, stats[0].Digest, s.Digest)
	}
	return stats[0]
}

func TestLoadIsExact(t *testing.T) {
	c := rig.Patient(t)
	// A client with retries leaves a node that takes a second to accept a connection, as on a busy machine.
	tr := newTrialOnce(t, c, c.Nodes(), nil)
	report := tr.run(t, nil)
	require.Zero(t, report.Resent, "a healthy cluster takes every request the first time")
	tr.verify(t, report)
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	for _, s := range stats {
		require.Equal(t, uint64(20_000), s.Received, s.Node)
		require.Equal(t, uint64(14_000), s.Unique, s.Node)
		require.Equal(t, uint64(6_000), s.Duplicates, s.Node)
		require.Zero(t, s.Conflicts, s.Node)
	}
}

func TestLeaderKilledInMidLoad(t *testing.T) {
	testenv.Long(t)
	c := rig.Processes(t)
	// The requests are small and slow enough that the leader is killed while the load is running.
	tr := newTrial(t, c, func(cfg *loadgen.Config) { cfg.Batch, cfg.Concurrency, cfg.Rate = 20, 32, 5000 })
	report := tr.run(t, func(ctx context.Context) {
		old, err := c.Leader(ctx)
		require.NoError(t, err)
		require.NoError(t, tr.meter.WaitAcked(ctx, 5000))
		killed := tr.meter.ResetGap()
		require.NoError(t, old.Kill())
		require.Less(t, killed, int64(20_000), "the load was under way")
		next, err := c.Leader(ctx)
		require.NoError(t, err)
		require.NotEqual(t, old.Name(), next.Name())
		require.NoError(t, tr.meter.WaitAcked(ctx, min(killed+5000, 20_000)), "the survivors go on")
		require.NoError(t, old.Start())
	})
	require.Equal(t, int64(20_000), report.Stored+report.Duplicates)
	s := tr.verify(t, report)
	require.Equal(t, uint64(14_000), s.Unique)
	require.GreaterOrEqual(t, s.Received, uint64(20_000))

	require.NoError(t, c.Kill())
	require.Empty(t, c.Alive())
	require.NoError(t, c.Start(t.Context()))
	after := tr.verify(t, report)
	require.Equal(t,
		[]any{s.Received, s.Unique, s.Duplicates, s.Conflicts, s.Topics, s.Digest},
		[]any{after.Received, after.Unique, after.Duplicates, after.Conflicts, after.Topics, after.Digest},
		"kill -9 of all nodes loses nothing and counts nothing twice")
}
