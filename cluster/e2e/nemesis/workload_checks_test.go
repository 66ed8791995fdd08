package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

// requireWhole checks the responses to all clients, and what the nodes have stored at the end.
func (w *workload) requireWhole(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	require.NoError(t, w.traffic.err())
	require.NoError(t, w.cluster.WaitReady(ctx))
	w.eachFeature(t, func(f feature) step { return f.finish })
	require.NoError(t, w.cluster.Check(ctx))
	for _, check := range w.agree(ctx).Checks {
		require.True(t, check.OK, "%s: %s", check.Name, check.Detail)
	}
	if w.notices != nil {
		w.requireNotices(t)
	}
	require.NoError(t, w.traffic.readBack(ctx, w.cluster.Alive()))
	final := w.traffic.asker(testsOwn)
	for _, n := range w.cluster.Alive() {
		final.count(ctx, n, oncelog.Linearizable)
	}
	if broken := history.Check(w.traffic.All()); broken != nil {
		require.NoError(t, errors.Join(broken, broken.Visualize(filepath.Join(w.dir, "violation.html"))))
	}
	w.eachFeature(t, func(f feature) step { return f.check })
	require.NoError(t, w.traffic.err())
	require.Empty(t, w.alarms(t), "what the nodes wrote into their logs")
}

// requireMetersUsed requires that the clients of limits, holds, balances and notices had something to check. A short
// seed of the simulation may not get that far, so its run counts the rare states instead.
func (w *workload) requireMetersUsed(t *testing.T) {
	t.Helper()
	stored, refused, _ := w.allowances.outcomes()
	require.Positive(t, stored, "the spenders ran")
	require.Positive(t, refused, "the spenders reached their limits")
	require.Positive(t, w.notices.Total, "the spenders crossed thresholds")
	require.Positive(t, w.wallets.acknowledged.Load(), "the payers ran")
	require.NoError(t, jobs{w.traffic}.checkEveryOutcome(t, w.cluster))
}

// agree compares the events of all nodes.
func (w *workload) agree(ctx context.Context) loadgen.Verdict {
	var readers []loadgen.Node
	for _, n := range w.cluster.Alive() {
		readers = append(readers, loadgen.Node{Name: n.Name(), Reader: n.Client()})
	}
	return loadgen.Agree(ctx, readers, 30*time.Second)
}

// alarms returns lines of the nodes' output that a correct program never writes.
func (w *workload) alarms(t *testing.T) []string {
	t.Helper()
	var alarms []string
	for _, n := range w.cluster.Nodes() {
		log, err := os.ReadFile(n.LogPath())
		if errors.Is(err, os.ErrNotExist) {
			continue // the node was never started
		}
		require.NoError(t, err)
		for line := range strings.Lines(string(log)) {
			for _, alarm := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
				if strings.Contains(line, alarm) {
					alarms = append(alarms, n.Name()+": "+line)
				}
			}
		}
	}
	return alarms
}

// keptOnFailure returns a new directory for the files of a run, and removes it if the test passes.
func keptOnFailure(t *testing.T, seed uint64) string {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("oncelog-%s-seed-%d-%08x", test, seed, rand.Uint32()))
	require.NoError(t, os.Mkdir(dir, 0o750))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("seed %d: the history, and the nodes' output and data, are in %s", seed, dir)
			return
		}
		require.NoError(t, os.RemoveAll(dir))
	})
	return dir
}

// keepHistory writes the history next to the nodes' data, if the test has failed.
func (w *workload) keepHistory(t *testing.T) {
	t.Helper()
	if !t.Failed() {
		return
	}
	var text strings.Builder
	for _, o := range w.traffic.All() {
		fmt.Fprintln(&text, o)
	}
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "history.txt"), []byte(text.String()), 0o600))
}

// The checks of the history must find stale reads. This test records stale reads as linearizable, while a node is cut off.
func TestStaleReadsAreFound(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		s := newSimulation(t, plainPlan(t))
		s.found()
		s.traffic.reads = oncelog.Stale
		s.run(t, func(context.Context) {
			s.isolate(s.anyNode())
			s.await(t, "some reads", 200, history.Found, history.Absent)
		})
		require.NotNil(t, history.Check(s.traffic.All()))
	})
}
