package acceptance

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

var freePorts = []string{"--http-port=0", "--raft-port=0", "--gossip-port=0"}

func TestCluster(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	dir := t.TempDir()
	c := startCommand(t, append([]string{"cluster", "--data-dir", dir}, freePorts...)...)
	c.err.Find(t, "press Ctrl-C to stop all nodes")
	urls := regexp.MustCompile(`http://[0-9.:]+`).FindAllString(c.out.String(), -1)
	require.Len(t, urls, 3)
	require.Contains(t, c.err.String(), "open "+strings.Replace(urls[0], "127.0.0.1", "localhost", 1)+"/, or try:")
	for _, url := range urls {
		await(t, cli.ExitGood, "n3", "status", "--targets", url)
	}
	await(t, cli.ExitGood, `(?m) columns\nn1 .* 100%$`, "status", "--targets", urls[0])
	second := do(t, "", append([]string{"cluster", "--data-dir", dir}, freePorts...)...)
	require.Equal(t, cli.ExitFailed, second.status)
	require.Equal(t, "oncelog: "+dir+" is in use by another cluster; choose another with --data-dir\n", second.err)

	pid, err := strconv.Atoi(c.out.Find(t, `n2 +([0-9]+)`))
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	c.err.Find(t, `n2 \(pid [0-9]+\) has ended: signal: killed`)
	require.Contains(t, c.err.Find(t, `start it again with:\n(.*)\n`), "serve --name n2 --data-dir "+dir)
	good(t, someEvents, "publish", "--timeout", "1m", "--targets", urls[0]+","+urls[1]+","+urls[2])
	require.Equal(t, cli.ExitGood, c.end())
	require.Contains(t, c.err.String(), "all nodes have stopped")

	again := startCommand(t, append([]string{"cluster", "--data-dir", dir}, freePorts...)...)
	again.err.Find(t, "press Ctrl-C to stop all nodes")
	url := again.out.Find(t, `http://[0-9.:]+`)
	await(t, cli.ExitGood, `"unique_processed_db":3`, "stats", "--targets", url, "--output", "json") // data is kept
	for _, m := range regexp.MustCompile(`(?m)^n\d +(\d+)`).FindAllStringSubmatch(again.out.String(), -1) {
		pid, err := strconv.Atoi(m[1])
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	again.err.Find(t, "oncelog: all nodes have ended")
	require.Equal(t, cli.ExitFailed, again.end())
}

// The nodes have a secret and use plain HTTP, as behind a proxy. All names are relative to a
// directory with a space in its name, and the printed command works in any other directory.
func TestAClusterWithSettingsOfItsOwn(t *testing.T) {
	testenv.Long(t)
	here := filepath.Join(t.TempDir(), "my cluster")
	require.NoError(t, os.Mkdir(here, 0o700))
	t.Chdir(here)
	require.NoError(t, os.WriteFile("oncelog.toml", []byte("cluster-secret-file = \"cluster.secret\"\napi-tls = \"off\"\n"), 0o600))
	good(t, "", "secret", "new", "cluster.secret")
	c := startCommand(t, append([]string{"cluster", "--config", "oncelog.toml", "--data-dir", "data"}, freePorts...)...)
	c.err.Find(t, "press Ctrl-C to stop all nodes")
	require.Contains(t, c.err.String(), "with the cluster's secret in "+cli.SecretFileVariable)

	node := regexp.MustCompile(`n2 +([0-9]+) +(http://[0-9.:]+)`).FindStringSubmatch(c.out.String())
	require.Len(t, node, 3)
	pid, err := strconv.Atoi(node[1])
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	again := exec.CommandContext(t.Context(), "sh", "-c", c.err.Find(t, `start it again with:\n(.*)\n`))
	again.Dir, again.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true}
	var said clitest.Buffer
	again.Stderr = &said
	require.NoError(t, again.Start())
	said.Find(t, "node n2 serves "+node[2])
	require.Eventually(t, func() bool {
		return do(t, "", "health", "--targets", node[2]).status == cli.ExitGood
	}, time.Minute, 50*time.Millisecond)
	require.NoError(t, syscall.Kill(-again.Process.Pid, syscall.SIGTERM))
	_ = again.Wait() // the signal ends the shell, and the node stops in an orderly way
}

// The Makefile moves all ports of the cluster by the same number, and the message about a port in
// use mentions it.
func TestMakeClusterHasOtherPorts(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("there is no make here")
	}
	require.FileExists(t, repository+"/Makefile") // so that Go's test cache notices a change
	for port, want := range map[string]string{
		"PORT=8080": "--http-port 8080 --raft-port 7000 --gossip-port 7946",
		"PORT=9080": "--http-port 9080 --raft-port 8000 --gossip-port 8946",
	} {
		// make prints the command after the build without running it, because its program is
		// "echo".
		printed, err := exec.CommandContext(t.Context(), "make", "-s", "-C", repository, "-o", "build-quick", "cluster", "BIN=echo", port).CombinedOutput()
		require.NoError(t, err, "%s", printed)
		require.Contains(t, string(printed), want)
	}
	taken, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, taken.Close()) }()
	port := taken.Addr().(*net.TCPAddr).Port
	f := do(t, "", "cluster", "--data-dir", t.TempDir(), "--nodes", "1", "--http-port", strconv.Itoa(port), "--raft-port=0", "--gossip-port=0")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, `make cluster PORT=9080`)
}

func TestClusterStopsWhileItStarts(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	c := startCommand(t, append([]string{"cluster", "--data-dir", t.TempDir()}, freePorts...)...)
	c.err.Find(t, "starting 3 nodes")
	require.Equal(t, cli.ExitGood, c.end())
}

func TestDemo(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	dir := t.TempDir()
	f := do(t, "", "demo", "--events", "9000", "--rate", "3000", "--data-dir", dir, "--output", "json")
	require.Zero(t, f.status, "%s\n%s", f.out, f.err)
	var report struct {
		Killed    string
		Successor string
		Gap       float64 `json:"gap_seconds"`
		Race      struct{ Granted, Refused int }
		Load      struct {
			Verdict struct{ OK bool }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(f.out), &report))
	require.True(t, report.Load.Verdict.OK)
	require.NotEqual(t, report.Killed, report.Successor)
	require.Positive(t, report.Gap)
	require.Positive(t, report.Race.Granted)
	require.Positive(t, report.Race.Refused)
	require.Regexp(t, `^ +\d+\.\d s  three nodes are up, `+report.Killed+` leads: watch them at http://localhost:[0-9]+/\n`, f.err)
	require.Regexp(t, report.Killed+` killed with kill -9, `+report.Successor+` leads, \d+ ms without writes`, f.err)
	require.Regexp(t, report.Killed+` is back, and up to date \d+\.\d s later`, f.err)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 6, "a directory that was named is kept: three nodes and three logs")
	for _, entry := range entries {
		if !entry.IsDir() {
			output, err := os.ReadFile(filepath.Join(dir, entry.Name()))
			require.NoError(t, err)
			require.NotRegexp(t, `couldn't measure|events were rejected.*reason=(schema|limits|grant|invalid_event|unauthenticated)`, string(output), "these raise alerts")
		}
	}
}
