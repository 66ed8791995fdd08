//go:build long

package bench

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// This test only runs one case. TestBench of cmd/oncelog/internal/acceptance runs all cases.
func TestProfilesAreTaken(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	o.Binary, o.Dir, o.ProfileDir = nodetest.Program(t), t.TempDir(), t.TempDir()
	o.Nodes, o.Events, o.Rounds, o.Only = 1, MinEvents, 1, []string{"batch"}
	var progress strings.Builder
	o.Progress = &progress
	report, err := Run(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, report.Cases, 1)
	require.Contains(t, progress.String(), "round 1 of 1  batch")
	require.Contains(t, progress.String(), "profiles of batch")
	for _, name := range []string{"batch.n1.pprof", "batch.load.pprof"} {
		info, err := os.Stat(filepath.Join(o.ProfileDir, name))
		require.NoError(t, err)
		require.Positive(t, info.Size(), name)
	}
}
