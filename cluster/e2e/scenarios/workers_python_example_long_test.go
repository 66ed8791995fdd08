//go:build long

package scenarios

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/testenv"
)

// pythonWorker runs testdata/copied/consume.py for a consumer and a topic with the same name. An
// event's payload determines what happens to it. The worker appends a line to a file when it begins
// an event, and another when the event is done.
const pythonWorker = `import json, os, sys, time
sys.path.insert(0, "testdata/copied")
import consume
name, path, settings = sys.argv[1:]
out = open(path, "a", buffering=1)
def handle(event):
    do = event["payload"]
    print("begin", do["n"], file=out)
    if event["attempt"] <= do.get("fails", 0):
        raise ValueError("ö" * 300)
    time.sleep(do.get("takes", 0))
    while do.get("held") and not os.path.exists(path + ".go"):
        time.sleep(0.01)
    print("done", do["n"], file=out)
consume.consume(name, handle, topics=[name], **json.loads(settings))
print("end", file=out)`

// task is the payload of an event for pythonWorker.
type task struct {
	N     int     `json:"n"`
	Key   string  `json:"key,omitempty"`
	Fails int     `json:"fails,omitempty"`
	Takes float64 `json:"takes,omitempty"`
	// Held events take until letGo is called.
	Held bool `json:"held,omitempty"`
}

func publishTasks(t *testing.T, log *client.Client, topic string, tasks ...task) {
	t.Helper()
	events := make([]oncelog.Event, len(tasks))
	for i, do := range tasks {
		var err error
		events[i], err = oncelog.NewEvent(topic, do)
		require.NoError(t, err)
		events[i].Source = "test"
	}
	_, err := log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

// worker is a process that runs pythonWorker.
type worker struct {
	*exec.Cmd
	path string
	// ended is closed after the process has ended and err is set.
	ended chan struct{}
	err   error
}

// startWorker starts a worker, and waits for its end when the test ends. Without Python, it skips
// the test. settings are the consumer's settings as JSON.
func startWorker(t *testing.T, name, settings string, env []string) *worker {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("no python3 here")
	}
	var said bytes.Buffer
	w := &worker{path: filepath.Join(t.TempDir(), "events"), ended: make(chan struct{})}
	w.Cmd = exec.CommandContext(t.Context(), "python3", "-W", "error", "-Bc", pythonWorker, name, w.path, settings)
	w.Env, w.Stdout, w.Stderr = append(os.Environ(), env...), &said, &said
	require.NoError(t, w.Start())
	go func() {
		w.err = w.Wait()
		close(w.ended)
	}()
	t.Cleanup(func() {
		<-w.ended
		if t.Failed() {
			t.Logf("worker %d: %v\n%s", w.Process.Pid, w.err, &said)
		}
	})
	return w
}

