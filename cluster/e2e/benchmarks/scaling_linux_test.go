//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

// eligibleAfter is a little more than a stand-by must have been up to date before it can get a vote.
const eligibleAfter = 4 * time.Second

// startFleet starts a cluster with max-voters 5. Its first five replicas vote.
func startFleet(b *testing.B, replicas int, links bool) *subject {
	options := cluster.Options{Nodes: min(replicas, 5), MaxVoters: 5, Links: links, Timeout: rig.Patience, Dir: b.TempDir()}
	s := startSubjectWith(b, nodetest.Program(b), options)
	if replicas > options.Nodes {
		s.addReplicas(b, replicas-options.Nodes)
	}
	time.Sleep(eligibleAfter)
	return s
}

// addReplicas returns new replicas once they are ready.
func (s *subject) addReplicas(b *testing.B, count int) (added []*cluster.Node) {
	for range count {
		n, err := s.Add()
		require.NoError(b, err)
		require.NoError(b, n.Start())
		added = append(added, n)
	}
	require.NoError(b, s.Await(b.Context(), "the new replicas", func(ctx context.Context) error {
		return poll.Each(added, func(n *cluster.Node) error { return rig.CheckReady(ctx, n) })
	}))
	return added
}

// longestPause publishes at a node during some work, and returns the longest wait for a receipt, in milliseconds.
func longestPause(b *testing.B, n *cluster.Node, work func()) float64 {
	ctx, cancel := context.WithCancel(b.Context())
	var longest time.Duration
	var err error
	var load sync.WaitGroup
	load.Go(func() {
		for err == nil && sleep.For(ctx, time.Millisecond) {
			began := time.Now()
			_, err = n.Client().Publish(b.Context(), rig.Event("pause", fmt.Sprint(began.UnixNano())))
			longest = max(longest, time.Since(began))
		}
	})
	work()
	cancel()
	load.Wait()
	require.NoError(b, err)
	return longest.Seconds() * 1000
}

