package acceptance

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A node keeps running if the reader of its output has ended, as when "tee" is killed, or hangs.
func TestANodeNeedsNobodyWhoReadsItsLog(t *testing.T) {
	testenv.SkipShort(t)
	for name, spoil := range map[string]func(t *testing.T, read, write *os.File){
		"ended": func(t *testing.T, read, _ *os.File) { require.NoError(t, read.Close()) },
		"hangs": func(t *testing.T, _, write *os.File) {
			fd := int(write.Fd())
			require.NoError(t, unix.SetNonblock(fd, true))
			var err error
			for err == nil {
				_, err = unix.Write(fd, []byte{0})
			}
			require.ErrorIs(t, err, unix.EAGAIN, "the pipe is full")
			require.NoError(t, unix.SetNonblock(fd, false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			read, write, err := os.Pipe()
			require.NoError(t, err)
			defer func() { _ = read.Close() }()
			spoil(t, read, write)

			// The node can't report its address.
			free, err := cluster.NewProcesses("unused", cluster.Options{Nodes: 1, Dir: t.TempDir()})
			require.NoError(t, err)
			defer func() { require.NoError(t, free.Close()) }()
			at := free.Nodes()[0].Addresses()
			node := exec.CommandContext(t.Context(), os.Args[0], "serve", "--data-dir", t.TempDir(), "--log-level", "debug",
				"--http-addr", at.HTTP, "--raft-addr", at.Raft, "--gossip-addr", at.Gossip)
			node.Stderr = write
			require.NoError(t, node.Start())
			require.NoError(t, write.Close())
			ended := make(chan error, 1)
			go func() { ended <- node.Wait() }()
			require.Eventually(t, func() bool {
				return do(t, someEvents, "publish", "--targets", "http://"+at.HTTP).status == cli.ExitGood
			}, time.Minute, 50*time.Millisecond)
			require.NoError(t, node.Process.Signal(syscall.SIGTERM))
			require.NoError(t, <-ended)
		})
	}
}

func TestProfilesOfARunningNode(t *testing.T) {
	t.Parallel()
	node := startCommand(t, append(serveArgs(t.TempDir()), "--pprof-addr", "127.0.0.1:0")...)
	url := node.err.Find(t, `url=(http://[0-9.:]+/debug/pprof/)`)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"goroutine?debug=1", http.NoBody)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Contains(t, string(text), "goroutine profile: total")
	require.Equal(t, cli.ExitGood, node.end())
}

func TestATemporaryNodeEndsWithItsInputAndOnlyRemovesItsOwnDirectory(t *testing.T) {
	testenv.SkipShort(t)
	dir := t.TempDir()
	kept := filepath.Join(dir, "kept")
	require.NoError(t, os.Mkdir(kept, 0o700))
	t.Setenv("TMPDIR", dir)
	for _, variable := range []string{"ONCELOG_DATA_DIR", "ONCELOG_CONFIG", "ONCELOG_JOIN", cli.SecretVariable} {
		t.Setenv(variable, kept)
	}
	in, input := io.Pipe()
	var out, messages clitest.Buffer
	status := make(chan int, 1)
	go func() { status <- command.Run(t.Context(), []string{"serve", "--temporary"}, in, &out, &messages) }()

	url := out.Find(t, `^\{"url":"(http://127.0.0.1:\d+)"\}\n$`)
	t.Setenv(cli.SecretVariable, "")
	good(t, "", "publish", "--targets", url, "--topic", "order", "{}")
	files, _ := filepath.Glob(dir + "/*")
	require.Len(t, files, 2)

	require.NoError(t, input.Close())
	require.Zero(t, <-status, messages.String())
	require.NotContains(t, messages.String(), "standard input")
	early := do(t, "", "serve", "--temporary")
	require.Zero(t, early.status, "the input ends before the node is ready")
	require.Regexp(t, `standard input is closed|"url"`, early.err+early.out)
	for _, flag := range []string{"--config", "--data-dir", "--join", "--raft-addr"} {
		r := do(t, "", "serve", "--temporary", flag, kept)
		require.Equal(t, cli.ExitUsage, r.status)
		require.Contains(t, r.err, flag+" with --temporary")
	}
	files, _ = filepath.Glob(dir + "/*")
	require.Equal(t, []string{kept}, files)
}

// systemd restarts a node after every failure that may pass. Go's panics exit with status 2, so
// this status must not prevent a restart.
func TestTheServiceStaysDownForWrongSettingsOnly(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile(repository + "/cluster/deploy/oncelog.service")
	require.NoError(t, err)
	require.Contains(t, string(unit), "\nRestart=on-failure\n")
	require.Contains(t, string(unit), "\nRequiresMountsFor=/var/lib/oncelog\n")
	prevented := regexp.MustCompile(`(?m)^RestartPreventExitStatus=(.*)$`).FindStringSubmatch(string(unit))
	require.Len(t, prevented, 2)
	path := filepath.Join(t.TempDir(), "oncelog.toml")
	for _, text := range []string{"colour = \"red\"", "bootstrap-expect = 9", "bootstrap-expect = 1\njoin = \"127.0.0.1:1\"\ndata-dir = \"/nowhere\""} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		f := do(t, "", "serve", "--config", path)
		require.Equal(t, prevented[1], strconv.Itoa(f.status), f.err)
	}
	require.Equal(t, cli.ExitUsage, do(t, "", "serve", "--bootstrap-expect", "9").status, "scripts know this one")
}
