//go:build long

package scenarios

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/proxies"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// ordinary is a group of HTTP clients that know nothing about oncelog. They keep their connections
// open and never retry. If a node refuses a connection, the client continues with the next node.
type ordinary struct {
	nodes []string
	// token is the token that useGo sends, or "".
	token string
	// served counts the requests.
	served atomic.Int64

	// mu guards failures.
	mu       sync.Mutex
	failures []string
}

func (o *ordinary) fail(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failures = append(o.failures, fmt.Sprintf(format, args...))
}

// await waits until that many more requests were served.
func (o *ordinary) await(ctx context.Context, c *cluster.Cluster, more int64) error {
	want := o.served.Load() + more
	return c.Await(ctx, "requests of ordinary clients", func(context.Context) error {
		if n := o.served.Load(); n < want {
			return fmt.Errorf("%d of %d were served", n, want)
		}
		return nil
	})
}

// useGo publishes and reads with net/http until ctx ends.
func (o *ordinary) useGo(ctx context.Context, transport *http.Transport, name string) {
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	for n, node := 0, 0; sleep.For(ctx, rand.N(200*time.Millisecond)); n++ {
		method, path, body := http.MethodGet, "/events?limit=1", ""
		if n%2 == 0 {
			method, path, body = http.MethodPost, "/publish", fmt.Sprintf(eventOfOrdinary, name, n)
		}
		r, err := http.NewRequestWithContext(context.WithoutCancel(ctx), method, o.nodes[node%len(o.nodes)]+path, strings.NewReader(body))
		if err != nil {
			o.fail("%v", err)
			return
		}
		r.Header.Set("Content-Type", "application/json")
		if o.token != "" {
			r.Header.Set("Authorization", "Bearer "+o.token)
		}
		res, err := client.Do(r)
		if errors.Is(err, syscall.ECONNREFUSED) && len(o.nodes) > 1 {
			node++
			continue
		}
		if err != nil {
			o.fail("%s: %v", name, err)
			continue
		}
		text, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || res.StatusCode != http.StatusOK {
			o.fail("%s: %s %s %v", name, res.Status, text, err)
		}
		o.served.Add(1)
	}
}

const eventOfOrdinary = `{"topic":"ordinary","event_id":"%s %d","timestamp":"2026-01-01T00:00:00Z","source":"t","payload":{}}`

// useCurl publishes with curl until ctx ends. It sends each event ten times over one connection.
func (o *ordinary) useCurl(ctx context.Context, name string) {
	for n, node := 0, 0; sleep.For(ctx, rand.N(200*time.Millisecond)); n++ {
		args := []string{"-sS", "-w", `\n%{exitcode} %{http_code}`, "-H", "Content-Type: application/json", "-d", fmt.Sprintf(eventOfOrdinary, name, n)}
		for range 10 {
			args = append(args, o.nodes[node%len(o.nodes)]+"/publish")
		}
		out, err := exec.CommandContext(context.WithoutCancel(ctx), "curl", args...).CombinedOutput()
		switch served := int64(strings.Count(string(out), "\n0 200")); {
		case served+int64(strings.Count(string(out), "\n7 000")) < 10:
			o.fail("%s: %v %s", name, err, out)
		case served < 10:
			node++
			fallthrough
		default:
			o.served.Add(served)
		}
	}
}

// usePython runs clients that publish with Python's http.client until ctx ends.
func (o *ordinary) usePython(ctx context.Context, clients int) {
	var errors strings.Builder
	cmd := exec.CommandContext(ctx, "python3", append([]string{"-uc", pythonClients, fmt.Sprint(clients)}, o.nodes...)...)
	cmd.Stderr = &errors
	results, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		o.fail("%v", err)
		return
	}
	for lines := bufio.NewScanner(results); lines.Scan(); o.served.Add(1) {
		if lines.Text() != "200" {
			o.fail("python: %s", lines.Text())
		}
	}
	if err := cmd.Wait(); ctx.Err() == nil {
		o.fail("python: %v %s", err, &errors)
	}
}

// pythonClients prints the status or error of each request.
const pythonClients = `
import http.client, random, sys, threading, time

nodes = [url.removeprefix("http://") for url in sys.argv[2:]]

def use(name):
    node, requests, connection = 0, 0, http.client.HTTPConnection(nodes[0])
    while True:
        time.sleep(random.random() / 5)
        event = '{"topic":"ordinary","event_id":"python %d %d","timestamp":"2026-01-01T00:00:00Z","source":"t","payload":{}}'
        try:
            connection.request("POST", "/publish", event % (name, requests), {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
            result = response.status
            requests += 1
        except ConnectionRefusedError:
            node += 1
            connection = http.client.HTTPConnection(nodes[node % len(nodes)])
            continue
        except Exception as e:
            result = repr(e)
            connection.close()
        sys.stdout.write(f"{result}\n")

for name in range(int(sys.argv[1])):
    threading.Thread(target=use, args=[name]).start()
`

// Restarts all nodes twice, one after another, while clients of each kind use them. No client may
// see an error.
func TestOrdinaryClientsNoticeNoRestart(t *testing.T) {
	const clients, rolls = 50, 2
	if runtime.GOOS != "linux" {
		t.Skip("only Linux refuses new connections without resetting the queue")
	}
	c := rig.Processes(t)
	ctx, cancel := context.WithCancel(t.Context())
	var using sync.WaitGroup
	defer using.Wait()
	defer cancel()
	kinds := make(map[string]*ordinary)
	start := func(kind string, count int, nodes []string, use func(o *ordinary, name string)) {
		o := &ordinary{nodes: nodes}
		kinds[kind] = o
		for i := range count {
			using.Go(func() { use(o, fmt.Sprint(kind, " ", i)) })
		}
	}
	useGo := func(o *ordinary, name string) { o.useGo(ctx, new(http.Transport), name) }
	start("go", clients, c.Targets(), useGo)
	if _, err := exec.LookPath("python3"); err == nil {
		start("python", 1, c.Targets(), func(o *ordinary, _ string) { o.usePython(ctx, clients) })
	}
	if _, err := exec.LookPath("curl"); err == nil {
		start("curl", clients/10, c.Targets(), func(o *ordinary, name string) { o.useCurl(ctx, name) })
	}
	if _, err := proxies.Nginx.Program(); err == nil {
		keepAlive := proxies.Nginx.With("upstream oncelog {", "upstream oncelog { keepalive 16;").
			With("proxy_http_version", `proxy_set_header Connection ""; proxy_http_version`)
		start("nginx", clients, []string{proxies.Nginx.Start(t, c)}, useGo)
		start("nginx with keepalive", clients, []string{keepAlive.Start(t, c)}, useGo)
	}

	for range rolls {
		for _, n := range c.Nodes() {
			for _, o := range kinds {
				require.NoError(t, o.await(ctx, c, int64(2*clients)))
			}
			since := time.Now()
			require.NoError(t, n.Stop(ctx))
			t.Logf("%s stopped in %s", n.Name(), time.Since(since).Round(time.Millisecond))
			require.NoError(t, n.Start())
			require.NoError(t, c.WaitReady(ctx))
		}
	}
	cancel()
	using.Wait()
	for kind, o := range kinds {
		t.Logf("%s: %d requests", kind, o.served.Load())
		require.Empty(t, o.failures, kind)
	}
}
