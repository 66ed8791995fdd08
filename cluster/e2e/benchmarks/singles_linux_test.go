//go:build long

package benchmarks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node/security"
)

const (
	// earlierVariable names a program that takes the place of the last release.
	earlierVariable = "EARLIER_PROGRAM"
	// syncDelay is what a slow disk adds to each sync.
	syncDelay = 2 * time.Millisecond
)

// Single events, and what making them faster could cost: batches, memory and restarts. Each turn has a new
// cluster, so neither the size of the log nor the other version's compactions affect it.
func BenchmarkSingleEventsNextToTheLastRelease(b *testing.B) {
	now, earlier := nodetest.Program(b), earlierProgram(b)
	b.Run("plain", func(b *testing.B) { compareVersions(b, now, earlier, measurePlain) })
	b.Run("secured", func(b *testing.B) { compareVersions(b, now, earlier, measureSecured) })
	b.Run("slow-disk", func(b *testing.B) { compareVersions(b, withSlowDisk(b, now), withSlowDisk(b, earlier), measureLone) })
	b.Run("batches", func(b *testing.B) { compareVersions(b, now, earlier, measureBatches) })
	b.Run("restart", func(b *testing.B) { compareVersions(b, now, earlier, measureRestarts) })
}

func earlierProgram(b *testing.B) string {
	if path := os.Getenv(earlierVariable); path != "" {
		return path
	}
	return releases.Last.Build(b)
}

// turnResult has the figures of one turn, by their unit.
type turnResult map[string]float64

func compareVersions(b *testing.B, now, earlier string, measure func(b *testing.B, program string) turnResult) {
	compareSides(b, "now", func() turnResult { return measure(b, now) }, "earlier", func() turnResult { return measure(b, earlier) })
}

// compareSides measures two sides once per round, and reports medians. Every other round is in reverse order.
func compareSides(b *testing.B, name string, measure func() turnResult, otherName string, measureOther func() turnResult) {
	var ours, theirs []turnResult
	turns := []func(){
		func() { ours = append(ours, measure()) },
		func() { theirs = append(theirs, measureOther()) },
	}
	for b.Loop() {
		for _, turn := range turns {
			turn()
		}
		slices.Reverse(turns)
	}
	b.ReportMetric(0, "ns/op") // leaves out the length of a round
	for unit := range ours[0] {
		reportMedians(b, unit, name, ours, otherName, theirs)
	}
}

// reportMedians reports one figure's median for each side, and the median and the range of the rounds' ratios.
func reportMedians(b *testing.B, unit, name string, ours []turnResult, otherName string, theirs []turnResult) {
	var figures, others, ratios []float64
	for i := range ours {
		figures = append(figures, ours[i][unit])
		others = append(others, theirs[i][unit])
		ratios = append(ratios, figures[i]/others[i])
	}
	ratio := bench.SpreadOf(ratios)
	b.ReportMetric(bench.SpreadOf(figures).Median, unit+"-"+name)
	b.ReportMetric(bench.SpreadOf(others).Median, unit+"-"+otherName)
	b.ReportMetric(ratio.Median, unit+"-ratio")
	b.ReportMetric(ratio.Least, unit+"-ratio-min")
	b.ReportMetric(ratio.Greatest, unit+"-ratio-max")
}

// measurePlain sends single events to all nodes in turn, as plain HTTP clients do.
func measurePlain(b *testing.B, program string) turnResult {
	s := startSubject(b, program, 3)
	defer s.discard(b)
	return s.throughput(b, callers, 1, client.WithoutPreferringLeader())
}

// measureSecured is like measurePlain, with TLS and a token that may only publish.
func measureSecured(b *testing.B, program string) turnResult {
	secret := filepath.Join(b.TempDir(), "cluster.secret")
	_, err := security.Create(secret)
	require.NoError(b, err)
	s := startSubjectWith(b, program, cluster.Options{
		Nodes: benchSize(b, nodesVariable, 3), Timeout: rig.Patience, Dir: b.TempDir(), SecretFile: secret,
	})
	defer s.discard(b)
	token, err := s.log.CreateToken(b.Context(), access.Settings{Name: "shop", Can: []access.Right{access.Publish}})
	require.NoError(b, err)
	_, err = s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	return s.throughput(b, callers, 1, client.WithoutPreferringLeader(), client.WithToken(token.Text))
}

// measureLone has one publisher send to the leader. The program must come from withSlowDisk.
func measureLone(b *testing.B, program string) turnResult {
	s := startSubject(b, program, 3)
	defer s.discard(b)
	publishFor := s.warmPublishers(b, 1, 1)
	median := publishFor(turnLength(b)).Latency.P50
	require.Greater(b, median, syncDelay.Seconds()*1000, "a receipt must wait for a delayed sync")
	return turnResult{"ms-p50": median}
}

