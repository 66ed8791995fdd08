package clustertest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// guide prints the output of [TestTour].
type guide struct{ *testing.T }

func (g guide) step(heading string) { _, _ = fmt.Fprintf(g.Output(), "\n%s\n", heading) }

func (g guide) say(format string, args ...any) {
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		_, _ = fmt.Fprintln(g.Output(), strings.TrimSpace(line))
	}
}

// show prints where a method or a statement is, and its job. It looks the line up, so that the tour fails if the code has moved.
func (g guide) show(file, code, job string) {
	g.Helper()
	source, err := os.ReadFile(filepath.Join("..", "..", file))
	require.NoError(g, err)
	sought := code
	if isMethod := !strings.Contains(code, " "); isMethod {
		sought = strings.Replace(code, ".", ") ", 1) + "("
	}
	before, _, found := strings.Cut(string(source), sought)
	require.True(g, found, "%s no longer has %s; update the tour", file, code)
	place := fmt.Sprintf("%s:%d", file, strings.Count(before, "\n")+1)
	g.say("> %-27s %-16s %s", place, code, job)
}

// statsAtOneEntry returns each node's statistics at the same entry of the Raft log. That can take several tries, because
// a leader adds entries of its own.
func (g guide) statsAtOneEntry(c *clustertest.Cluster) []oncelog.Stats {
	all := make([]oncelog.Stats, len(c.Nodes()))
	testenv.Eventually(g.T, func() bool {
		for i, n := range c.Nodes() {
			stats, err := n.Client().Stats(g.Context(), oncelog.Linearizable)
			require.NoError(g, err)
			all[i] = stats
		}
		return !slices.ContainsFunc(all, func(s oncelog.Stats) bool { return s.AppliedIndex != all[0].AppliedIndex })
	}, time.Minute, 10*time.Millisecond)
	return all
}
