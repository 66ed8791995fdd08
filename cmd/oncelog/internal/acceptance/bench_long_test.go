//go:build long

package acceptance

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A second benchmark with the same data must publish different events.
func TestBenchUsesDataAgain(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.SkipShort(t)
	dir := t.TempDir()
	args := []string{"bench", "--nodes", "1", "--events", "1000", "--rounds", "2", "--only", "batch", "--data-dir", dir}
	require.Contains(t, good(t, "", args...), "The log grew from 0 to 2170 events")
	require.Contains(t, good(t, "", args...), "The log grew from 2170 to 4340 events")
	require.FileExists(t, filepath.Join(dir, "n1.log"))
}

func TestBenchDelaysWhatNodesSend(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.SkipShort(t)
	out := good(t, "", "bench", "--events", "1000", "--rounds", "1", "--only", "alone-leader", "--delay", "20ms", "--output", "json")
	var report bench.Report
	require.NoError(t, json.Unmarshal([]byte(out), &report))
	require.GreaterOrEqual(t, report.Cases[0].P50.Median, 40.0, "an event has to reach another node, and its response the leader")
}
