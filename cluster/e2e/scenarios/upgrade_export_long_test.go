//go:build long

package scenarios

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestExportsNextToTheReleaseBeforeParquet(t *testing.T) {
	t.Parallel()
	old, c := releases.BeforeParquet.Build(t), rig.Processes(t)
	export := func(isOld bool, dir string, flags ...string) string {
		cmd := rig.ExportCommand(t, c.Targets(), dir, flags...)
		if isOld {
			cmd.Path = old
		}
		said, _ := cmd.CombinedOutput()
		return string(said)
	}
	state := func(dir string) string {
		text, err := os.ReadFile(filepath.Join(dir, ".oncelog-export.state"))
		require.NoError(t, err)
		return string(text)
	}
	mixed, onlyOld := &lake{dir: t.TempDir(), bucket: t.TempDir()}, t.TempDir()
	for i, isOld := range []bool{true, false, true} {
		rig.PublishUsage(t, c, 10*i, 10*i+10)
		require.Contains(t, export(isOld, mixed.dir), "Exported 10 events")
		require.Contains(t, export(true, onlyOld), "Exported 10 events")
		require.Equal(t, state(onlyOld), state(mixed.dir))
	}
	mixed.move(t)
	mixed.requireEachEventOnce(t, 30)

	dir := t.TempDir()
	require.Contains(t, export(false, dir, "--format=parquet"), "Exported 30 events")
	require.Contains(t, export(true, dir), "has format 2")
	require.Contains(t, export(true, dir, "--resume"), "has format 2")
}
