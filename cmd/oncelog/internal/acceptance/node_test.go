package acceptance

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/measure"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// serveArgs returns the arguments for a node with free ports.
func serveArgs(dir string) []string {
	return []string{
		"serve", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0",
	}
}

const someEvents = `
{"topic": "a", "event_id": "1", "timestamp": "2026-01-01T00:00:00Z", "source": "test", "payload": {"n": 1}}
[{"topic": "b", "event_id": "1", "timestamp": "2026-01-01T00:00:01Z", "source": "test", "payload": {"n": 2}},
 {"topic": "a", "event_id": "1", "timestamp": "2026-01-01T00:00:00Z", "source": "test", "payload": {"n": 1}}]
{"topic": "a",
 "event_id": "2", "timestamp": "2026-01-01T02:00:02+02:00", "source": "test", "payload": {"n": 3}}`

func TestOneNodeAndItsClients(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	url := node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	target := "--targets=" + url
	node.err.Find(t, "curl -H 'Content-Type: application/json'")

	tail := startCommand(t, "tail", target, "--topic", "a")
	require.Equal(t, strings.Join([]string{
		`{"status":"stored","topic":"a","event_id":"1","id":1}`,
		`{"status":"stored","topic":"b","event_id":"1","id":2}`,
		`{"status":"duplicate","topic":"a","event_id":"1","id":1,"conflict":false}`,
		`{"status":"stored","topic":"a","event_id":"2","id":3}`, "",
	}, "\n"), good(t, someEvents, "publish", target, "--output", "json"))
	tail.out.Find(t, `(?m)^1  2026-01-01T00:00:00Z  a/1  {"n":1}\n3  2026-01-01T00:00:02Z  a/2  {"n":3}\n`)
	require.Equal(t, cli.ExitGood, tail.end(), "the signal is tail's good end")
	from := startCommand(t, "tail", target, "--after", "2", "--output", "json")
	from.out.Find(t, `^{"id":3,`)

	file := filepath.Join(t.TempDir(), "events.json")
	require.NoError(t, os.WriteFile(file, []byte(someEvents), 0o600))
	require.Regexp(t, `3  duplicate  a      2`, good(t, "", "publish", target, file))

	require.Equal(t, 3, strings.Count(good(t, "", "events", target, "--output", "json"), "\n"))
	require.Regexp(t, `2  b      1         {"n":2}  2026-01-01T00:00:01Z  test`, good(t, "", "events", target))
	one := good(t, "", "events", target, "--output=json", "--topic=a,b", "--since=2026-01-01T00:00:01Z", "--order=-id", "--limit=1")
	require.Contains(t, one, `{"id":3,"topic":"a","event_id":"2"`)
	require.Empty(t, good(t, "", "events", target, "--source", "nobody"))

	var stats map[string]any
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "stats", target, "--output", "json")), &stats))
	require.EqualValues(t, 8, stats["total_received_queued"])
	require.EqualValues(t, 3, stats["unique_processed_db"])
	require.Regexp(t, `duplicates\s+5`, good(t, "", "stats", target, "--consistency", "stale"))
	await(t, cli.ExitGood, `n1 +leader +up to date`, "status", target)
	await(t, cli.ExitGood, `"leader":"n1"`, "status", target, "--output", "json")

	require.Equal(t, cli.ExitGood, node.end())
	require.Empty(t, node.out.String(), "standard output is for data")
}

func TestLoadAndItsVerdict(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	load := []string{"load", target, "--events", "2000", "--verify"}
	require.Regexp(t, `GOOD: \d+ checks on 1 node `, good(t, "", load...))
	var report struct {
		Duplicates int
		Verdict    struct{ OK bool }
	}
	require.NoError(t, json.Unmarshal([]byte(good(t, "", append(load, "--output=json")...)), &report))
	require.Equal(t, 2000, report.Duplicates, "a second run is all duplicates")
	require.True(t, report.Verdict.OK)

	// The verification must fail for a target with different events.
	other := startCommand(t, serveArgs(t.TempDir())...)
	both := target + "," + other.err.Find(t, `serves (http://[0-9.:]+);`)
	f := do(t, "", "load", both, "--events", "500", "--batch", "10", "--seed", "2", "--verify", "--settle", "100ms")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.out, "FAILED")
	require.Contains(t, f.err, "oncelog: the verification failed")
}

