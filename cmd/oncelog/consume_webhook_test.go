package main

import (
	"bufio"
	"context"
	"io"
	"log"
	"net"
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

	"github.com/oncelog/oncelog"
)

// hookTo returns a webhook that sends to a URL.
func hookTo(t *testing.T, to string) *webhook {
	t.Helper()
	h, err := newWebhook(&consumeOptions{clientOptions: clientOptions{timeout: time.Minute}, to: to, concurrency: 1})
	require.NoError(t, err)
	t.Cleanup(h.http.CloseIdleConnections)
	return h
}

// A busy receiver pauses the whole worker, and the event isn't to blame.
func TestABusyReceiverUsesNoAttempt(t *testing.T) {
	t.Parallel()
	for after, want := range map[string]time.Duration{"": busyPause, "120": 2 * time.Minute, "99999999": oncelog.MaxRetryPause} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", after)
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		t.Cleanup(receiver.Close)
		var attempt *oncelog.AttemptError
		require.ErrorAs(t, hookTo(t, receiver.URL).send(t.Context(), delivery()), &attempt)
		require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Pause: want}, *attempt)
		require.EqualError(t, attempt, "the receiver answered 429 Too Many Requests")
	}
}

// While no connection can be made to the receiver, its events wait and use no attempt.
func TestAnUnreachableReceiverUsesNoAttempt(t *testing.T) {
	t.Parallel()
	var attempt *oncelog.AttemptError
	require.ErrorAs(t, hookTo(t, "http://127.0.0.1:1").send(t.Context(), delivery()), &attempt)
	require.Equal(t, unreachablePause, attempt.Pause)
	require.ErrorContains(t, attempt, "connection refused")
}

// It doesn't matter why there is no connection: the event never reaches the receiver.
func TestNoConnectionUsesNoAttempt(t *testing.T) {
	t.Parallel()
	check := func(h *webhook, reason string) {
		t.Helper()
		var attempt *oncelog.AttemptError
		require.ErrorAs(t, h.send(t.Context(), delivery()), &attempt)
		require.Equal(t, unreachablePause, attempt.Pause)
		require.ErrorContains(t, attempt, reason)
	}
	off := hookTo(t, "http://127.0.0.1:1")
	off.http.Timeout = 50 * time.Millisecond
	off.http.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
		<-t.Context().Done() // a machine that is off never responds
		return nil, t.Context().Err()
	}
	check(off, "the connection to the receiver timed out")

	unknown := httptest.NewUnstartedServer(nil)
	unknown.Config.ErrorLog = log.New(io.Discard, "", 0)
	unknown.StartTLS()
	defer unknown.Close()
	check(hookTo(t, unknown.URL), "certificate")
}

// A receiver that is gone stops the worker. The event is given back, and doesn't become a dead
// letter.
func TestAGoneReceiverStopsTheWorker(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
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
	require.Equal(t, exitFailed, f.status)
	require.Contains(t, f.err, "the secret in "+secret+" has fewer than 16 bytes")
	require.Contains(t, f.err, "oncelog: the receiver answered 410 Gone, which means that it wants no more events; the event was given back.")
	require.Contains(t, f.err, `name its new URL with --to. If nobody needs the events, run "oncelog consumers remove hooks"`)
	require.Equal(t, uuid.Version(5), uuid.MustParse(<-ids).Version(), "the node knows the first log")
	require.Regexp(t, `(?s)to do +3\n.*dead letters +0\n.*No worker`, good(t, "", "consumers", "show", "hooks", target))
}

