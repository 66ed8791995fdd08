package acceptance

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// A receiver that is gone stops the worker. The event is given back, and doesn't become a dead
// letter.
func TestAGoneReceiverStopsTheWorker(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	ids := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ids <- r.Header.Get("Webhook-Id")
		w.WriteHeader(http.StatusGone)
	}))
	defer receiver.Close()
	secret := filepath.Join(t.TempDir(), "hook.key")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_AAAA\n"), 0o600))
	f := do(t, "", "consume", "hooks", target, "--attempts", "1", "--to", receiver.URL, "--secret-file", secret)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "the secret in "+secret+" has fewer than 16 bytes")
	require.Contains(t, f.err, "oncelog: the receiver answered 410 Gone, which means that it wants no more events; the event was given back.")
	require.Contains(t, f.err, `name its new URL with --to. If nobody needs the events, run "oncelog consumers remove hooks"`)
	require.Equal(t, uuid.Version(5), uuid.MustParse(<-ids).Version(), "the node knows the first log")
	require.Regexp(t, `(?s)to do +3\n.*dead letters +0\n.*No worker`, good(t, "", "consumers", "show", "hooks", target))
}

// The example in docs/consuming.md sends the errors to a webhook, and nothing else.
func TestErrorsGoToAWebhook(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(repository + "/docs/consuming.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("(?s)```sh\noncelog (consume alerts .*?)\n```.*?```sh\n(.*?)```.*?```json\n(.*?)\n```").FindStringSubmatch(string(page))
	require.Len(t, shown, 4)
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	bodies := make(chan string, 3)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	}))
	defer receiver.Close()
	command := regexp.MustCompile(`https://\S+`).ReplaceAllString(shown[1], receiver.URL)
	worker := startCommand(t, append(strings.Fields(command), target)...)
	worker.err.Find(t, "press Ctrl-C to stop")
	for line := range strings.Lines(shown[2]) {
		flags, payload, _ := strings.Cut(line, "'")
		good(t, "", append(strings.Fields(flags)[1:], strings.TrimRight(payload, "'\n"), target)...)
	}
	want := regexp.QuoteMeta(strings.ReplaceAll(shown[3], "\n ", ""))
	require.Regexp(t, "^"+strings.ReplaceAll(want, "…", ".*")+"$", <-bodies)
	require.Equal(t, cli.ExitGood, worker.end())
	require.Empty(t, bodies)
	require.Regexp(t, `(?s)where +level=error\n.*to do +0\n`, good(t, "", "consumers", "show", "alerts", target))

	mistyped := startCommand(t, "consume", "typo", "--where", "severity=error", "--to", receiver.URL, target)
	mistyped.err.Find(t, `warning: --where "?severity=error`)
	require.Equal(t, cli.ExitGood, mistyped.end())
	f := do(t, "", "consume", "alerts", "--where", "level='error'", target)
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, `--where "level='error'": `)

	all := startCommand(t, "consume", "alerts", "--no-where", "--to", receiver.URL, target)
	all.err.Find(t, "press Ctrl-C to stop")
	require.Equal(t, cli.ExitGood, all.end())
	require.NotContains(t, good(t, "", "consumers", "show", "alerts", target), "where")
}

// The worker renews its lease while it waits, so only --timeout limits the receiver.
func TestAReceiverMayTakeLongerThanTheLease(t *testing.T) {
	t.Parallel()
	node, _ := startNode(t)
	proxy, renewals := pretendShortLease(t, node)
	target := "--targets=" + proxy
	waited := make(chan bool, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the worker hangs up
		for begun := time.Now(); r.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(begun) > 2500*time.Millisecond && renewals.Load() >= 3 {
				break
			}
		}
		select {
		case waited <- r.Context().Err() == nil:
		default:
		}
	}))
	defer receiver.Close()
	good(t, "", "publish", "-t=order", "{}", target)
	worker := startCommand(t, "consume", "slow", "--to", receiver.URL, "--lease=2s", "--timeout=60s", target)
	require.True(t, <-waited, "the worker hung up")
	require.Equal(t, cli.ExitGood, worker.end())
	require.Regexp(t, `(?s)lease +1h.*to do +0\n`, good(t, "", "consumers", "show", "slow", "--targets="+node))
}

// pretendShortLease starts a proxy that turns a worker's lease of 2 seconds into an hour for the node, and
// back. So the worker keeps its claim even if a busy machine delays a renewal.
func pretendShortLease(t *testing.T, node string) (proxyURL string, renewals *atomic.Int64) {
	t.Helper()
	const short, long = `"lease_seconds":2`, `"lease_seconds":3600`
	replace := func(body io.ReadCloser, from, to string) (io.ReadCloser, int64) {
		text, _ := io.ReadAll(body)
		_ = body.Close()
		replaced := strings.ReplaceAll(string(text), from, to)
		return io.NopCloser(strings.NewReader(replaced)), int64(len(replaced))
	}
	renewals = new(atomic.Int64)
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", strings.TrimPrefix(node, "http://")
			r.Out.Header.Del("Accept-Encoding")
			if r.In.Method == http.MethodPut {
				r.Out.Body, r.Out.ContentLength = replace(r.Out.Body, short, long)
			} else if strings.HasSuffix(r.In.URL.Path, "/ack") {
				renewals.Add(1)
			}
		},
		ModifyResponse: func(r *http.Response) error {
			r.Header.Del("Content-Length")
			r.Body, r.ContentLength = replace(r.Body, long, short)
			return nil
		},
	})
	t.Cleanup(proxy.Close)
	return proxy.URL, renewals
}