func TestFailures(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte("{"), 0o600))
	foreign := filepath.Dir(file)
	taken, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, taken.Close()) })
	port := taken.Addr().(*net.TCPAddr).Port
	// No command here may wait for a node, or the test would take an hour.
	nobody := []string{"--targets", "http://127.0.0.1:1", "--timeout", "1h"}
	unknown := []string{"--targets", "http://n1..example:1", "--timeout", "1h"}
	const notListening = `oncelog: no node listens at http://127.0.0.1:1; start nodes with "oncelog cluster", or name others with --targets`
	unused := t.TempDir()
	t.Cleanup(func() {
		if files, err := os.ReadDir(unused); err != nil || len(files) > 0 {
			t.Errorf("a start that was refused has begun %v, %v", files, err)
		}
	})
	for name, tc := range map[string]struct {
		args []string
		says string
	}{
		"directory is a file":    {serveArgs(file), "data directory: mkdir " + file},
		"directory is foreign":   {serveArgs(foreign), "the data directory is not this node's"},
		"port in use":            {append(serveArgs(unused), "--http-addr", taken.Addr().String()), "address already in use"},
		"cluster port in use":    {[]string{"cluster", "--nodes=1", "--raft-port=0", "--gossip-port=0", "--data-dir", t.TempDir(), "--http-port", fmt.Sprint(port)}, "HTTP port of n1: the port is in use"},
		"gossip port in use":     {append(serveArgs(t.TempDir()), "--gossip-addr", taken.Addr().String()), "gossip address " + taken.Addr().String() + ": another program listens there; choose another port"},
		"cluster directory":      {[]string{"cluster", "--http-port=0", "--raft-port=0", "--gossip-port=0", "--data-dir", file}, "choose another with --data-dir"},
		"stats of nobody":        {append([]string{"stats"}, nobody...), notListening},
		"events of nobody":       {append([]string{"events"}, nobody...), notListening},
		"tail of nobody":         {append([]string{"tail"}, nobody...), notListening},
		"tail of a silent node":  {[]string{"tail", "--after", "5", "--targets", silentNode(t), "--timeout", "1s"}, "no answer for 1s"},
		"load of nobody":         {[]string{"load", nobody[0], nobody[1]}, notListening},
		"verify of nobody":       {[]string{"verify", nobody[0], nobody[1]}, notListening},
		"stats of no host":       {append([]string{"stats"}, unknown...), "no such host"},
		"tail of no host":        {append([]string{"tail"}, unknown...), "no such host"},
		"load of no host":        {[]string{"load", unknown[0], unknown[1]}, "no such host"},
		"verify of no host":      {[]string{"verify", unknown[0], unknown[1]}, "no such host"},
		"consume of no host":     {append([]string{"consume", "x"}, unknown...), "no such host"},
		"publish no file":        {[]string{"publish", file + ".not"}, "no such file"},
		"publish a directory":    {[]string{"publish", foreign}, "oncelog: read " + foreign + ": is a directory"},
		"publish half an object": {[]string{"publish", file}, "line 1: "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := do(t, "", tc.args...)
			require.Equal(t, cli.ExitFailed, f.status, f.err)
			require.Contains(t, f.err, "oncelog: ")
			require.Contains(t, f.err, tc.says)
			require.Empty(t, f.out)
			require.Equal(t, 1, strings.Count(f.err, "\n"), "one line: %s", f.err)
		})
	}
}

// silentNode returns the URL of a node that hangs: the kernel accepts connections, but nothing
// responds.
func silentNode(t *testing.T) string {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return "http://" + l.Addr().String()
}

// A node that hangs costs a command at most half of its time, even if it is named first.
func TestTheNextNodeIsAskedInTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := startCommand(t, serveArgs(filepath.Join(dir, "n1"))...)
	targets := "--targets=" + silentNode(t) + "," + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	var asking sync.WaitGroup
	for _, command := range [][]string{
		{"status"},
		{"stats"},
		{"topics"},
		{"retention"},
		{"retention", "set", "a", "--max-events", "9"},
		{"events"},
		{"consumers"},
		{"backup", "save", filepath.Join(dir, "b")},
	} {
		asking.Go(func() {
			f := do(t, "", append(command, targets)...)
			assert.Equal(t, cli.ExitGood, f.status, "%v\n%s", command, f.err)
		})
	}
	asking.Wait()
}

