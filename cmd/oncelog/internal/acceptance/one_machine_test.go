package acceptance

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The commands of "One machine" run as they are, except that the test plays apt and systemd.
func TestTheGuidesSingleMachineKeepsOtherUsersOut(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	guide, err := os.ReadFile(repository + "/docs/operations.md")
	require.NoError(t, err)
	section := regexp.MustCompile(`(?s)## One machine.*?\n##`).FindString(string(guide))
	dir := t.TempDir()
	program, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(program, filepath.Join(dir, "oncelog")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "bucket.env"), []byte("ONCELOG_NAME=n1"), 0o600))
	shell := func(script, target string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "ONCELOG_TARGETS="+target)
		return cmd
	}
	played := strings.NewReplacer("apt install", "true", "systemctl", "true", "/etc/default/oncelog", "environment")

	var target string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		said, err := shell(played.Replace(block[1]), target).CombinedOutput()
		require.NoError(t, err, "%s\n%s", block[1], said)
		if strings.Contains(block[1], "systemctl") {
			var output clitest.Buffer
			node := shell("set -a; . ./environment; exec oncelog "+strings.Join(serveArgs("n1"), " "), "")
			node.Stderr = &output
			require.NoError(t, node.Start())
			t.Cleanup(func() { _ = node.Wait() }) // The test's context kills it.
			target = output.Find(t, `serves (https?://[0-9.:]+);`)
		}
	}

	require.True(t, strings.HasPrefix(target, "https://"), "the node has no secret")
	access := []string{"--targets", target, "--ca-file", filepath.Join(dir, "ca.crt")}
	require.Equal(t, cli.ExitFailed, do(t, "", append([]string{"events"}, access...)...).status)
	good(t, "", append([]string{"publish", "-t", "order", "{}", "--token-file", filepath.Join(dir, "shop.token")}, access...)...)
}