// tasks returns the numbers of the tasks that the worker has begun or done, in order. word is
// "begin" or "done".
func (w *worker) tasks(t *testing.T, word string) (numbers []int) {
	t.Helper()
	text, err := os.ReadFile(w.path)
	if os.IsNotExist(err) {
		return nil
	}
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		var n int
		if _, err := fmt.Sscanf(line, word+" %d\n", &n); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// letGo lets the worker finish the held tasks.
func (w *worker) letGo(t *testing.T) {
	t.Helper()
	require.NoError(t, os.WriteFile(w.path+".go", nil, 0o600))
}

// stop sends the worker a signal to stop, and returns how long it took to stop.
func (w *worker) stop(t *testing.T, s syscall.Signal) time.Duration {
	t.Helper()
	begin := time.Now()
	require.NoError(t, w.Process.Signal(s))
	w.letGo(t)
	<-w.ended
	require.NoError(t, w.err)
	text, err := os.ReadFile(w.path)
	require.NoError(t, err)
	require.True(t, bytes.HasSuffix(text, []byte("end\n")), "consume has returned")
	return time.Since(begin)
}

// A failed event must be retried, and must only delay events with the same key. When a worker is
// stopped, it must finish the event in progress and give back the others. The lease is an hour, so
// the next worker only gets them if that works.
func TestPythonWorkerFailsAndStops(t *testing.T) {
	t.Parallel()
	c := rig.InProcess(t, 1)
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	env := []string{"ONCELOG_TARGETS=" + strings.Join(c.Targets(), ",")}
	settings := `{"lease_seconds": 3600, "max_attempts": 2, "key": "/payload/key"}`
	await := func(w *worker, word string, want ...int) {
		t.Helper()
		testenv.Eventually(t, func() bool {
			got := w.tasks(t, word)
			return !slices.ContainsFunc(want, func(n int) bool { return !slices.Contains(got, n) })
		}, time.Minute, 10*time.Millisecond)
	}

	publishTasks(t, log, "odd", task{N: 1, Key: "a"}, task{N: 2, Key: "b", Fails: 1}, task{N: 3, Key: "b"}, task{N: 4, Key: "c", Fails: 9}, task{N: 5, Key: "d"})
	w := startWorker(t, "odd", settings, env)
	await(w, "done", 1, 2, 3, 5)
	done := w.tasks(t, "done")
	require.Len(t, done, 4)
	require.Less(t, slices.Index(done, 5), slices.Index(done, 2), "other keys are not held up")
	require.Less(t, slices.Index(done, 2), slices.Index(done, 3), "events with the same key stay in order")
	var dead []oncelog.DeadLetter
	testenv.Eventually(t, func() bool {
		dead = nil
		for letter, err := range log.DeadLetters(t.Context(), "odd") {
			require.NoError(t, err)
			dead = append(dead, letter)
		}
		return len(dead) > 0
	}, time.Minute, 10*time.Millisecond)
	require.Len(t, dead, 1)
	require.True(t, strings.HasPrefix(dead[0].Reason, "ValueError: ööö"), dead[0].Reason)
	require.True(t, utf8.ValidString(dead[0].Reason))
	t.Logf("a worker that waits stopped within %s", w.stop(t, syscall.SIGTERM))

	// After the first event, the worker claims the others together.
	publishTasks(t, log, "odd", task{N: 10, Key: "a"}, task{N: 11, Key: "b", Held: true}, task{N: 12, Key: "c"}, task{N: 13, Key: "d"})
	w = startWorker(t, "odd", settings, env)
	await(w, "begin", 11)
	t.Logf("a worker that works stopped within %s", w.stop(t, syscall.SIGINT))
	require.Equal(t, []int{10, 11}, w.tasks(t, "done"))
	w = startWorker(t, "odd", settings, env)
	await(w, "done", 12, 13)
	require.Equal(t, []int{12, 13}, w.tasks(t, "done"))

	// Seeking ends all claims. The worker that has lost its claim continues with other events.
	publishTasks(t, log, "odd", task{N: 20, Held: true})
	await(w, "begin", 20)
	_, err = log.SeekConsumer(t.Context(), "odd", oncelog.Newest)
	require.NoError(t, err)
	publishTasks(t, log, "odd", task{N: 21})
	w.letGo(t)
	await(w, "done", 20, 21)
	w.stop(t, syscall.SIGTERM)

	w = startWorker(t, "odd", `{"lanes": 3}`, env)
	<-w.ended
	require.Error(t, w.err, "retries can't change the number of lanes")
}

// A node that accepts connections but never responds must delay the example programs only once, and
// not at every request.
func TestPythonProgramsAvoidASilentNode(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		n := requests.Add(1)
		switch {
		case r.URL.Path == "/publish/batch":
			_, _ = fmt.Fprintf(w, `{"status":"stored","id":%d}`+"\n", n)
		case strings.HasSuffix(r.URL.Path, "/claim"):
			_, _ = fmt.Fprintf(w, `{"claim":%d,"lease_seconds":30,"through":%d,"events":[{"id":%d,"lane":0,"attempt":1,"payload":{"n":%d}}]}`, n, n, n, n)
		default:
			assert.True(t, json.Valid(body))
			_, _ = fmt.Fprint(w, `{"lease_seconds":30}`)
		}
	}))
	t.Cleanup(node.Close)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600))

	for name, program := range map[string]string{
		"publish": `import publish
for n in range(20):
    publish.publish([{"topic": "a", "payload": {"n": n}}])`,
		"consume": `import consume, os, signal
left = 20
def handle(event):
    global left
    left -= 1
    if not left:
        os.kill(os.getpid(), signal.SIGTERM)
consume.consume("a", handle)`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("python3"); err != nil {
				t.Skip("no python3 here")
			}
			silent, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer func() { require.NoError(t, silent.Close()) }()
			var connections atomic.Int64
			go func() {
				for {
					conn, err := silent.Accept()
					if err != nil {
						return
					}
					connections.Add(1)
					defer func() { _ = conn.Close() }()
				}
			}()
			// The programs shuffle the nodes. Turn that off, so that they try the silent node
			// first.
			cmd := exec.CommandContext(t.Context(), "python3", "-W", "error", "-Bc", "import sys, random\nsys.path.insert(0, 'testdata/copied')\n"+
				"random.sample = lambda nodes, k: nodes\n"+program)
			cmd.Env = append(os.Environ(), "ONCELOG_CA_FILE="+ca, "ONCELOG_TARGETS=https://"+silent.Addr().String()+","+node.URL)
			begin := time.Now()
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Less(t, connections.Load(), int64(5), "%s", out) // more often only if the other node was silent, too
			t.Logf("20 requests took %s", time.Since(begin))
		})
	}
}

