package acceptance

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// serveInSession starts a node in a session of its own, and returns its output once it's ready. tty may be nil.
func serveInSession(t *testing.T, tty *os.File) (_ *exec.Cmd, output *os.File) {
	t.Helper()
	testenv.SkipShort(t)
	// Under nohup, the node would inherit an ignored SIGHUP, unless this process catches it.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	output, stderr, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { _ = output.Close() })
	cmd := exec.CommandContext(t.Context(), os.Args[0], serveArgs(t.TempDir())...)
	cmd.Stderr, cmd.SysProcAttr = stderr, &syscall.SysProcAttr{Setsid: true}
	if tty != nil {
		cmd.Stdin, cmd.SysProcAttr.Setctty = tty, true
	}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	require.NoError(t, stderr.Close())
	readUntil(t, output, "press Ctrl-C")
	return cmd, output
}

// Certificate hooks and logrotate send SIGHUP.
func TestAServiceSurvivesAHangup(t *testing.T) {
	t.Parallel()
	cmd, output := serveInSession(t, nil)
	for range 2 {
		require.NoError(t, cmd.Process.Signal(syscall.SIGHUP))
		readUntil(t, output, "SIGHUP is ignored")
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	readUntil(t, output, `msg=stopping reason="terminated signal received"`)
	require.NoError(t, cmd.Wait())
}

func TestClosingItsTerminalStopsANode(t *testing.T) {
	t.Parallel()
	tty, screen := openTerminal(t)
	cmd, output := serveInSession(t, tty)
	require.NoError(t, screen.Close())
	readUntil(t, output, `msg=stopping reason="hangup signal received"`)
	require.NoError(t, cmd.Wait())
}