// The example in docs/consuming.md sends the errors to a webhook, and nothing else.
func TestErrorsGoToAWebhook(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/consuming.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("(?s)```sh\noncelog (consume alerts .*?)\n```.*?```sh\n(.*?)```.*?```json\n(.*?)\n```").FindStringSubmatch(string(page))
	require.Len(t, shown, 4)
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	bodies := make(chan string, 3)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	}))
	defer receiver.Close()
	command := regexp.MustCompile(`https://\S+`).ReplaceAllString(shown[1], receiver.URL)
	worker := startCommand(t, append(strings.Fields(command), target)...)
	worker.err.find(t, "press Ctrl-C to stop")
	for line := range strings.Lines(shown[2]) {
		flags, payload, _ := strings.Cut(line, "'")
		good(t, "", append(strings.Fields(flags)[1:], strings.TrimRight(payload, "'\n"), target)...)
	}
	want := regexp.QuoteMeta(strings.ReplaceAll(shown[3], "\n ", ""))
	require.Regexp(t, "^"+strings.ReplaceAll(want, "…", ".*")+"$", <-bodies)
	require.Equal(t, exitGood, worker.end())
	require.Empty(t, bodies)
	require.Regexp(t, `(?s)where +level=error\n.*to do +0\n`, good(t, "", "consumers", "show", "alerts", target))

	mistyped := startCommand(t, "consume", "typo", "--where", "severity=error", "--to", receiver.URL, target)
	mistyped.err.find(t, `warning: --where "?severity=error`)
	require.Equal(t, exitGood, mistyped.end())
	f := do(t, "", "consume", "alerts", "--where", "level='error'", target)
	require.Equal(t, exitUsage, f.status)
	require.Contains(t, f.err, `--where "level='error'": `)

	all := startCommand(t, "consume", "alerts", "--no-where", "--to", receiver.URL, target)
	all.err.find(t, "press Ctrl-C to stop")
	require.Equal(t, exitGood, all.end())
	require.NotContains(t, good(t, "", "consumers", "show", "alerts", target), "where")
}

// The status is enough: a receiver that never finishes its response doesn't hold up the events.
// Others keep their connection.
func TestTheStatusOfAReceiverIsEnough(t *testing.T) {
	t.Parallel()
	var connections atomic.Int64
	ended := make(chan struct{})
	receiver := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "fine")
		_ = http.NewResponseController(w).Flush()
		if r.URL.Path == "/endless" {
			<-ended
		}
		_, _ = io.WriteString(w, ", thanks")
	}))
	receiver.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			connections.Add(1)
		}
	}
	receiver.Start()
	defer receiver.Close()
	defer close(ended)
	h := hookTo(t, receiver.URL)
	for range 10 {
		require.NoError(t, h.send(t.Context(), delivery()))
	}
	require.Less(t, connections.Load(), int64(10), "connections are reused")
	h = hookTo(t, receiver.URL+"/endless")
	begun := time.Now()
	require.NoError(t, h.send(t.Context(), delivery()))
	require.Less(t, time.Since(begun), h.http.Timeout/2)
}

// A receiver may close an idle connection just when the next event is sent. That doesn't count as a
// failed attempt.
func TestAClosedConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	var answered atomic.Int64
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			in := bufio.NewReader(c)
			for _, response := range []string{"HTTP/1.1 204 No Content\r\n\r\n", ""} {
				r, err := http.ReadRequest(in)
				if err != nil {
					break
				}
				_, _ = io.Copy(io.Discard, r.Body)
				if _, sent := r.Header["Idempotency-Key"]; !sent && response != "" {
					answered.Add(1)
				}
				_, _ = io.WriteString(c, response)
			}
			_ = c.Close()
		}
	}()
	h := hookTo(t, "http://"+listener.Addr().String())
	for range 5 {
		require.NoError(t, h.send(t.Context(), delivery()))
	}
	require.Equal(t, int64(5), answered.Load())
}

// An event keeps its webhook-id after a restore, and the id differs from those of other clusters.
func TestWebhookIDs(t *testing.T) {
	t.Parallel()
	const one, two = "0f3c1e9a-6d0c-4c5c-9f3e-2b1f0a8f7c11", "7a0d9c55-18b4-4a0e-8c5e-3f6f9d2f4e22"
	id := func(origin, topic, eventID string, position uint64) string {
		e := oncelog.Event{Topic: topic, EventID: eventID}
		return (&webhook{origin: origin}).id(&oncelog.Record{ID: position, Event: e})
	}
	first := id(one, "order", "1", 7)
	require.Equal(t, uuid.Version(5), uuid.MustParse(first).Version())
	require.Equal(t, first, id(one, "order", "1", 8), "the position can change when the log is restored")
	require.Equal(t, "c7f105ef-a083-5f8f-8126-1024543e3d20", first, "a new version of the program must not change it")
	for _, other := range []string{id(two, "order", "1", 7), id(one, "order1", "", 7), id(one, "orde", "r1", 7), id(one, "order", "2", 7)} {
		require.NotEqual(t, first, other)
	}
	require.Equal(t, "7", id("", "order", "1", 7), "an older node doesn't know the origin")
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
	require.Equal(t, exitGood, worker.end())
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
