package acceptance

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// statusOfTemporaryNode starts a node with some flags, and returns the output of "oncelog status".
func statusOfTemporaryNode(t *testing.T, flags ...string) string {
	t.Helper()
	in, input := io.Pipe()
	var out, messages clitest.Buffer
	status := make(chan int, 1)
	args := append([]string{"serve", "--temporary"}, flags...)
	go func() { status <- command.Run(t.Context(), args, in, &out, &messages) }()
	shown := good(t, "", "status", "--targets", out.Find(t, `"url":"(.*)"`))
	require.NoError(t, input.Close())
	require.Zero(t, <-status, messages.String())
	return shown
}

func TestOnlyTheCommandLineOfATemporaryNodeStartsATestClock(t *testing.T) {
	testenv.SkipShort(t)
	shown := statusOfTemporaryNode(t, "--clock", "2001-01-15")
	require.Contains(t, shown, "runs on a test clock, which shows 2001-01-15 00:0")
	require.NotRegexp(t, "--join|backup-to", shown)

	file := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(file, []byte(`clock = "2030-01-15"`), 0o600))
	for message, flags := range map[string][]string{
		"--clock needs --temporary":   {"--clock", "2030-01-15"},
		"oncelog.toml":                {"--config", file},
		"--data-dir with --temporary": {"--temporary", "--clock", "2030-01-15", "--data-dir", t.TempDir()},
		"--backup-to with --clock":    {"--temporary", "--clock", "2030-01-15", "--backup-to", t.TempDir()},
		"between 1970 and 2200":       {"--temporary", "--clock", "2201-01-15"},
		`--clock "31d"`:               {"--temporary", "--clock", "31d"},
		`--clock "2030-02-30"`:        {"--temporary", "--clock", "2030-02-30"},
		"must not be empty":           {"--temporary", "--clock", ""},
	} {
		r := do(t, "", append([]string{"serve"}, flags...)...)
		require.NotEqual(t, cli.ExitGood, r.status, message)
		require.Contains(t, r.err, message)
	}

	t.Setenv("ONCELOG_CLOCK", "2030-01-15")
	t.Setenv("ONCELOG_TEMPORARY", "true")
	require.NotContains(t, statusOfTemporaryNode(t), "test clock")
	n := startCommand(t, serveArgs(t.TempDir())...)
	shown = do(t, "", "status", "--targets", n.err.Find(t, `n1 serves (http://[0-9.:]+)`)).out
	require.Contains(t, shown, "n1")
	require.NotContains(t, shown, "test clock")
}
