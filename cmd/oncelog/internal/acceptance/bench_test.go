package acceptance

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// TestBench runs every case once, with few events.
func TestBench(t *testing.T) {
	testenv.SkipShort(t)
	t.Setenv("TMPDIR", t.TempDir())
	f := do(t, "", "bench", "--events", "1000", "--rounds", "1", "--output", "json")
	require.Zero(t, f.status, "%s\n%s", f.out, f.err)
	require.Empty(t, f.err, "progress is for a terminal")
	var report bench.Report
	require.NoError(t, json.Unmarshal([]byte(f.out), &report))
	require.Equal(t, runtime.NumCPU(), report.Machine.Cores)
	require.Len(t, report.Log.Nodes, 3)
	// The warm-up, three cases with batches, five with single events, and two with one publisher. 3
	// of 10 events are duplicates, which makes 2 of 5.
	least := uint64(700+70) + 3*700 + 5*70 + 2*3
	require.GreaterOrEqual(t, report.Log.EventsAfter, least)
	if report.Elections == 0 {
		require.Equal(t, least, report.Log.EventsAfter)
	}
	require.Len(t, report.Cases, len(bench.Cases()))
	for _, c := range report.Cases {
		require.Len(t, c.Rounds, 1, c.Name)
		require.Positive(t, c.PerSecond.Median, c.Name)
		require.Equal(t, c.P99 == nil, strings.HasPrefix(c.Name, "scan"), c.Name)
		if runtime.GOOS == "linux" {
			require.Len(t, c.Rounds[0].Nodes, 3)
			require.Positive(t, c.MostRSS)
		}
	}
	left, err := os.ReadDir(os.Getenv("TMPDIR"))
	require.NoError(t, err)
	require.Empty(t, left, "the temporary directory is removed")
}

func TestBenchIsStopped(t *testing.T) {
	testenv.SkipShort(t)
	t.Setenv("TMPDIR", t.TempDir())
	b := startCommand(t, "bench", "--events", "100000000", "--only", "single")
	require.Eventually(t, func() bool {
		logs, err := filepath.Glob(filepath.Join(os.Getenv("TMPDIR"), "oncelog-bench-*", "n3.log"))
		return err == nil && len(logs) == 1
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, cli.ExitFailed, b.end())
	require.Contains(t, b.err.String(), "oncelog: the benchmark was stopped")
	left, err := os.ReadDir(os.Getenv("TMPDIR"))
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestBenchUsage(t *testing.T) {
	t.Parallel()
	for line, says := range map[string]string{
		"bench --nodes 8":                        "--nodes 8: must be 1 to 7",
		"bench --events 999":                     "--events 999: must be 1000 or more",
		"bench --rounds 0":                       "--rounds 0: must be 1 or more",
		"bench --delay -1s":                      "--delay -1s: must be 0 or more",
		"bench --rounds often":                   `--rounds "often": must be a whole number`,
		"bench --only doubles":                   "--only doubles: no such case with 3 nodes; there are single, single-leader",
		"bench --nodes 1 --only stale-followers": "--only stale-followers: no such case with 1 nodes",
		"bench --output xml":                     `--output "xml": must be table or json`,
		"bench single":                           `unexpected argument "single"`,
	} {
		f := do(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitUsage, f.status, line)
		require.Contains(t, f.err, says)
		require.Empty(t, f.out)
	}
}
