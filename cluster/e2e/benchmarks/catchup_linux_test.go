//go:build long

package benchmarks

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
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
