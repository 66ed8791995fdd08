package acceptance

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/node/testenv"
)

func TestAMeterSaysWhenItsZoneHasChanged(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	dir, zones := t.TempDir(), t.TempDir()
	const archive = repository + "/cluster/deploy/zoneinfo.tar.gz"
	require.FileExists(t, archive) // so that Go's test cache notices a change
	var target string
	serveWithRulesOf := func(zone string) (stop func()) {
		rules, err := exec.CommandContext(t.Context(), "tar", "-xzOf", archive, "zoneinfo/"+zone).Output()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(zones, "Japan"), rules, 0o600))
		var said clitest.Buffer
		node := exec.CommandContext(t.Context(), os.Args[0], serveArgs(dir)...)
		node.Env = append(os.Environ(), "ZONEINFO="+zones)
		node.Stderr = &said
		require.NoError(t, node.Start())
		target = "--targets=" + said.Find(t, `n1 serves (http://[0-9.:]+);`)
		return func() {
			require.NoError(t, node.Process.Signal(os.Interrupt))
			require.NoError(t, node.Wait())
		}
	}
	stop := serveWithRulesOf("Asia/Tokyo")
	good(t, "", "meter", "create", "calls", "-t", "usage", "--window=month", "--zone=Japan", target)
	require.Empty(t, do(t, "", "meter", target).err)
	stop()
	defer serveWithRulesOf("Asia/Taipei")()
	require.Regexp(t, `\+09:00 for Japan.*\+08:00`, do(t, "", "meter", target).err)
	require.Contains(t, do(t, "", "meter", "show", "calls", target).err, "replace the meter")
}
