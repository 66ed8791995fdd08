//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const (
	storeVariable = "ONCELOG_STORE_MIB"
	copyRounds    = 5
)

func BenchmarkCopyWithFaults(b *testing.B) {
	received := rig.JoinWithFaults(b, nodetest.Program(b), benchSize(b, storeVariable, 1000), 10*time.Second, math.MaxInt)
	require.Less(b, received, 1.3)
}

// startSender starts a node whose store has about that size. Its events are large, unless eventsVariable gives the
// number of small ones per MiB.
func startSender(b *testing.B, program string, mebibytes int) *subject {
	s := startSubjectWith(b, program, cluster.Options{Nodes: 1, Joiners: 1, Timeout: time.Hour, Dir: b.TempDir()})
	if events := benchSize(b, eventsVariable, 0); events > 0 {
		s.load(b, mebibytes*events, batchEvents, batchers)
	} else {
		rig.PublishNoise(b, s.Cluster, mebibytes)
	}
	return s
}

// join starts the joiner, and waits until it votes.
func (s *subject) join(b *testing.B) {
	leader, joiner := s.Nodes()[0], s.Nodes()[1]
	require.NoError(b, joiner.Start())
	require.NoError(b, s.Await(b.Context(), "a vote", func(ctx context.Context) error { return rig.CheckJoined(ctx, joiner, leader) }))
	require.True(b, rig.GotACopy(b, joiner))
}

// removeJoiner undoes join.
func (s *subject) removeJoiner(b *testing.B) {
	joiner := s.Nodes()[1]
	out, err := exec.CommandContext(b.Context(), nodetest.Program(b),
		"leave", joiner.Name(), "--yes", "--targets", s.Nodes()[0].URL()).CombinedOutput()
	require.NoError(b, err, "%s", out)
	_ = joiner.Stop(b.Context()) // it may have ended by itself
	require.NoError(b, os.RemoveAll(joiner.Dir()))
}

// The time from a new node's start until it votes: next to the last release, to a tenth of the store, and to cp and sync.
func BenchmarkCopyUntilTheVote(b *testing.B) {
	mebibytes := benchSize(b, storeVariable, 1000)
	now := nodetest.Program(b)
	large, small := startSender(b, now, mebibytes), startSender(b, now, mebibytes/10)
	figures := make(map[string][]float64)
	note := func(unit string, value float64) { figures[unit] = append(figures[unit], value) }
	measure := func(name string, s *subject, program string) {
		// A restart also resets the peak of the sender's memory.
		require.NoError(b, s.Nodes()[0].Stop(b.Context()))
		rig.Spec(s.Nodes()[0]).Binary, rig.Spec(s.Nodes()[1]).Binary = program, program
		s.timeStart(b, s.Nodes()[0])
		began := time.Now()
		s.join(b)
		note(name+"-s", time.Since(began).Seconds())
		for i, role := range []string{"sender", "receiver"} {
			p, err := procfs.NewProc(s.Nodes()[i].PID())
			require.NoError(b, err)
			status, err := p.NewStatus()
			require.NoError(b, err)
			stat, err := p.Stat()
			require.NoError(b, err)
			note(name+"-"+role+"-MiB", float64(status.VmHWM>>20))
			note(name+"-"+role+"-cpu-s", stat.CPUTime())
		}
		s.removeJoiner(b)
	}
	for range copyRounds {
		measure("now", large, now)
		measure("earlier", large, releases.Last.Build(b))
		measure("tenth", small, now)
		note("cp-s", secondsToCopyStore(b, large.Nodes()[0]))
	}
	for unit, values := range figures {
		fmt.Printf("%s: %.2f\n", unit, values)
		b.ReportMetric(slices.Sorted(slices.Values(values))[len(values)/2], unit)
	}
}

// Single events while the leader sends a copy, next to the same time without one.
func BenchmarkCopyNextToPublishers(b *testing.B) {
	s := startSender(b, nodetest.Program(b), benchSize(b, storeVariable, 1000))
	leader, joiner, term := s.Nodes()[0], s.Nodes()[1], s.term(b)
	during, without := s.singles(manyCustomers, ""), s.singles(manyCustomers, "")
	for range copyRounds {
		require.NoError(b, joiner.Start())
		require.NoError(b, s.Await(b.Context(), "a copy", func(ctx context.Context) error {
			return rig.CheckReceiving(ctx, joiner)
		}))
		const turn = 250 * time.Millisecond
		turns := 0
		for ; rig.CheckReceiving(b.Context(), joiner) == nil; turns++ {
			during.runFor(b, turn)
		}
		require.NoError(b, s.Await(b.Context(), "a vote", func(ctx context.Context) error { return rig.CheckJoined(ctx, joiner, leader) }))
		s.removeJoiner(b)
		for range turns {
			without.runFor(b, turn)
		}
	}
	require.Equal(b, term, s.term(b), "no election")
	reportRatio(b, "during", during, "without", without)
}
