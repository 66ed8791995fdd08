package consume

import (
	"bufio"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// hookTo returns a webhook that sends to a URL.
func hookTo(t *testing.T, to string) *webhook {
	t.Helper()
	h, err := newWebhook(&consumeOptions{ClientOptions: cli.ClientOptions{Timeout: time.Minute}, to: to, concurrency: 1})
	require.NoError(t, err)
	t.Cleanup(h.http.CloseIdleConnections)
	return h
}

// A busy receiver pauses the whole worker, and the event isn't to blame.
func TestABusyReceiverUsesNoAttempt(t *testing.T) {
	t.Parallel()
	for after, want := range map[string]time.Duration{"": busyPause, "120": 2 * time.Minute, "9999999999": oncelog.MaxRetryPause} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", after)
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		t.Cleanup(receiver.Close)
		var attempt *oncelog.AttemptError
		require.ErrorAs(t, hookTo(t, receiver.URL).send(t.Context(), clitest.Delivery()), &attempt)
		require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Pause: want}, *attempt)
		require.EqualError(t, attempt, "the receiver answered 429 Too Many Requests")
	}
}

func TestAReceiverThatIsDownForLongPausesTheWorker(t *testing.T) {
	t.Parallel()
	for after, failure := range map[string]error{"60": oncelog.RetryAfter(io.EOF, time.Minute), "120": oncelog.NotTried(io.EOF, 2*time.Minute)} {
		var got, want *oncelog.AttemptError
		require.ErrorAs(t, failure, &want)
		response := &http.Response{StatusCode: http.StatusServiceUnavailable, Header: http.Header{"Retry-After": {after}}}
		require.ErrorAs(t, hookTo(t, "http://127.0.0.1:1").verdict(response), &got)
		got.Err = want.Err
		require.Equal(t, want, got)
	}
}

// While no connection can be made to the receiver, its events wait and use no attempt.
func TestAnUnreachableReceiverUsesNoAttempt(t *testing.T) {
	t.Parallel()
	var attempt *oncelog.AttemptError
	require.ErrorAs(t, hookTo(t, "http://127.0.0.1:1").send(t.Context(), clitest.Delivery()), &attempt)
	require.Equal(t, unreachablePause, attempt.Pause)
	require.ErrorContains(t, attempt, "connection refused")
}

// It doesn't matter why there is no connection: the event never reaches the receiver.
func TestNoConnectionUsesNoAttempt(t *testing.T) {
	t.Parallel()
	check := func(h *webhook, reason string) {
		t.Helper()
		var attempt *oncelog.AttemptError
		require.ErrorAs(t, h.send(t.Context(), clitest.Delivery()), &attempt)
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
		require.NoError(t, h.send(t.Context(), clitest.Delivery()))
	}
	require.Less(t, connections.Load(), int64(10), "connections are reused")
	h = hookTo(t, receiver.URL+"/endless")
	begun := time.Now()
	require.NoError(t, h.send(t.Context(), clitest.Delivery()))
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
		require.NoError(t, h.send(t.Context(), clitest.Delivery()))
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
}

func TestAWebhookIsSignedWithTheCurrentSecrets(t *testing.T) {
	t.Parallel()
	signatures := make(chan int, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		signatures <- len(strings.Fields(r.Header.Get("Webhook-Signature")))
	}))
	defer receiver.Close()
	file := filepath.Join(t.TempDir(), "hook.key")
	require.NoError(t, os.WriteFile(file, []byte("whsec_b2xk\n"), 0o600))
	h, err := newWebhook(&consumeOptions{to: receiver.URL, secretFile: file})
	require.NoError(t, err)
	defer h.http.CloseIdleConnections()
	for _, step := range []struct {
		text string
		want int
	}{{"whsec_b2xk\n", 1}, {"whsec_b2xk\nwhsec_bmV3\n", 2}, {"", 2}, {"no secret!", 2}, {"whsec_bmV3\n", 1}} {
		require.NoError(t, os.WriteFile(file, []byte(step.text), 0o600))
		require.NoError(t, h.send(t.Context(), clitest.Delivery()))
		require.Equal(t, step.want, <-signatures, step.text)
	}
}
