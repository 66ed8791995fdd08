package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A job in the background must leave the keys to its shell.
func TestClusterOnlyReadsCommandsInTheForeground(t *testing.T) {
	t.Parallel()
	skipShort(t)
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
