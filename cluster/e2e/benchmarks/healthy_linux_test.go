//go:build long

package benchmarks

import (
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

// Three healthy nodes with the whole setup get batches as fast as they take them, for ONCELOG_MINUTES (20), while a
// client keeps asking for totals. A backfill, an erasure, a backup and a new node begin one after another, and may
// overlap. None of that may make the leader hand over.
func BenchmarkAHealthyClusterKeepsItsLeader(b *testing.B) {
	length := time.Duration(benchSize(b, "ONCELOG_MINUTES", 20)) * time.Minute
	s := startSubjectWith(b, nodetest.Program(b), cluster.Options{
		Joiners: 1, Columns: loadgen.UsageColumns(), Timeout: time.Hour, Dir: b.TempDir(),
	})
	require.NoError(b, loadgen.SetUpUsage(b.Context(), s.log, manyCustomers))
	term, began := s.term(b), time.Now()
	var work sync.WaitGroup
	defer work.Wait()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	work.Go(func() {
		for ctx.Err() == nil {
			q := oncelog.Aggregation{By: []string{"model"}, Functions: []oncelog.Function{{Kind: oncelog.Sum, Field: "cost"}}}
			if _, err := s.log.Aggregate(ctx, q, oncelog.Linearizable); ctx.Err() == nil {
				assert.NoError(b, err, "a total")
			}
		}
	})
	var chores sync.WaitGroup
	for i, c := range s.chores() {
		chores.Go(func() {
			sleep.For(ctx, time.Duration(i+1)*length/6)
			from := time.Since(began).Round(time.Second)
			if err := c.do(ctx); err != nil {
				b.Errorf("%s: %v", c.name, err)
			}
			b.Logf("%s from %s to %s", c.name, from, time.Since(began).Round(time.Second))
		})
	}

	cfg := loadgen.DefaultConfig()
	cfg.Workload = cfg.Workload.UsageOf(manyCustomers)
	cfg.Workload.Events = 0
	cfg.Duration, cfg.Batch, cfg.Concurrency = length, batchEvents, batchers
	load, err := loadgen.New(cfg, s.log)
	require.NoError(b, err)
	report := load.Run(b.Context())
	chores.Wait()
	assert.True(b, report.OK(), "%+v", report)
	handovers, slow := 0, 0
	for _, n := range s.Nodes() {
		handovers += countLogged(b, n, "this node is slow: handing over")
		slow += countLogged(b, n, "this node is slower than the others")
	}
	b.ReportMetric(report.EventsPerSecond, "events/s")
	b.ReportMetric(float64(s.term(b)-term), "elections")
	b.ReportMetric(float64(slow), "slow-verdicts")
	require.Zero(b, handovers, "handovers")
}

// countLogged counts the lines of a node's output that contain a text, and prints them.
func countLogged(b *testing.B, n *cluster.Node, text string) (count int) {
	output, err := os.ReadFile(n.LogPath())
	require.NoError(b, err)
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, text) {
			b.Log(n.Name(), strings.TrimSpace(line))
			count++
		}
	}
	return count
}

// chore is heavy work that an operator starts.
type chore struct {
	name string
	do   func(context.Context) error
}

func (s *subject) chores() []chore {
	return []chore{
		{"a backfill", func(ctx context.Context) error {
			m := oncelog.Meter{Name: "late", Topics: []string{"usage"}, By: []string{"customer"}, Window: "day", Sum: "input"}
			if _, err := s.log.CreateMeter(ctx, m); err != nil {
				return err
			}
			_, err := s.log.AwaitMeter(ctx, m.Name, nil)
			return err
		}},
		{"an erasure", func(ctx context.Context) error {
			scattered := make([]uint64, 100)
			for i := range scattered {
				scattered[i] = uint64(2*manyCustomers + 1000*(i+1)) // the grants come first
			}
			_, err := s.log.Erase(ctx, oncelog.Erasure{IDs: scattered})
			return err
		}},
		{"a backup", func(ctx context.Context) error {
			// A linearizable backup would wait for the erasure's purge.
			content, _, err := s.log.Backup(ctx, oncelog.Stale)
			if err != nil {
				return err
			}
			defer func() { _ = content.Close() }()
			_, err = io.Copy(io.Discard, content)
			return err
		}},
		{"a new node", func(ctx context.Context) error {
			joiner := s.Nodes()[3]
			if err := joiner.Start(); err != nil {
				return err
			}
			return s.Await(ctx, "its vote", func(ctx context.Context) error { return rig.CheckVotes(ctx, joiner, s.Nodes(), "") })
		}},
	}
}
