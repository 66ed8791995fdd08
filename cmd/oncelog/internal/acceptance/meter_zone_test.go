package acceptance

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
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

// Without Debian's tzdata-legacy, a former name has no file, and Go's own rules apply. Here, its link names another zone.
func TestAZonesFormerNameWarnsIfItHasOtherRules(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	zones := t.TempDir()
	links := "# version 2026b\nL Asia/Taipei Japan\nL Asia/Kolkata Asia/Calcutta\n"
	require.NoError(t, os.WriteFile(filepath.Join(zones, "tzdata.zi"), []byte(links), 0o600))
	withZones := func(args ...string) *exec.Cmd {
		command := exec.CommandContext(t.Context(), os.Args[0], args...)
		command.Env = append(os.Environ(), "ZONEINFO="+zones)
		return command
	}
	var said clitest.Buffer
	node := withZones(serveArgs(t.TempDir())...)
	node.Stderr = &said
	require.NoError(t, node.Start())
	defer func() {
		require.NoError(t, node.Process.Signal(os.Interrupt))
		require.NoError(t, node.Wait())
	}()
	target := "--targets=" + said.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, "", "publish", "-t", "usage", "{}", target)

	const warning = `(?s)warning: --zone.*use\s+Asia/Taipei.*tzdata-legacy`
	require.Regexp(t, warning, do(t, "", "aggregate", "usage", "--window=day", "--zone=Japan", target).err, "the node's rules")
	require.NotContains(t, do(t, "", "aggregate", "usage", "--window=day", "--zone=Asia/Calcutta", target).err, "warning")
	good(t, "", "meter", "create", "calls", "-t", "usage", "--window=month", "--zone=Japan", target)
	require.Regexp(t, `(?s)the meter calls has the zone Japan.*tzdata-legacy`, do(t, "", "meter", target).err)
	out, err := withZones("erase", "--since=2020-01-01", "--zone=Japan", "--yes", target).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, warning, string(out), "the command's rules")
	require.Contains(t, string(out), "erased 1 event")
}
