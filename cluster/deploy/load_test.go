//go:build long

package deploy_test

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/loadgen"
)

// load publishes events until the test ends it.
type load struct {
	p     *project
	meter loadgen.Meter
	// gone is how many of the first targets no longer run when the load ends.
	gone int
}

// publishDuring publishes to all nodes while during runs. Then it requires that no request failed,
// and that every remaining node has everything that was acknowledged exactly once.
func (p *project) publishDuring(during func(*load)) {
	p.t.Helper()
	log, err := loadgen.Connect(p.targets, 16, p.identity...)
	require.NoError(p.t, err)
	defer log.Close()
	l := &load{p: p}
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Seed, cfg.Workload.Events = rand.Uint64(), 0
	cfg.Concurrency, cfg.Batch, cfg.Rate, cfg.Duration = 16, 5, 500, time.Hour
	cfg.Verify, cfg.History = true, l.meter.Record
	publishing, err := loadgen.New(cfg, log.Publisher)
	require.NoError(p.t, err)
	baseline, err := loadgen.Baseline(p.t.Context(), log.Nodes)
	require.NoError(p.t, err)

	var report loadgen.Report
	ctx, cancel := context.WithCancel(p.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		report = publishing.Run(ctx)
	}()
	// The load must end even if during fails the test.
	defer func() {
		cancel()
		<-done
	}()
	during(l)
	publishing.Finish()
	<-done
	p.t.Logf("%+v", report)
	require.Zero(p.t, report.Unacked)
	require.Empty(p.t, report.Errors, "no client sees an error")
	verdict, err := publishing.Verify(p.t.Context(), log.Nodes[l.gone:], baseline, report)
	require.NoError(p.t, err)
	require.True(p.t, verdict.OK, "%+v", verdict)
}

// goesOn waits until 500 more events are acknowledged. Most of them were sent after the call.
func (l *load) goesOn() {
	l.p.t.Helper()
	const events = 500
	ctx, cancel := context.WithTimeout(l.p.t.Context(), time.Minute)
	defer cancel()
	require.NoError(l.p.t, l.meter.WaitAcked(ctx, l.meter.Acked()+events), "writes go on")
}
