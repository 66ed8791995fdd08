package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// requireSays runs "containers up", which must fail with a single line that matches want.
func requireSays(t *testing.T, env []string, want string) {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "./containers", "up")
	cmd.Env, cmd.Stderr = env, &stderr
	require.Error(t, cmd.Run())
	require.Regexp(t, "^oncelog: .*"+want+".*\n$", stderr.String())
}

func TestContainersWithoutDocker(t *testing.T) {
	nodetest.BypassCache()
	t.Parallel()
	tools := t.TempDir()
	for _, tool := range []string{"bash", "dirname"} {
		path, err := exec.LookPath(tool)
		require.NoError(t, err)
		require.NoError(t, os.Symlink(path, filepath.Join(tools, tool)))
	}
	env := []string{"PATH=" + tools}
	requireSays(t, env, "there is no docker command: install")

	// This Docker works, but has no Compose.
	docker := filepath.Join(tools, "docker")
	nodetest.WriteScript(t, docker, "[ $1 = version ]")
	requireSays(t, env, "there is no Compose: install it")
	nodetest.WriteScript(t, docker, "echo Is the docker daemon running? >&2\nexit 1")
	requireSays(t, env, `Docker does not answer: start it, .*\(Is the docker daemon running\?\)`)
}
