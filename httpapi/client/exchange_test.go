package client_test

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// countConnections starts a server and counts its connections.
func countConnections(t *testing.T, answer step) (*httptest.Server, *atomic.Int64) {
	t.Helper()
	var made atomic.Int64
	server, host := newServer(t, answer)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			made.Add(1)
		}
	}
	server.Start()
	server.URL = "http://" + host
	return server, &made
}

func TestAConnectionIsReused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, made := countConnections(t, stores(1))
		c := newClient(t, []string{server.URL})
		for range 10 {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		require.Equal(t, int64(1), made.Load())
	})
}

func TestIdleConnectionsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const kept, together = 2, 4
		arrived, proceed := make(chan bool), make(chan bool)
		server, made := countConnections(t, func(w http.ResponseWriter, r *http.Request) {
			arrived <- true
			<-proceed
			stores(1)(w, r)
		})
		c := newClient(t, []string{server.URL}, client.WithConcurrency(kept), client.WithoutJoining())
		for round := range int64(3) {
			var publishing sync.WaitGroup
			for range together {
				publishing.Go(func() {
					_, err := c.Publish(t.Context(), event("a"))
					require.NoError(t, err)
				})
			}
			for range together {
				<-arrived
			}
			for range together {
				proceed <- true
			}
			publishing.Wait()
			require.Equal(t, together+round*(together-kept), made.Load())
		}
	})
}

// watchedConn sends to closed when the HTTP client closes the connection.
type watchedConn struct {
	net.Conn
	closed chan<- bool
}

func (c *watchedConn) Close() error {
	select {
	case c.closed <- true:
	default:
	}
	return c.Conn.Close()
}

// A node that restarts closes its idle connections. The next request must succeed without a retry.
func TestAClosedIdleConnectionIsNotReused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, made := countConnections(t, stores(1))
		closed := make(chan bool, 1)
		transport := &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return &watchedConn{conn, closed}, err
		}}
		c := newClient(t, []string{server.URL}, client.WithoutRetries(), client.WithHTTPClient(&http.Client{Transport: transport}))
		for round := range int64(5) {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
			require.Equal(t, round+1, made.Load())
			server.CloseClientConnections()
			<-closed
		}
	})
}

func TestAnEarlyAnswerIsRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, _ := countConnections(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			_, _ = io.WriteString(w, `{"title":"too large","status":413,"code":"too_large"}`)
		})
		c := newClient(t, []string{server.URL})
		events := make([]oncelog.Event, 20)
		for i := range events {
			events[i] = event("a")
			events[i].Payload = []byte(`{"x":"` + strings.Repeat("x", 1<<19) + `"}`)
		}
		_, err := c.PublishBatch(t.Context(), events)
		require.ErrorIs(t, err, oncelog.ErrTooLarge)
	})
}

func TestARequestEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		server, _ := countConnections(t, func(w http.ResponseWriter, r *http.Request) {
			cancel()
			silent(w, r)
		})
		c := newClient(t, []string{server.URL}, client.WithPatience(time.Hour))
		begin := time.Now()
		_, err := c.Publish(ctx, event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.Less(t, time.Since(begin), time.Minute)
	})
}

// The context also ends a request whose response has started, and the error shows that.
func TestAnAnswerEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, _ := countConnections(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, unfinished(1))
			_ = http.NewResponseController(w).Flush()
			silent(w, r)
		})
		c := newClient(t, []string{server.URL}, client.WithPatience(time.Hour))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		begin := time.Now()
		var failure error
		for _, err := range c.Events(ctx, oncelog.Query{}, oncelog.Stale) {
			failure = err
			cancel()
		}
		require.ErrorIs(t, failure, context.Canceled)
		require.Less(t, time.Since(begin), time.Minute)
	})
}

func TestWithHTTPClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, host := newServer(t, stores(7))
		server.StartTLS()
		server.URL = "https://" + host
		server.Client().Transport.(*http.Transport).DialContext = dial
		server.Client().Transport.(*http.Transport).TLSClientConfig.ServerName = "example.com"
		_, err := newClient(t, []string{server.URL}, client.WithoutRetries()).Publish(t.Context(), event("a"))
		require.ErrorContains(t, err, "certificate")
		receipt, err := newClient(t, []string{server.URL}, client.WithHTTPClient(server.Client())).Publish(t.Context(), event("a"))
		require.NoError(t, err, "this client trusts the server's certificate")
		require.EqualValues(t, 7, receipt.ID)
	})
}

// A wrapper around the client's transport gets each request as it is sent, and the client still
// verifies the nodes.
func TestWithTransport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, host := newServer(t, stores(7))
		server.StartTLS()
		authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
		var sent []string
		wrapped := client.WithTransport(func(transport *http.Transport) http.RoundTripper {
			transport.DialContext = dial
			require.NotEqual(t, "example.com", transport.TLSClientConfig.ServerName, "the test server has only this name")
			transport.TLSClientConfig.ServerName = "example.com"
			return roundTripper(func(r *http.Request) (*http.Response, error) {
				sent = append(sent, r.URL.Scheme+" "+r.Header.Get("Authorization"))
				return transport.RoundTrip(r)
			})
		})
		c := newClient(t, []string{host}, client.WithAuthority(authority), client.WithToken("secret"), wrapped)
		_, err := c.Publish(t.Context(), event("a"))
		require.NoError(t, err)
		require.Equal(t, []string{"https Bearer secret"}, sent)
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// An HTTP client that doesn't report its connections may have sent the request.
func TestAnUnknownTransportMakesTheOutcomeUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &http.Client{Transport: roundTripper(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })}
		_, err := newClient(t, []string{"x"}, client.WithHTTPClient(h), client.WithoutRetries()).Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "POST http://x/publish: unexpected EOF")
	})
}

// If there was no connection, nothing was sent.
func TestSilenceWhileConnectingIsNotApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}}
		c := newClient(t, []string{"x"}, client.WithHTTPClient(h), client.WithoutRetries())
		start := time.Now()
		_, err := c.Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "silent for 12s")
		require.Equal(t, 12*time.Second, time.Since(start))
	})
}

// Following a redirect would resend the event without counting the retry.
func TestRedirectsAreNotFollowed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		other := newNode(t, stores(1))
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, other.URL+r.URL.Path, http.StatusTemporaryRedirect)
		})
		_, err := newClient(t, []string{n.URL}).Publish(t.Context(), event("a"))
		require.ErrorContains(t, err, "307")
		require.Zero(t, other.requests.Load())
	})
}

func TestRequestHeaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got http.Header
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			got = r.Header
			_, _ = io.Copy(io.Discard, r.Body)
			fails(oncelog.ErrInvalid)(w, r)
		})
		c := newClient(t, []string{n.URL}, client.WithPatience(10*time.Second))
		_, err := c.Publish(context.WithoutCancel(t.Context()), event("a"))
		require.ErrorIs(t, err, oncelog.ErrInvalid)
		got.Del("Content-Length")
		require.Equal(t, http.Header{
			"Content-Type": {"application/json"}, "User-Agent": {"oncelog-client"}, "Request-Timeout": {"9.500"},
		}, got)
		for _, err := range c.Events(context.WithoutCancel(t.Context()), oncelog.Query{}, oncelog.Stale) {
			require.ErrorIs(t, err, oncelog.ErrInvalid)
		}
		require.Equal(t, http.Header{
			"Accept": {"application/json"}, "User-Agent": {"oncelog-client"}, "Request-Timeout": {"9.500"},
		}, got)
	})
}

// Two writes would cost two system calls on each side, and the server would first read only the
// header.
func TestASmallRequestIsOneWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host, l := listen(t)
		reads := make(chan string, 1)
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer func() { _ = conn.Close() }()
			buf := make([]byte, 64<<10)
			n, _ := conn.Read(buf)
			reads <- string(buf[:n])
		}()
		c := newClient(t, []string{host}, client.WithoutRetries())
		_, err := c.Publish(t.Context(), event("a"))
		require.Error(t, err, "the connection was cut")
		require.Contains(t, <-reads, `"event_id":"a"`, "the first read includes the body")
	})
}