func measureBatches(b *testing.B, program string) turnResult {
	s := startSubject(b, program, 3)
	defer s.discard(b)
	return s.throughput(b, batchers, batchEvents)
}

// measureRestarts restarts a follower after a crash, and after a clean stop. The same number of single events
// precedes each, because a start after a crash applies them again.
func measureRestarts(b *testing.B, program string) turnResult {
	const events = 8000
	s := startSubject(b, program, 3)
	defer s.discard(b)
	log := s.publishers(b, callers, client.WithoutPreferringLeader())
	result := make(turnResult)
	for _, end := range []struct {
		unit string
		do   func(*cluster.Node) error
	}{
		{"ms-after-kill", (*cluster.Node).Kill},
		{"ms-after-stop", func(n *cluster.Node) error { return n.Stop(b.Context()) }},
	} {
		s.runLoad(b, log, loadgen.Config{Concurrency: callers, Batch: 1, Workload: loadgen.Workload{Events: events}})
		follower := s.follower(b)
		require.NoError(b, end.do(follower))
		begun := time.Now()
		require.NoError(b, follower.Start())
		testenv.Eventually(b, func() bool { return rig.CheckReady(b.Context(), follower) == nil }, rig.Patience, 2*time.Millisecond)
		result[end.unit] = time.Since(begun).Seconds() * 1000
	}
	return result
}

// throughput publishes for a turn, and returns the speed and what the nodes have used for it.
func (s *subject) throughput(b *testing.B, publishers, batch int, options ...client.Option) turnResult {
	publishFor := s.warmPublishers(b, publishers, batch, options...)
	before := cpuSeconds(b, s.Cluster)
	report := publishFor(turnLength(b))
	_, err := s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	used := cpuSeconds(b, s.Cluster) - before
	return turnResult{
		"events/s": report.EventsPerSecond, "cpu-µs/event": used * 1e6 / float64(report.Sent), "MiB-peak": s.peakMiB(b),
	}
}

// warmPublishers returns a function that publishes new events of about 440 bytes, without joining them. It first
// publishes for a moment itself, so that a turn doesn't include the handshakes of the connections.
func (s *subject) warmPublishers(b *testing.B, publishers, batch int, options ...client.Option) func(time.Duration) loadgen.Report {
	log := s.publishers(b, publishers, options...)
	publishFor := func(length time.Duration) loadgen.Report {
		return s.runLoad(b, log, loadgen.Config{Concurrency: publishers, Batch: batch, Duration: length})
	}
	publishFor(turnLength(b) / 4)
	_, err := s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	return publishFor
}

// publishers returns a client for some publishers that doesn't join their events.
func (s *subject) publishers(b *testing.B, count int, options ...client.Option) *client.Client {
	log, err := s.Client(append(options, client.WithoutJoining(), client.WithConcurrency(count))...)
	require.NoError(b, err)
	b.Cleanup(log.Close)
	return log
}

// runLoad publishes new events. Of shape, it only uses the concurrency, the batch, the duration and the number
// of events.
func (s *subject) runLoad(b *testing.B, log *client.Client, shape loadgen.Config) loadgen.Report {
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events, cfg.Workload.Duplicates, cfg.Workload.Seed = shape.Workload.Events, 0, uint64(s.sent.Add(1))
	cfg.Batch, cfg.Concurrency, cfg.Duration = shape.Batch, shape.Concurrency, shape.Duration
	load, err := loadgen.New(cfg, log)
	require.NoError(b, err)
	report := load.Run(b.Context())
	require.Zero(b, report.Unacked, "%v", report.Errors)
	return report
}

// discard stops the nodes and removes their data, without waiting for the end of the benchmark.
func (s *subject) discard(b *testing.B) {
	s.log.Close()
	require.NoError(b, s.Close())
	for _, n := range s.Nodes() {
		require.NoError(b, os.RemoveAll(n.Dir()))
	}
}

func withSlowDisk(b *testing.B, program string) string { return withSyncDelay(b, program, syncDelay) }

// withSyncDelay returns a script that runs the program with a delay added to each sync. Without strace, it
// skips the benchmark.
func withSyncDelay(b *testing.B, program string, delay time.Duration) string {
	strace, err := exec.LookPath("strace")
	if err != nil {
		b.Skip(err)
	}
	// With -D, the node keeps the script's process id, so it gets the cluster's signals.
	//
	// Despite --seccomp-bpf, strace stops a new thread at every system call until the thread makes a traced
	// one. Tracing sigaltstack ends that immediately, because each of Go's threads calls it when it starts.
	command := shellwords.Join([]string{
		strace, "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=fdatasync,fsync,sigaltstack",
		"-e", fmt.Sprintf("inject=fdatasync,fsync:delay_enter=%d", delay.Microseconds()), program,
	})
	script := filepath.Join(b.TempDir(), "slow-disk")
	nodetest.WriteScript(b, script, "exec "+command+` "$@"`)
	return script
}