// reportWorst reports the highest result of all rounds.
func reportWorst(b *testing.B, unit string, measure func() float64) {
	var worst float64
	for b.Loop() {
		worst = max(worst, measure())
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(worst, unit)
}

func BenchmarkScalingPauses(b *testing.B) {
	b.Run("nine-to-three", func(b *testing.B) {
		reportWorst(b, "ms", func() float64 {
			s := startFleet(b, 9, false)
			defer s.discard(b)
			nodes := s.Nodes()
			return longestPause(b, nodes[8], func() { require.NoError(b, s.Retire(b.Context(), nodes[:6]...)) })
		})
	})
	b.Run("all-replaced", func(b *testing.B) {
		reportWorst(b, "ms", func() (longest float64) {
			s := startFleet(b, 3, false)
			defer s.discard(b)
			for _, founder := range s.Nodes() {
				retire := func() { require.NoError(b, s.Retire(b.Context(), founder)) }
				longest = max(longest, longestPause(b, s.addReplicas(b, 1)[0], retire))
			}
			return longest
		})
	})
}

// The time from the leader's kill -9 until five live members vote.
func BenchmarkScalingAfterAKill(b *testing.B) {
	reportWorst(b, "s", func() float64 {
		s := startFleet(b, 6, false)
		defer s.discard(b)
		dead, err := s.Leader(b.Context())
		require.NoError(b, err)
		began := time.Now()
		require.NoError(b, dead.Kill())
		require.NoError(b, s.Await(b.Context(), "five live voters", func(ctx context.Context) error {
			if voters := s.Voters(ctx, s.Alive()...); len(voters) != 5 || slices.Contains(voters, dead.Name()) {
				return fmt.Errorf("%v vote", voters)
			}
			return nil
		}))
		return time.Since(began).Seconds()
	})
}

// A lone write's median with three far or hanging stand-bys, next to a cluster without stand-bys.
func BenchmarkScalingNextToSlowStandBys(b *testing.B) {
	for name, hamper := range map[string]func(*subject, *cluster.Node){
		"far": func(s *subject, n *cluster.Node) {
			links, err := s.Links(b.Context())
			require.NoError(b, err)
			links.Delay(n, 50*time.Millisecond)
		},
		"hanging": func(_ *subject, n *cluster.Node) { assert.NoError(b, n.Pause()) },
	} {
		b.Run(name, func(b *testing.B) {
			measure := func(replicas int) turnResult {
				s := startFleet(b, replicas, true)
				defer s.discard(b)
				log := s.leaderClient(b)
				for _, n := range s.Nodes()[5:] {
					hamper(s, n)
					defer func() { assert.NoError(b, n.Kill()) }()
				}
				return turnResult{"ms-p50": s.runLoad(b, log, loadgen.Config{Concurrency: 1, Batch: 1, Duration: turnLength(b)}).Latency.P50}
			}
			compareSides(b, name, func() turnResult { return measure(8) }, "none", func() turnResult { return measure(5) })
		})
	}
}

func (s *subject) leaderClient(b *testing.B) *client.Client {
	leader, err := s.Leader(b.Context())
	require.NoError(b, err)
	return leader.Client()
}

// The leader's CPU time for each event, and a stand-by's share of a core while the cluster is idle.
func BenchmarkScalingCPU(b *testing.B) {
	const idleTime = 15 * time.Second
	measure := func(replicas int) turnResult {
		s := startFleet(b, replicas, false)
		defer s.discard(b)
		leader, err := s.Leader(b.Context())
		require.NoError(b, err)
		idle := cpuTimeDuring(b, s.Nodes()[5], func() { time.Sleep(idleTime) })
		var report loadgen.Report
		busy := cpuTimeDuring(b, leader, func() {
			report = s.runLoad(b, leader.Client(), loadgen.Config{Concurrency: callers, Batch: 1, Duration: turnLength(b)})
		})
		return turnResult{"leader-µs/event": busy * 1e6 / float64(report.Sent), "idle-%": 100 * idle / idleTime.Seconds()}
	}
	compareSides(b, "12", func() turnResult { return measure(12) }, "6", func() turnResult { return measure(6) })
}

// cpuTimeDuring returns a node's CPU time in seconds. It asks the scheduler, because an idle node uses few clock ticks.
func cpuTimeDuring(b *testing.B, n *cluster.Node, work func()) float64 {
	used := func() (nanoseconds uint64) {
		threads, err := procfs.AllThreads(n.PID())
		require.NoError(b, err)
		for _, thread := range threads {
			stat, err := thread.Schedstat()
			require.NoError(b, err)
			nanoseconds += stat.RunningNanoseconds
		}
		return nanoseconds
	}
	before := used()
	work()
	return float64(used()-before) / 1e9
}

// The time until a new stand-by is ready, next to cp and sync of the store's files.
func BenchmarkScalingWithALargeStore(b *testing.B) {
	s := startFleet(b, 3, false)
	rig.PublishNoise(b, s.Cluster, benchSize(b, storeVariable, 1000))
	join := func() turnResult {
		began := time.Now()
		added := s.addReplicas(b, 1)[0]
		took := time.Since(began)
		require.NoError(b, s.Retire(b.Context(), added))
		require.NoError(b, os.RemoveAll(added.Dir()))
		return turnResult{"s": took.Seconds()}
	}
	compareSides(b, "ready", join, "cp", func() turnResult { return turnResult{"s": secondsToCopyStore(b, s.Nodes()[0])} })
}

// secondsToCopyStore returns how long cp and sync take for a node's store.
func secondsToCopyStore(b *testing.B, n *cluster.Node) float64 {
	to, began := filepath.Join(b.TempDir(), "copy"), time.Now()
	script := `cp -r --reflink=never "$0/store" "$1" && sync -f "$1"`
	require.NoError(b, exec.CommandContext(b.Context(), "sh", "-c", script, n.Dir(), to).Run())
	took := time.Since(began)
	require.NoError(b, os.RemoveAll(to))
	return took.Seconds()
}
