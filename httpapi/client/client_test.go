package client_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func event(id string) oncelog.Event {
	return oncelog.Event{
		Topic: "order", EventID: id, Source: "test", Timestamp: time.Date(2025, 12, 19, 6, 36, 16, 5, time.UTC), Payload: []byte(`{"v":1}`),
	}
}

func TestRetries(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]step{
		"queue full": fails(oncelog.ErrQueueFull), "no quorum": fails(oncelog.ErrNotApplied), "unknown": fails(oncelog.ErrOutcomeUnknown),
		"disk full": fails(oncelog.ErrDiskFull), "cut": drops,
		// A load balancer responds like this while it restarts a node.
		"bad gateway": status(http.StatusBadGateway), "gateway time-out": status(http.StatusGatewayTimeout), "of no standard": status(522),
		"body stalled": status(http.StatusRequestTimeout),
		"half an answer": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, `{"status"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, first, first, stores(7))
				c := newClient(t, []string{n.URL})
				receipt, err := c.Publish(t.Context(), event("a"))
				require.NoError(t, err)
				require.Equal(t, oncelog.Receipt{Key: oncelog.Key{Topic: "order", EventID: "a"}, Status: oncelog.Stored, ID: 7}, receipt)
				require.Equal(t, int64(3), n.requests.Load())
				require.Equal(t, int64(2), c.Resent())
				require.Equal(t, int64(2), c.ResentEvents())
			})
		})
	}
}

func TestTriesTheNextNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		alive := newNode(t, stores(1))
		c := newClient(t, []string{nowhere(), alive.URL, nowhere()})
		for range 9 {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		require.Equal(t, int64(9), alive.requests.Load())
		require.Positive(t, c.Resent())
	})
}

func TestWithoutAwaitingNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, nodes := range [][]string{{nowhere()}, {nowhere(), nowhere(), nowhere()}} {
			c := newClient(t, nodes, client.WithoutAwaitingNodes())
			// Without the option, these calls would last as long as the test.
			_, err := c.Stats(t.Context(), oncelog.Stale)
			lost, ok := errors.AsType[*client.NotListeningError](err)
			require.True(t, ok, "%v", err)
			require.Len(t, lost.Targets, len(nodes))
			require.Contains(t, lost.Error(), nodes[0])
			_, err = c.Publish(t.Context(), event("1"))
			require.ErrorIs(t, err, oncelog.ErrNotApplied)
			require.ErrorAs(t, err, new(*client.NotListeningError))
			for _, err := range c.Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
				require.ErrorAs(t, err, new(*client.NotListeningError))
			}
		}
		one := newNode(t, stores(7))
		c := newClient(t, []string{nowhere(), nowhere(), one.URL}, client.WithoutAwaitingNodes())
		_, err := c.Publish(t.Context(), event("1"))
		require.NoError(t, err, "the other nodes are tried")
	})
}

// In a container network, the name of a node exists once its container runs.
func TestWaitsForAHostToExist(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, start := newNode(t, stores(7)), time.Now()
		network := client.WithTransport(func(transport *http.Transport) http.RoundTripper {
			transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if time.Since(start) < 2*time.Second {
					return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no such host", Name: addr, IsNotFound: true}}
				}
				return dial(ctx, network, addr)
			}
			return transport
		})
		_, err := newClient(t, []string{n.URL}, network, client.WithoutAwaitingNodes()).Publish(t.Context(), event("a"))
		require.ErrorContains(t, err, "no such host")
		require.Zero(t, time.Since(start))
		_, err = newClient(t, []string{n.URL}, network).Publish(t.Context(), event("a"))
		require.NoError(t, err)
	})
}

func TestSpreadsRequestsOverNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, stores(1)), newNode(t, stores(1))
		c := newClient(t, []string{a.URL, b.URL})
		for range 10 {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		require.Equal(t, int64(5), a.requests.Load())
		require.Equal(t, int64(5), b.requests.Load())
		require.Zero(t, c.Resent())
	})
}

func TestDoesNotRetryInvalidRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, want := range []error{oncelog.ErrInvalid, oncelog.ErrTooLarge, wire.ErrNotJSON} {
			n := newNode(t, fails(fmt.Errorf("said the node: %w", want)))
			c := newClient(t, []string{n.URL})
			_, err := c.Publish(t.Context(), event("a"))
			require.ErrorIs(t, err, want)
			require.Equal(t, int64(1), n.requests.Load())
		}
	})
}

func TestWithoutRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			step step
			want error
		}{
			{fails(oncelog.ErrQueueFull), oncelog.ErrQueueFull},
			{fails(oncelog.ErrNotApplied), oncelog.ErrNotApplied},
			{fails(oncelog.ErrOutcomeUnknown), oncelog.ErrOutcomeUnknown},
			{fails(errors.New("an internal error")), oncelog.ErrOutcomeUnknown},
			{drops, oncelog.ErrOutcomeUnknown},
			{says("hello"), oncelog.ErrOutcomeUnknown},
			{says(`{"status":"stored","topic":"other","event_id":"a","id":1}`), oncelog.ErrOutcomeUnknown},
			{func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(502) }, oncelog.ErrOutcomeUnknown},
		} {
			n := newNode(t, c.step)
			cl := newClient(t, []string{n.URL}, client.WithoutRetries())
			_, err := cl.Publish(t.Context(), event("a"))
			require.ErrorIs(t, err, c.want)
			require.Equal(t, int64(1), n.requests.Load())
			require.Zero(t, cl.Resent())
		}
		c := newClient(t, []string{nowhere()}, client.WithoutRetries())
		_, err := c.Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied, "nothing was sent")
		_, err = c.Stats(t.Context(), oncelog.Stale)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
	})
}

// The last attempt wasn't applied, but the one before may have been.
func TestOneUnknownAttemptMakesAllUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, last := range []error{oncelog.ErrNotApplied, oncelog.ErrQueueFull, oncelog.ErrDiskFull} {
			ctx, cancel := context.WithCancel(t.Context())
			n := newNode(t, drops, func(w http.ResponseWriter, r *http.Request) {
				fails(last)(w, r)
				cancel()
			})
			_, err := newClient(t, []string{n.URL}).Publish(ctx, event("a"))
			require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
			require.NotErrorIs(t, err, last)
			cancel()
		}
	})
}

func TestEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, fails(oncelog.ErrNotApplied))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := newClient(t, []string{n.URL}).Publish(ctx, event("a"))
		require.Error(t, err)
		require.True(t, errors.Is(err, context.DeadlineExceeded) || errors.Is(err, oncelog.ErrOutcomeUnknown), "%v", err)

		before := n.requests.Load()
		_, err = newClient(t, []string{n.URL}).Publish(ctx, event("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, before, n.requests.Load())
	})
}

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		full := func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", "1")
			fails(oncelog.ErrQueueFull)(w, r)
		}
		n := newNode(t, full, stores(1))
		start := time.Now()
		c := newClient(t, []string{n.URL})
		_, err := c.Publish(t.Context(), event("a"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(start), time.Second)
		require.Equal(t, int64(1), c.Refused())
		// The client tries another node without that delay.
		a, b := newNode(t, full), newNode(t, stores(1))
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err = newClient(t, []string{a.URL, b.URL}).Publish(ctx, event("a"))
		require.NoError(t, err)
		require.Equal(t, int64(1), a.requests.Load())
	})
}

// A time in Retry-After is relative to the clock of the sender.
func TestRetryAfterATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		restarts := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", "Sun, 06 Nov 1994 08:49:37 GMT")
			w.Header().Set("Retry-After", "Sun, 06 Nov 1994 08:49:38 GMT")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		start := time.Now()
		_, err := newClient(t, []string{newNode(t, restarts, stores(1)).URL}).Publish(t.Context(), event("a"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(start), time.Second)
	})
}

// Without a deadline, a call ends a minute after its last progress.
func TestACallWithoutADeadlineEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var answers atomic.Int64 // a backup probes its node while it waits
		h := &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			if answers.Add(1) != 30 {
				return nil, syscall.ECONNREFUSED
			}
			body := io.MultiReader(strings.NewReader(unfinished(7)), iotest.ErrReader(io.ErrUnexpectedEOF))
			return &http.Response{StatusCode: 200, ProtoMajor: 2, Body: io.NopCloser(body), Request: r}, nil
		})}
		c := newClient(t, []string{"x"}, client.WithHTTPClient(h))
		start, events := time.Now(), 0
		for _, err := range c.Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
			if events++; events == 1 {
				require.NoError(t, err)
				start = time.Now()
				continue
			}
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		require.Equal(t, 2, events)
		require.InDelta(t, 60, time.Since(start).Seconds(), 2)
		start = time.Now()
		_, _, err := c.Backup(t.Context(), oncelog.Stale)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.InDelta(t, 60, time.Since(start).Seconds(), 2)
	})
}

// If a node has no TLS, waiting doesn't help.
func TestHTTPSForAPlainNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, stores(1)), newNode(t, stores(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := newClient(t, []string{strings.Replace(a.URL, "http", "https", 1), strings.Replace(b.URL, "http", "https", 1)})
		_, err := c.Publish(ctx, event("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "this port speaks HTTP: use http://")
		require.NotContains(t, err.Error(), "quorum")
		require.NoError(t, ctx.Err())
		_, err = c.Stats(ctx, oncelog.Stale)
		require.ErrorContains(t, err, "this port speaks HTTP: use http://")
		require.EqualValues(t, 2, c.Resent(), "each call asks both nodes once")
	})
}

// The client can't reach the only node that it knows. The errors name the reason instead of a
// missing quorum, which the client can't know about.
func TestErrorsNameTheReason(t *testing.T) {
	t.Parallel()
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	unknown := &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "no such host", Name: "typo.example", IsNotFound: true}}
	untrusted := &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}
	for name, test := range map[string]struct {
		err   error
		text  string
		waits bool
	}{
		"refused":       {refused, "dial tcp: connection refused", true},
		"no such host":  {unknown, "dial tcp: lookup typo.example: no such host", true},
		"not trusted":   {untrusted, "tls: failed to verify certificate: x509: certificate signed by unknown authority", false},
		"no host today": {&net.OpError{Op: "dial", Err: &net.DNSError{Err: "server misbehaving", Name: "x", IsTemporary: true}}, "dial: lookup x: server misbehaving", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, []string{"typo.example"}, client.WithTransport(func(transport *http.Transport) http.RoundTripper {
					transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return nil, test.err }
					return transport
				}))
				start := time.Now()
				_, published := c.Publish(t.Context(), event("a"))
				require.ErrorIs(t, published, oncelog.ErrNotApplied)
				require.ErrorContains(t, published, "http://typo.example/publish: "+test.text)
				require.Equal(t, test.waits, time.Since(start) > 0)
				require.Equal(t, test.waits, client.Retryable(published))
				_, read := c.Stats(t.Context(), oncelog.Stale)
				require.ErrorIs(t, read, oncelog.ErrUnavailable)
				require.ErrorContains(t, read, test.text)
				require.NotContains(t, published.Error()+read.Error(), "quorum")
			})
		})
	}
}

// If a response is lost, the client only repeats calls for which that is safe. A repeated seek, for
// example, could move a consumer back that has continued since the first one. Such a call returns
// an ErrOutcomeUnknown instead.
func TestOnlySafeCallsAreRepeated(t *testing.T) {
	t.Parallel()
	settings := access.Settings{Name: "x", Can: []access.Right{access.Read}}
	for name, test := range map[string]struct {
		call func(context.Context, *client.Client) error
		safe bool
	}{
		"stats": {func(ctx context.Context, c *client.Client) error { _, err := c.Stats(ctx, oncelog.Stale); return err }, true},
		"consumer": {func(ctx context.Context, c *client.Client) error {
			_, err := c.Consumer(ctx, "x", oncelog.ConsumerSettings{})
			return err
		}, true},
		"set retention": {func(ctx context.Context, c *client.Client) error {
			return c.SetRetention(ctx, oncelog.RetentionRule{MaxEvents: 1})
		}, true},
		"seek":                {func(ctx context.Context, c *client.Client) error { _, err := c.SeekConsumer(ctx, "x", 1); return err }, false},
		"remove consumer":     {func(ctx context.Context, c *client.Client) error { return c.RemoveConsumer(ctx, "x") }, false},
		"remove dead letter":  {func(ctx context.Context, c *client.Client) error { return c.RemoveDeadLetter(ctx, "x", 1) }, false},
		"remove retention":    {func(ctx context.Context, c *client.Client) error { return c.RemoveRetention(ctx, "") }, false},
		"create token":        {func(ctx context.Context, c *client.Client) error { _, err := c.CreateToken(ctx, settings); return err }, false},
		"revoke token":        {func(ctx context.Context, c *client.Client) error { _, err := c.RevokeToken(ctx, "x"); return err }, false},
		"transfer leadership": {func(ctx context.Context, c *client.Client) error { _, err := c.TransferLeadership(ctx, ""); return err }, false},
		"leave":               {func(ctx context.Context, c *client.Client) error { _, err := c.Leave(ctx, "x", false); return err }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, fails(oncelog.ErrUnavailable), drops, fails(oncelog.ErrNotFound))
				err := test.call(t.Context(), newClient(t, []string{n.URL}))
				if test.safe {
					require.ErrorIs(t, err, oncelog.ErrNotFound)
					require.EqualValues(t, 3, n.requests.Load())
					return
				}
				require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
				require.ErrorIs(t, err, oncelog.ErrUnavailable)
				require.EqualValues(t, 2, n.requests.Load(), "the first attempt had no effect")
			})
		})
	}
}

// Callers that set or remove something must learn that it may have happened, and that they can
// repeat the call.
func TestALostResponseHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		call               func(context.Context, *client.Client) error
		unknown, retryable bool
	}{
		"stats": {func(ctx context.Context, c *client.Client) error { _, err := c.Stats(ctx, oncelog.Stale); return err }, false, true},
		"set retention": {func(ctx context.Context, c *client.Client) error {
			return c.SetRetention(ctx, oncelog.RetentionRule{MaxEvents: 1})
		}, true, true},
		"consumer": {func(ctx context.Context, c *client.Client) error {
			_, err := c.Consumer(ctx, "x", oncelog.ConsumerSettings{})
			return err
		}, true, true},
		"remove consumer": {func(ctx context.Context, c *client.Client) error { return c.RemoveConsumer(ctx, "x") }, true, true},
		"seek":            {func(ctx context.Context, c *client.Client) error { _, err := c.SeekConsumer(ctx, "x", 1); return err }, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for _, option := range []client.Option{client.WithoutRetries(), client.WithTimeout(time.Second)} {
					err := test.call(t.Context(), newClient(t, []string{newNode(t, drops).URL}, option))
					require.ErrorIs(t, err, oncelog.ErrUnavailable)
					require.Equal(t, test.unknown, errors.Is(err, oncelog.ErrOutcomeUnknown), "%v", err)
					require.Equal(t, test.retryable, client.Retryable(err), "%v", err)
				}
				// A second attempt is rejected as invalid, so the caller can't retry the call
				// either. But the client makes no second attempt to remove the consumer, so the
				// caller still can.
				err := test.call(t.Context(), newClient(t, []string{newNode(t, drops, fails(oncelog.ErrInvalid)).URL}))
				require.Equal(t, test.unknown, errors.Is(err, oncelog.ErrOutcomeUnknown), "%v", err)
				require.Equal(t, name == "remove consumer", client.Retryable(err), "%v", err)
			})
		})
	}
}

// A proxy serves the nodes under a path.
func TestTargetWithAPath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			http.StripPrefix("/log", http.HandlerFunc(stores(7))).ServeHTTP(w, r)
		})
		receipt, err := newClient(t, []string{n.URL + "/log/"}).Publish(t.Context(), event("a"))
		require.NoError(t, err)
		require.EqualValues(t, 7, receipt.ID)
	})
}

func TestSendsItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var header atomic.Value
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			header.Store(r.Header.Get("Request-Timeout"))
			stores(1)(w, r)
		})
		c := newClient(t, []string{n.URL})
		_, err := c.Publish(context.WithoutCancel(t.Context()), event("a"))
		require.NoError(t, err)
		require.Equal(t, "11.400", header.Load(), "a node must answer before the patience ends")
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		_, err = c.Publish(ctx, event("a"))
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(header.Load().(string), "3."), header.Load())
	})
}

func TestSendsOnlyValidEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, stores(1))
		c := newClient(t, []string{n.URL})
		bad := event("\xff")
		_, err := c.Publish(t.Context(), bad)
		require.ErrorIs(t, err, oncelog.ErrInvalid)
		bad = event("a")
		bad.Payload = []byte(`{}},{`)
		_, err = c.PublishBatch(t.Context(), []oncelog.Event{event("b"), bad})
		require.ErrorIs(t, err, wire.ErrNotJSON)
		require.Zero(t, n.requests.Load())
	})
}

func TestBatchReceiptsMatchTheEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		answer := `{"received":2,"stored":2,"duplicates":0,"results":[{"status":"stored","topic":"order","event_id":"%s","id":1},` +
			`{"status":"stored","topic":"order","event_id":"%s","id":2}]}`
		n := newNode(t, says(fmt.Sprintf(answer, "a", "b")), says(fmt.Sprintf(answer, "b", "a")))
		c := newClient(t, []string{n.URL})
		events := []oncelog.Event{event("a"), event("b")}
		receipts, err := c.PublishBatch(t.Context(), events)
		require.NoError(t, err)
		require.Len(t, receipts, 2)
		_, err = c.PublishBatch(t.Context(), events)
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	})
}

// record returns the event at a position, as JSON.
func record(id uint64) string {
	return string(wire.AppendRecord(nil, &oncelog.Record{ID: id, Event: event(fmt.Sprint(id)), ProcessedAt: time.Unix(1, 0).UTC()}))
}

// unfinished returns a list of events without its end.
func unfinished(ids ...uint64) string {
	var records []string
	for _, id := range ids {
		records = append(records, record(id))
	}
	return "[" + strings.Join(records, ",")
}

func list(ids ...uint64) string { return unfinished(ids...) + "]" }

// listed returns what adds an event to the list 1, 2, 3 and so on.
func listed(id uint64) string {
	if id == 1 {
		return unfinished(id)
	}
	return "," + record(id)
}

// breaks writes a part of a response and closes the connection.
func breaks(text string) step {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, text)
		_ = http.NewResponseController(w).Flush()
		drops(w, r)
	}
}

func TestEventsContinueAfterABrokenConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var queries []string
		watch := func(s step) step {
			return func(w http.ResponseWriter, r *http.Request) {
				queries = append(queries, r.URL.RawQuery)
				s(w, r)
			}
		}
		half := "," + record(3)[:40]
		for _, c := range []struct {
			query   oncelog.Query
			steps   []step
			want    []uint64
			queries []string
		}{
			{
				oncelog.Query{Topics: []string{"order"}},
				[]step{watch(breaks(unfinished(1, 2) + half)), watch(fails(oncelog.ErrUnavailable)), watch(says(list(3, 5)))},
				[]uint64{1, 2, 3, 5},
				[]string{"topic=order", "after=2&topic=order", "after=2&topic=order"},
			},
			{
				oncelog.Query{Order: oncelog.ByIDDescending, Limit: 3},
				[]step{watch(breaks(unfinished(9, 8))), watch(says(list(7)))},
				[]uint64{9, 8, 7},
				[]string{"limit=3&order=-id", "before=8&limit=1&order=-id"},
			},
			{oncelog.Query{Limit: 1}, []step{watch(breaks(unfinished(4)))}, []uint64{4}, []string{"limit=1"}},
		} {
			queries = nil
			n := newNode(t, c.steps...)
			var got []uint64
			for record, err := range newClient(t, []string{n.URL}).Events(t.Context(), c.query, oncelog.Linearizable) {
				require.NoError(t, err)
				got = append(got, record.ID)
			}
			require.Equal(t, c.want, got)
			require.Equal(t, c.queries, queries)
		}
	})
}

// A response in HTTP/1.0 ends with the connection, even if it was cut off.
func TestEventsThroughAnOldProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host, l := listen(t)
		go func() {
			for _, body := range []string{unfinished(1, 2), unfinished(3) + "," + record(5)[:40], "", list(5)} {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				_, _ = http.ReadRequest(bufio.NewReader(conn))
				_, _ = io.WriteString(conn, "HTTP/1.0 200 OK\r\n\r\n"+body)
				_ = conn.Close()
			}
		}()
		var got []uint64
		for record, err := range newClient(t, []string{host}).Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
			require.NoError(t, err)
			got = append(got, record.ID)
		}
		require.Equal(t, []uint64{1, 2, 3, 5}, got)
	})
}

func TestEventsEndInAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, breaks(unfinished(1, 2)))
		var ids []uint64
		var failures []error
		for record, err := range newClient(t, []string{n.URL}, client.WithoutRetries()).Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
			if err != nil {
				failures = append(failures, err)
				continue
			}
			ids = append(ids, record.ID)
		}
		require.Equal(t, []uint64{1, 2}, ids)
		require.Len(t, failures, 1)
		require.ErrorIs(t, failures[0], oncelog.ErrUnavailable)

		n = newNode(t, says(list(1, 2)))
		for _, err := range newClient(t, []string{n.URL}).Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
			require.NoError(t, err)
			break
		}
		require.Equal(t, int64(1), n.requests.Load())
	})
}

func TestReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		requests := 0
		behind := serve(t, func(w http.ResponseWriter, r *http.Request) {
			requests++
			fails(oncelog.ErrUnavailable)(w, r)
		})
		require.NoError(t, newClient(t, []string{behind, serve(t, says("{}"))}).Ready(t.Context()))
		c := newClient(t, []string{behind, nowhere()})
		require.ErrorIs(t, c.Ready(t.Context()), oncelog.ErrUnavailable)
		require.Equal(t, 2, requests)
		require.Zero(t, c.Resent())
	})
}

func TestTargets(t *testing.T) {
	t.Parallel()
	for _, targets := range [][]string{nil, {""}, {"ftp://x"}, {"http://x/path"}, {"http://"}, {"http://x:80", "::"}} {
		_, err := client.New(targets)
		require.Error(t, err, targets)
	}
	for _, target := range []string{"127.0.0.1:8080", "http://x", "https://x:1/"} {
		newClient(t, []string{target}, client.WithConcurrency(4))
	}
}
