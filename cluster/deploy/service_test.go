package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// systemd must know every setting of the units, and must rate the services' exposure as low.
func TestServiceIsLockedDown(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skipf("needs systemd-analyze: %v", err)
	}
	dir := t.TempDir()
	install := func(name string) string {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		// The program isn't installed here, so use the test's own program instead.
		unit := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(unit, []byte(strings.ReplaceAll(string(text), "/usr/local/bin/oncelog", os.Args[0])), 0o600))
		return unit
	}
	node, backup, timer := install("oncelog.service"), install("oncelog-backup.service"), install("oncelog-backup.timer")
	export, hourly := install("oncelog-export.service"), install("oncelog-export.timer")
	for _, args := range [][]string{
		{"verify", node, backup, timer, export, hourly},
		{"security", "--offline=true", "--threshold=15", node},
		{"security", "--offline=true", "--threshold=15", backup},
		{"security", "--offline=true", "--threshold=15", export},
	} {
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.NotContains(t, string(out), "ignoring", "a setting that systemd does not know")
	}
}

// rclone saves a renewed OAuth token by renaming a new file over its settings, so it needs the whole directory.
func TestServicesLetRcloneSaveItsTokens(t *testing.T) {
	t.Parallel()
	settings := fromManual(t, "backup.md", `RCLONE_CONFIG=([\w/.]+)`)
	for _, name := range []string{"backup", "export"} {
		unit, err := os.ReadFile("oncelog-" + name + ".service")
		require.NoError(t, err)
		require.Contains(t, string(unit), "\nReadWritePaths=-"+filepath.Dir(settings)+"\n")
	}
}

// The manual's commands end as soon as the Job does, and only start the nodes if it has succeeded.
func TestWaitingForTheRestoreJob(t *testing.T) {
	t.Parallel()
	const kubectl = `sleep() { conditions=$OUTCOME; }
kubectl() {
	case $1 in
	get) echo "$conditions" ;;
	wait) echo "waits for an hour"; false ;;
	*) echo "$*" ;;
	esac
}
`
	commands := fromManual(t, "containers.md", "(kubectl apply -f kubernetes-restore.yaml[^`]*)")
	for outcome, starts := range map[string]bool{"SuccessCriteriaMet Complete": true, "FailureTarget Failed": false} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", kubectl+commands)
		cmd.Env = append(os.Environ(), "OUTCOME="+outcome)
		said, _ := cmd.CombinedOutput()
		require.NotContains(t, string(said), "waits for an hour")
		require.Equal(t, starts, strings.Contains(string(said), "apply -f kubernetes.yaml"), "%s", said)
	}
}

// fromManual returns the group of a pattern in a page of the manual.
func fromManual(t *testing.T, page, pattern string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	require.NoError(t, err)
	found := regexp.MustCompile(pattern).FindSubmatch(text)
	require.NotNil(t, found, pattern)
	return string(found[1])
}

// Docker must restart the nodes when the machine restarts. Since Docker stopped them cleanly,
// "on-failure" wouldn't do that.
func TestContainersComeBackWithTheMachine(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("compose.yaml")
	require.NoError(t, err)
	require.Regexp(t, `(?s)x-node: &node\n.*\n  restart: unless-stopped\n.*\nservices:`, string(text))
}

// The base image's health check asks a node, and a container for backups has none.
func TestTheImageWithRcloneHasNoHealthCheck(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("Dockerfile.rclone")
	require.NoError(t, err)
	require.Contains(t, string(text), "\nHEALTHCHECK NONE\n")
}
