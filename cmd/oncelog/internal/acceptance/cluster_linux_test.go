package acceptance

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A job in the background must leave the keys to its shell.
func TestClusterOnlyReadsCommandsInTheForeground(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	tty, screen := openTerminal(t)
	cluster := `"$0" cluster --nodes=1 --data-dir "$1" ` + strings.Join(freePorts, " ")
	shell := exec.CommandContext(t.Context(), "bash", "-mc", cluster+" & read; kill $!; wait; "+cluster, os.Args[0], t.TempDir())
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(t, shell.Start())

	shown := readUntil(t, screen, "press Ctrl-C")
	_, err := screen.WriteString("\n")
	require.NoError(t, err)
	shown += readUntil(t, screen, "all nodes have stopped")
	require.NotContains(t, shown, "type a command")

	readUntil(t, screen, "n1 leads\r\n> ")
	_, err = screen.WriteString("quit\n")
	require.NoError(t, err)
	require.NoError(t, shell.Wait())
}

// shellOnTerminal starts a script whose $0 is the program. After "set -m", its commands look typed.
func shellOnTerminal(t *testing.T, script, argument string) (screen *os.File, wait func() error) {
	t.Helper()
	tty, screen := openTerminal(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	shell := exec.CommandContext(ctx, "bash", "-c", script, os.Args[0], argument)
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	wait = sync.OnceValue(shell.Wait)
	t.Cleanup(func() {
		cancel()
		_ = wait()
	})
	require.NoError(t, shell.Start())
	return screen, wait
}

func press(t *testing.T, screen *os.File, keys string) {
	t.Helper()
	_, err := screen.WriteString(keys)
	require.NoError(t, err)
}

var oneNodeCluster = `"$0" cluster --nodes=1 --data-dir "$1" ` + strings.Join(freePorts, " ")

func TestClusterLeavesAScriptItsInput(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	screen, wait := shellOnTerminal(t, oneNodeCluster+` <&0 & read line; kill $!; wait; [ "$line" = mine ]`, t.TempDir())
	require.NotContains(t, readUntil(t, screen, `"kill leader"`), "type a command")
	press(t, screen, "mine\n")
	require.NoError(t, wait())
}

func TestClusterObeysBehindTeeAndMake(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, script := range []string{"set -m; " + oneNodeCluster + " 2>&1 | tee", oneNodeCluster + " --typed; exit"} {
		screen, wait := shellOnTerminal(t, script, t.TempDir())
		readUntil(t, screen, "n1 leads")
		press(t, screen, "quit\n")
		require.NoError(t, wait())
	}
}

func TestClustersPromptEditsLines(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	screen, wait := shellOnTerminal(t, `set -m; modes=$(stty -g); `+oneNodeCluster+`; [ "$(stty -g)" = "$modes" ]`, t.TempDir())
	readUntil(t, screen, "> ")
	const left, up = "\x1b[D", "\x1b[A"
	press(t, screen, "ac"+left+"b\r")
	require.Contains(t, readUntil(t, screen, "lists them"), `no command "abc"`)
	press(t, screen, up+"d\r")
	require.Contains(t, readUntil(t, screen, "lists them"), `no command "abcd"`)
	press(t, screen, "\x04")
	require.NoError(t, wait())
}
