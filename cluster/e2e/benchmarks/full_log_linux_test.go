//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Two nodes keep nearly 1 GiB for a third. Next to two busy programs and a publisher, they restart and purge.
// Then the third node returns, and they truncate and shrink their logs. With -artifacts, the nodes' output is kept.
func BenchmarkFullLog(b *testing.B) {
	b.Run("large entries", func(b *testing.B) {
		benchmarkFullLog(b, 1100, func(s *subject) { rig.PublishNoise(b, s.Cluster, 950) })
	})
	b.Run("smallest entries", func(b *testing.B) {
		benchmarkFullLog(b, 150, func(s *subject) { s.appendSmallest(b, 3_200_000) })
	})
}

func benchmarkFullLog(b *testing.B, storeMiB int, fill func(*subject)) {
	s, ctx := startSubject(b, nodetest.Program(b), 3), b.Context()
	rig.Hooks.SetTimeout(s.Cluster, 10*time.Minute)
	b.Cleanup(func() { s.saveOutput(b) })
	rig.PublishNoise(b, s.Cluster, storeMiB) // or a copy of the store would be smaller
	away := s.stopFollower(b)
	fill(s)
	present := s.Alive()
	b.ReportMetric(logMiB(b, present[0]), "MiB-log")
	rig.StartBusy(b)
	rig.StartBusy(b)

	// With two nodes, a restart interrupts the majority, so only later elections count.
	follower := s.follower(b)
	require.NoError(b, follower.Kill())
	b.ReportMetric(s.timeStart(b, follower).Seconds(), "s-restart")
	firstTerm := s.term(b)
	term := firstTerm
	step := func(name string, isDone func(context.Context) error) {
		begin := time.Now()
		require.NoError(b, s.Await(ctx, name, func(ctx context.Context) error {
			s.load(b, 1, 1, 1)
			return isDone(ctx)
		}))
		b.ReportMetric(time.Since(begin).Seconds(), "s-"+name)
		before := term
		term = s.term(b)
		b.Logf("%s, from %s to %s: %d elections, load average %.1f",
			name, begin.Format(time.TimeOnly), time.Now().Format(time.TimeOnly), term-before, loadAverage(b))
	}

	_, err := s.log.Erase(ctx, oncelog.Erasure{IDs: []uint64{1}})
	require.NoError(b, err)
	step("purge", func(ctx context.Context) error {
		erasures, err := s.log.Erasures(ctx)
		if err != nil || len(erasures.Pending) == 1 {
			return err
		}
		return fmt.Errorf("%v are pending", erasures.Pending)
	})
	require.NoError(b, away.Start())
	step("return", func(ctx context.Context) error {
		return rig.CheckReady(ctx, away)
	})
	require.False(b, rig.GotACopy(b, away))
	step("shrink", func(context.Context) error {
		if size := max(logMiB(b, present[0]), logMiB(b, present[1])); size > 150 {
			return fmt.Errorf("a log has %.0f MiB", size)
		}
		return nil
	})

	require.Len(b, s.Alive(), 3)
	b.ReportMetric(float64(term-firstTerm), "elections")
	b.ReportMetric(s.peakMiB(b), "MiB-peak")
	p, err := procfs.NewProc(follower.PID())
	require.NoError(b, err)
	status, err := p.NewStatus()
	require.NoError(b, err)
	b.ReportMetric(float64(status.RssAnon)/(1<<20), "MiB-unmapped")
}

// saveOutput copies the nodes' output to the benchmark's artifacts.
func (s *subject) saveOutput(b *testing.B) {
	for _, n := range s.Nodes() {
		output, err := os.ReadFile(n.LogPath())
		require.NoError(b, err)
		require.NoError(b, os.WriteFile(filepath.Join(b.ArtifactDir(), n.Name()+".log"), output, 0o600))
	}
}

// loadAverage returns the machine's load in the last minute.
func loadAverage(b *testing.B) float64 {
	proc, err := procfs.NewDefaultFS()
	require.NoError(b, err)
	load, err := proc.LoadAvg()
	require.NoError(b, err)
	return load.Load1
}

// appendSmallest gives the running nodes entries that change nothing. It writes their files directly, because
// committing millions of entries one at a time would take an hour.
func (s *subject) appendSmallest(b *testing.B, entries int) {
	ctx, present := b.Context(), s.Alive()
	require.NoError(b, s.Await(ctx, "the nodes to save the absence", func(context.Context) error {
		return poll.Each(present, func(n *cluster.Node) error {
			_, err := os.Stat(filepath.Join(n.Dir(), "absent.json"))
			return err
		})
	}))
	require.NoError(b, s.Kill())
	for _, n := range present {
		_, cluster, err := datadir.Identify(n.Dir())
		require.NoError(b, err)
		appendOpenings(b, n.Dir(), cluster, entries)
	}
	for _, n := range present {
		require.NoError(b, n.Start())
	}
	require.NoError(b, s.WaitReady(ctx))
}

func appendOpenings(b *testing.B, dir string, cluster uuid.UUID, entries int) {
	log, err := raftlog.Open(dir, raftlog.Options{Fail: func(err error) { b.Error(err) }})
	require.NoError(b, err)
	last, err := log.LastEntry()
	require.NoError(b, err)
	s, err := store.Open(filepath.Join(dir, "store"), store.Options{})
	require.NoError(b, err)
	fsm, err := raftfsm.New(s, func(err error) { b.Error(err) })
	require.NoError(b, err)
	for index := s.Applied().Index + 1; index <= last.Index; index++ {
		entry := new(raft.Log)
		require.NoError(b, log.GetLog(index, entry))
		if entry.Type == raft.LogCommand {
			fsm.Apply(entry)
		}
	}
	batch := make([]*raft.Log, 5000)
	for range entries / len(batch) {
		for i := range batch {
			last.Index++
			batch[i] = &raft.Log{Index: last.Index, Term: last.Term, Data: raftfsm.EncodeOpen(cluster), AppendedAt: time.Now()}
		}
		require.NoError(b, log.StoreLogs(batch))
	}
	fsm.ApplyBatch(batch)
	require.NoError(b, s.Close())
	require.NoError(b, log.Close())
}