// A node that can't serve a request explains why before the command times out. Here, it has a tenth
// of a second for that.
func TestWithoutALeaderTheNodeSaysWhy(t *testing.T) {
	t.Parallel()
	node := startCommand(t, append(serveArgs(filepath.Join(t.TempDir(), "n1")), "--bootstrap-expect", "3")...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	for _, command := range [][]string{{"stats"}, {"topics"}, {"retention"}, {"events"}, {"backup", "save", filepath.Join(t.TempDir(), "b")}} {
		t.Run(command[0], func(t *testing.T) {
			t.Parallel()
			await(t, cli.ExitFailed, "no leader is known", append(command, target, "--timeout", "2s")...)
		})
	}
}

func TestOnlyANewNodePrintsTheAdviceForANewCluster(t *testing.T) {
	t.Parallel()
	args := serveArgs(t.TempDir())
	welcome := func() string {
		node := startCommand(t, append(args, "--bootstrap-expect", "3")...)
		defer node.end()
		node.err.Find(t, `(press Ctrl-C)`)
		return node.err.String()
	}
	const advice = "a new cluster accepts events when 3 nodes"
	require.Contains(t, welcome(), advice)
	require.Contains(t, welcome(), advice, "the node has restarted, but still has no cluster")

	member := startCommand(t, args...)
	await(t, 0, "", "stats", "--targets="+member.err.Find(t, `serves (http://[0-9.:]+);`))
	member.end()
	require.NotContains(t, welcome(), advice)
}

// A client command must use ONCELOG_TARGETS, and find the nodes in it that are running.
func TestTargetsFromTheEnvironment(t *testing.T) {
	node := startCommand(t, serveArgs(t.TempDir())...)
	url := node.err.Find(t, `serves (http://[0-9.:]+);`)
	t.Setenv(cli.TargetsVariable, "http://127.0.0.1:1,"+url)
	good(t, someEvents, "publish")
	for _, command := range []string{"status", "stats", "events"} {
		good(t, "", command)
	}
	f := do(t, "", "stats", "--targets", "http://127.0.0.1:1")
	require.Equal(t, cli.ExitFailed, f.status, "the flag takes precedence")
	t.Setenv(cli.TargetsVariable, "ftp://x")
	f = do(t, "", "stats")
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "ONCELOG_TARGETS: must be base URLs")
}

// If a proxy responds in place of a node, the error names the proxy and the variable that sets it.
// If a command uses HTTPS for a node that uses HTTP, the error explains that.
func TestWhoAnswersInPlaceOfANode(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer proxy.Close()
	const nobody = "http://127.0.0.1:1"
	for _, c := range []struct{ target, variable, proxy, says string }{
		{"http://n1.example:8080", "HTTP_PROXY", proxy.URL, "503 Service Unavailable, through the proxy " + proxy.URL + ", which HTTP_PROXY names; to reach the node without it, add n1.example to NO_PROXY"},
		{"https://n1.example:8080", "https_proxy", proxy.URL, "Service Unavailable, through the proxy " + proxy.URL + ", which https_proxy names"},
		{"http://n1.example:8080", "HTTP_PROXY", nobody, "connection refused, through the proxy " + nobody},
		{strings.Replace(proxy.URL, "http", "https", 1), "HTTP_PROXY", "", "this port speaks HTTP: use http://"},
	} {
		// This needs a separate process, because Go reads these variables only once.
		cmd := exec.CommandContext(t.Context(), os.Args[0], "stats", "--timeout", "10m", "--targets", c.target)
		cmd.Env = []string{programVariable + "=1", c.variable + "=" + c.proxy}
		said, err := cmd.CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(said), c.says)
		require.NotContains(t, string(said), "quorum")
	}
}

func TestPublishNamesTheLineAtFault(t *testing.T) {
	t.Parallel()
	f := do(t, `[{"topic": "a"}]`, "publish")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "line 1: not an event: /0/event_id is required")
}

