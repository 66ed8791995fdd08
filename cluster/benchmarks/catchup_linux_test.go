//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/sleep"
	"github.com/oncelog/oncelog/loadgen"
)

// A node returns after 500,000 events, to a log of 1.5 million events and to one of 15 million. Each round
// adds its missed events to the logs.
func BenchmarkReturn(b *testing.B) {
	const missed = 500_000
	events := benchSize(b, eventsVariable, 15_000_000)
	small, large := startSubject(b, nodetest.Program(b), 3), startSubject(b, nodetest.Program(b), 3)
	large.load(b, events-missed, batchEvents, batchers)
	small.load(b, events/10-missed, batchEvents, batchers)
	var seconds, written [2]float64
	for b.Loop() {
		for i, s := range []*subject{small, large} {
			away := s.stopFollower(b)
			s.load(b, missed, batchEvents, batchers)
			sleep.For(b.Context(), 3*time.Second) // for the other nodes' compactions
			seconds[i] += s.timeStart(b, away).Seconds()
			written[i] += writtenBy(b, away.PID())
			require.False(b, rig.GotACopy(b, away))
		}
	}
	for i, name := range []string{"small", "large"} {
		b.ReportMetric(seconds[i]/float64(b.N), name+"-s")
		b.ReportMetric(written[i]/float64(b.N)/1e6, name+"-MB")
	}
	b.ReportMetric(seconds[1]/seconds[0], "time-ratio")
	b.ReportMetric(written[1]/written[0], "bytes-ratio")
}

// Batches while a node is away, next to 0.5.0, which keeps no entries for it.
func BenchmarkPublishingWhileAway(b *testing.B) {
	now, earlier := startSubject(b, nodetest.Program(b), 3), startSubject(b, releases.BeforeStatements.Build(b), 3)
	for _, s := range []*subject{now, earlier} {
		s.load(b, 4_000_000, batchEvents, batchers) // or a copy of the store would soon be smaller
		s.stopFollower(b)
	}
	keeping, dropping := now.batches(manyCustomers), earlier.batches(manyCustomers)
	inTurns(b, keeping, dropping)
	reportRatio(b, "now", keeping, "earlier", dropping)
	rig.AwaitCatchUpFromLog(b, now.Cluster) // with too many turns, the entries are dropped
}

// The bytes that a node writes for an event that arrives alone, in a new Raft log and in one of the usual
// length. PostgreSQL inserts as many bytes of JSON with a unique key. Its figure includes a checkpoint.
func BenchmarkLoneEvent(b *testing.B) {
	const events = 5000
	for name, program := range map[string]string{"now": nodetest.Program(b), "earlier": releases.BeforeStatements.Build(b)} {
		s := startSubject(b, program, 1)
		perEvent := func(events int) float64 {
			before := writtenBy(b, s.Nodes()[0].PID())
			s.load(b, events, 1, 1)
			return (writtenBy(b, s.Nodes()[0].PID()) - before) / float64(events)
		}
		b.ReportMetric(perEvent(events), name+"-new-B")
		perEvent(1 << 16)
		b.ReportMetric(perEvent(events), name+"-usual-B")
		b.ReportMetric(logMiB(b, s.Nodes()[0])*(1<<20)/(1<<16+2*events), "B/entry")
	}

	conn := startPostgres(b, "CREATE TABLE events (id text PRIMARY KEY, event jsonb)")[0]
	byServer := func() (sum float64) {
		_, err := conn.Exec(b.Context(), "CHECKPOINT")
		require.NoError(b, err)
		var pids []int
		require.NoError(b, conn.QueryRow(b.Context(), "SELECT array_agg(pid) FROM pg_stat_activity").Scan(&pids))
		for _, pid := range pids {
			sum += writtenBy(b, pid)
		}
		return sum
	}
	before := byServer()
	for i := range events {
		_, err := conn.Exec(b.Context(), "INSERT INTO events VALUES (md5($1), $2) ON CONFLICT DO NOTHING",
			fmt.Sprint(i), `{"text":"`+strings.Repeat("x", 400)+`"}`)
		require.NoError(b, err)
	}
	b.ReportMetric((byServer()-before)/events, "postgres-B")
}

// load publishes new events of about 440 bytes.
func (s *subject) load(b *testing.B, events, batch, concurrency int) {
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events, cfg.Workload.Duplicates, cfg.Workload.Seed = int64(events), 0, uint64(s.sent.Add(1))
	cfg.Batch, cfg.Concurrency = batch, concurrency
	load, err := loadgen.New(cfg, s.log)
	require.NoError(b, err)
	require.Zero(b, load.Run(b.Context()).Unacked)
}

func (s *subject) stopFollower(b *testing.B) *cluster.Node {
	follower := s.follower(b)
	_, err := s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	require.NoError(b, follower.Stop(b.Context()))
	return follower
}

func (s *subject) follower(b *testing.B) *cluster.Node {
	leader, err := s.Leader(b.Context())
	require.NoError(b, err)
	alive := s.Alive()
	if alive[0] == leader {
		return alive[1]
	}
	return alive[0]
}

// timeStart starts a node, and returns how long it takes until it's up to date.
func (s *subject) timeStart(b *testing.B, n *cluster.Node) time.Duration {
	begin := time.Now()
	require.NoError(b, n.Start())
	require.NoError(b, s.Await(b.Context(), "the node", func(ctx context.Context) error {
		return rig.CheckReady(ctx, n)
	}))
	return time.Since(begin)
}

func writtenBy(b *testing.B, pid int) float64 {
	p, err := procfs.NewProc(pid)
	require.NoError(b, err)
	io, err := p.IO()
	require.NoError(b, err)
	return float64(io.WriteBytes)
}

func logMiB(b *testing.B, n *cluster.Node) float64 {
	info, err := os.Stat(filepath.Join(n.Dir(), "raft.db"))
	require.NoError(b, err)
	return float64(info.Size()) / (1 << 20)
}