// While an event takes long, the worker must renew its lease and report the events that are done.
// If the claim has ended, it must not begin the remaining events, and must claim again without the
// old ack.
func TestPythonWorkerRenewsItsLease(t *testing.T) {
	t.Parallel()
	const lost = `{"status":409,"code":"claim_lost","detail":"the claim has ended"}`
	claims, renewed := 0, make(chan string)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		status, answer := http.StatusOK, `{"lease_seconds":1}`
		switch {
		case strings.HasSuffix(r.URL.Path, "/ack") && strings.Contains(string(body), `"release"`):
		case strings.HasSuffix(r.URL.Path, "/ack") && !strings.Contains(string(body), `"events": []`):
			select {
			case renewed <- string(body): // The second event is in progress.
			case <-r.Context().Done(): // The worker has ended.
			}
			status, answer = http.StatusConflict, lost
		case strings.HasSuffix(r.URL.Path, "/claim") && strings.Contains(string(body), `"ack"`):
			status, answer = http.StatusConflict, lost
		case strings.HasSuffix(r.URL.Path, "/claim"):
			event := func(n int) string { return fmt.Sprintf(`{"id":%d,"lane":300,"attempt":1,"payload":{"n":%d}}`, n, n) }
			answer = `{"claim":7,"lease_seconds":1,"through":3,"events":[` + event(1) + "," + event(2) + "," + event(3) + "]}"
			if claims++; claims > 1 {
				answer = `{"claim":8,"lease_seconds":1,"through":4,"events":[` + event(4) + "]}"
			}
		case r.URL.Path == "/renewed":
			answer = <-renewed
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, answer)
	}))
	defer node.Close()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("no python3 here")
	}
	cmd := exec.CommandContext(t.Context(), "python3", "-W", "error", "-Bc", `import os, signal, sys, urllib.request
sys.path.insert(0, "testdata/copied")
import consume
def handle(event):
    print(event["id"])
    if event["id"] == 2:
        for _ in range(2):  # The second renewal begins once the worker has read the response to the first one.
            with urllib.request.urlopen(os.environ["ONCELOG_TARGETS"] + "/renewed") as response:
                renewal = response.read().decode()
        print(renewal)
    if event["id"] == 4:
        os.kill(os.getpid(), signal.SIGTERM)
consume.consume("a", handle)`)
	cmd.Env = append(os.Environ(), "ONCELOG_TARGETS="+node.URL, "no_proxy=*")
	out, err := cmd.Output()
	require.NoError(t, err)
	require.Equal(t, "1\n2\n"+`{"claim": 7, "events": [1]}`+"\n4\n", string(out))
}