func TestSignalStopsInOrder(t *testing.T) {
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			require.NoError(t, runAndSignal(t, sig, "", os.Args[0], serveArgs(t.TempDir())...), "exit status 0")
		})
	}
}

// A node started with nohup must survive the end of its terminal.
func TestAHangupThatIsIgnoredStaysSo(t *testing.T) {
	t.Parallel()
	script := `trap "" HUP; exec "$0" "$@"`
	args := append([]string{"-c", script, os.Args[0]}, serveArgs(t.TempDir())...)
	require.ErrorContains(t, runAndSignal(t, syscall.SIGHUP, "msg=leading", "sh", args...), "killed")
}

// runAndSignal starts the program, sends it a signal when it is ready, and returns how it ended. If
// the program prints outlived after the signal, it has survived and is killed.
func runAndSignal(t *testing.T, sig syscall.Signal, outlived, name string, args ...string) error {
	t.Helper()
	testenv.SkipShort(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(stderr)
	for lines.Scan() {
		if strings.HasPrefix(lines.Text(), "press Ctrl-C") {
			require.NoError(t, cmd.Process.Signal(sig))
		}
		if outlived != "" && strings.Contains(lines.Text(), outlived) {
			require.NoError(t, cmd.Process.Kill())
		}
	}
	return cmd.Wait()
}

func TestVerify(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "n1")
	node := startCommand(t, serveArgs(dir)...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	require.Regexp(t, `(?s)3, ids without gaps, equal on 1 nodes.*GOOD: \d+ checks on 1 node\n$`, good(t, "", "verify", target, "--checks"))
	f := do(t, "", "verify", "--data-dir", dir)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "in use by another process")
	require.Equal(t, cli.ExitGood, node.end())

	require.Regexp(t, `unique\s+3`, good(t, "", "verify", "--data-dir", dir))
	var sound measure.DirectoryReport
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "verify", "--data-dir", dir, "--output", "json")), &sound))
	require.True(t, sound.OK)
	require.EqualValues(t, 4, sound.Received)

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	var said clitest.Buffer
	require.NotEqual(t, cli.ExitGood, command.Run(interrupted, []string{"verify", "--data-dir", dir}, strings.NewReader(""), &said, &said))
	require.NotContains(t, said.String(), "GOOD")

	require.NoError(t, os.Truncate(filepath.Join(dir, "raft.db"), 5000))
	f = do(t, "", "verify", "--data-dir", dir)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, filepath.Join(dir, "raft.db"))
}

// More clients than the process may have open files hold a stream open. The node rejects some of
// them, and can still open the files of its store.
func TestClientsLeaveANodeItsFiles(t *testing.T) {
	testenv.Long(t)
	const files, clients = "256", 400
	args := append([]string{"-c", "ulimit -n " + files + ` && exec "$0" "$@"`, os.Args[0]}, serveArgs(t.TempDir())...)
	node := exec.CommandContext(t.Context(), "sh", append(args, "--memtable-mib", "1")...)
	var said clitest.Buffer
	node.Stderr = &said
	require.NoError(t, node.Start())
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	url := said.Find(t, `serves (http://[0-9.:]+);`)
	for range clients {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		_, err = io.WriteString(conn, "GET /events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n")
		require.NoError(t, err)
	}
	good(t, "", "load", "--targets", url, "--events", "10000", "--batch", "500", "--concurrency", "4", "--verify")
	require.NoError(t, node.Process.Signal(syscall.SIGTERM))
	require.NoError(t, <-ended, "%s", &said)
}

func TestTailOfNewEventsOnly(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	tail := startCommand(t, "tail", target, "--after", "last")
	for n := 0; tail.out.String() == ""; n++ { // until it has found out where to start
		good(t, "", "publish", target, "--topic", "new", "--event-id", strconv.Itoa(n), "{}")
	}
	require.NotRegexp(t, `(?m)^[123]  `, tail.out.String())
	require.Equal(t, cli.ExitGood, tail.end())
}

func TestANodeCountsInvalidLines(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	res, err := http.Post(url+"/publish/batch", "application/x-ndjson", strings.NewReader("{}\nnot JSON\n"))
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	res, err = http.Get(url + "/metrics")
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	metrics, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Contains(t, string(metrics), "\n"+`oncelog_publish_events_total{outcome="invalid"} 2`+"\n")
}
