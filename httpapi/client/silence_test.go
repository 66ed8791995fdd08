package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/internal/pipes"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// silent doesn't respond until the client cancels the request, like a paused node.
func silent(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// servePipes returns an HTTP client for a test in a synctest bubble. Its hosts are served within
// this process. A host without a step is paused: it accepts connections and reads nothing from
// them.
func servePipes(t *testing.T, hosts map[string]step) client.Option {
	t.Helper()
	listeners := make(map[string]*pipes.Listener)
	for host, answer := range hosts {
		l := pipes.Listen()
		listeners[host+":80"] = l
		if answer == nil {
			continue
		}
		server, done := &http.Server{Handler: http.HandlerFunc(answer), ReadHeaderTimeout: time.Hour}, make(chan error)
		go func() { done <- server.Serve(l) }()
		t.Cleanup(func() {
			require.NoError(t, server.Shutdown(context.WithoutCancel(t.Context())))
			require.ErrorIs(t, <-done, http.ErrServerClosed)
		})
	}
	transport := &http.Transport{DialContext: func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }}
	t.Cleanup(transport.CloseIdleConnections)
	return client.WithHTTPClient(&http.Client{Transport: transport})
}

func TestANodeThatRefusesCostsFewAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		alive := newNode(t, stores(1))
		c := newClient(t, []string{nowhere(), alive.URL})
		start := time.Now()
		for range 100 {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		require.Equal(t, int64(100), alive.requests.Load())
		// The first attempt detects the node's failure, and then there is one attempt every half
		// second.
		require.LessOrEqual(t, c.Resent(), 1+int64(time.Since(start)/(500*time.Millisecond)))

		// A client without retries also skips the node.
		once := newClient(t, []string{nowhere(), alive.URL}, client.WithoutRetries())
		failed := 0
		start = time.Now()
		for range 100 {
			if _, err := once.Publish(t.Context(), event("a")); err != nil {
				require.ErrorIs(t, err, oncelog.ErrNotApplied)
				failed++
			}
		}
		require.LessOrEqual(t, failed, 1+int(time.Since(start)/(500*time.Millisecond)))
	})
}

func TestASilentNodeDoesNotBlockARequest(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]step{
		"takes the request": silent,
		"takes nothing":     nil,
		"stops in mid-answer": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, `{"status"`)
			_ = http.NewResponseController(w).Flush()
			silent(w, r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				nodes, targets := servePipes(t, map[string]step{"silent": answer, "alive": stores(7)}), []string{"silent", "alive"}
				// Without a deadline, the attempt ends after the patience.
				c, start := newClient(t, targets, nodes, client.WithPatience(time.Second)), time.Now()
				receipt, err := c.Publish(context.WithoutCancel(t.Context()), event("a"))
				require.NoError(t, err)
				require.Equal(t, uint64(7), receipt.ID)
				require.Equal(t, int64(1), c.Resent())
				require.Less(t, time.Since(start), 1100*time.Millisecond)

				// With a deadline, the silent node gets only a part of the time.
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
				defer cancel()
				c = newClient(t, targets, nodes)
				receipt, err = c.Publish(ctx, event("a"))
				require.NoError(t, err)
				require.Equal(t, uint64(7), receipt.ID)
				require.Equal(t, int64(1), c.Resent())
			})
		})
	}
}

// dials returns an HTTP client for a test in a synctest bubble. hosts contains how long each host
// takes to open a connection. All hosts then respond to HTTP requests, but never complete a TLS
// handshake.
func dials(t *testing.T, hosts map[string]time.Duration) client.Option {
	t.Helper()
	l := pipes.Listen()
	server, done := &http.Server{Handler: http.HandlerFunc(stores(7)), ReadHeaderTimeout: time.Hour}, make(chan error)
	go func() { done <- server.Serve(l) }()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(addr)
		select {
		case <-time.After(hosts[host]):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if port == "443" {
			return pipes.Listen().Dial() // no server accepts this connection, so the TLS handshake never completes
		}
		return l.Dial()
	}}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		require.NoError(t, server.Shutdown(context.WithoutCancel(t.Context())))
		require.ErrorIs(t, <-done, http.ErrServerClosed)
	})
	return client.WithHTTPClient(&http.Client{Transport: transport})
}

// A machine that is off delays a new client by a second. If the network is slow, requests still
// succeed.
func TestAConnectionThatDoesNotOpen(t *testing.T) {
	t.Parallel()
	const off = 5 * time.Second // longer than the client waits for a connection to a machine that is off
	for name, c := range map[string]struct {
		targets []string
		hosts   map[string]time.Duration
		most    time.Duration
	}{
		"one machine is off":       {[]string{"a", "b"}, map[string]time.Duration{"a": off}, 1100 * time.Millisecond},
		"no handshake":             {[]string{"https://a", "b"}, nil, 1100 * time.Millisecond},
		"two machines are off":     {[]string{"a", "b", "c"}, map[string]time.Duration{"a": off, "b": off}, 2100 * time.Millisecond},
		"the network is slow":      {[]string{"a", "b", "c"}, map[string]time.Duration{"a": 3 * time.Second, "b": 3 * time.Second, "c": 3 * time.Second}, 15 * time.Second},
		"there is no other node":   {[]string{"a"}, map[string]time.Duration{"a": 3 * time.Second}, 3100 * time.Millisecond},
		"the slow one is far away": {[]string{"a", "b"}, map[string]time.Duration{"a": 1500 * time.Millisecond, "b": off}, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				log, start := newClient(t, c.targets, dials(t, c.hosts)), time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				_, err := log.Publish(ctx, event("a"))
				require.NoError(t, err)
				require.LessOrEqual(t, time.Since(start), c.most)
			})
		})
	}
}

// Each node needs 5 s for a request. A node that was down gets that time too, once it has passed a
// quick check.
func TestANodeThatIsBackHasTimeToAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slowly := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/livez" {
				time.Sleep(5 * time.Second)
				stores(7)(w, r)
			}
		}
		back, alive := newNode(t, slowly), newNode(t, slowly)
		host := strings.TrimPrefix(back.URL, "http://")
		l, _ := hosts.LoadAndDelete(host)
		c := newClient(t, []string{back.URL, alive.URL})
		_, err := c.Publish(t.Context(), event("a"))
		require.NoError(t, err)
		require.EqualValues(t, 1, c.Resent(), "nothing listens at the first node")
		hosts.Store(host, l)
		for range 4 {
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		require.EqualValues(t, 1, c.Resent())
		require.EqualValues(t, 3, back.requests.Load(), "it was asked whether it works, and then got every second event")
	})
}

// The client skips a node that hangs, whether in the handshake or later. Without retries, only the
// first call fails.
func TestANodeThatHangsIsSkipped(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"http://", "https://"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				hangs, _ := listen(t)
				alive := newNode(t, stores(7))
				c := newClient(t, []string{scheme + hangs, alive.URL}, client.WithoutRetries())
				_, err := c.Publish(t.Context(), event("a"))
				require.Error(t, err)
				for range 10 {
					_, err := c.Publish(t.Context(), event("a"))
					require.NoError(t, err)
				}
			})
		})
	}
}

// If requests wait for one of a limited number of connections, the client doesn't consider the node
// silent.
func TestAConnectionThatIsAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := pipes.Listen()
		server, done := &http.Server{ReadHeaderTimeout: time.Hour, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(3 * time.Second)
			stores(7)(w, r)
		})}, make(chan error)
		go func() { done <- server.Serve(l) }()
		transport := &http.Transport{MaxConnsPerHost: 1, DialContext: func(context.Context, string, string) (net.Conn, error) { return l.Dial() }}
		c := newClient(t, []string{"a", "b"}, client.WithHTTPClient(&http.Client{Transport: transport}), client.WithoutJoining())
		var calls sync.WaitGroup
		for i := range 4 {
			calls.Go(func() {
				_, err := c.Publish(t.Context(), event(fmt.Sprint(i)))
				require.NoError(t, err)
			})
		}
		calls.Wait()
		require.Zero(t, c.Resent())
		transport.CloseIdleConnections()
		require.NoError(t, server.Shutdown(t.Context()))
		require.ErrorIs(t, <-done, http.ErrServerClosed)
	})
}

func TestSilenceAfterTheRequestIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, []string{"x"}, servePipes(t, map[string]step{"x": silent}), client.WithoutRetries())
		_, err := c.Publish(context.WithoutCancel(t.Context()), event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "the node is silent")
		_, err = c.Stats(context.WithoutCancel(t.Context()), oncelog.Stale)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
	})
}

// The patience limits silence, not the duration of an attempt.
func TestASlowAnswerIsNotSilence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pieces = 10
		requests := 0
		nodes := servePipes(t, map[string]step{"x": func(w http.ResponseWriter, r *http.Request) {
			if requests++; requests > 1 {
				fails(oncelog.ErrInvalid)(w, r)
				return
			}
			for i := range pieces {
				time.Sleep(9 * time.Second)
				_, _ = io.WriteString(w, listed(uint64(i+1)))
				_ = http.NewResponseController(w).Flush()
			}
			_, _ = io.WriteString(w, "]")
		}})
		c := newClient(t, []string{"x"}, nodes, client.WithPatience(10*time.Second))
		count := 0
		for _, err := range c.Events(context.WithoutCancel(t.Context()), oncelog.Query{}, oncelog.Stale) {
			require.NoError(t, err)
			count++
		}
		require.Equal(t, pieces, count)
		require.Equal(t, 1, requests)
	})
}

// A node sends spaces during a long search.
func TestASearchIsNotSilence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		requests, accepted := 0, ""
		nodes := servePipes(t, map[string]step{"x": func(w http.ResponseWriter, r *http.Request) {
			accepted = r.Header.Get("Accept")
			requests++
			for i := range 60 {
				time.Sleep(time.Second)
				_, _ = io.WriteString(w, " ")
				if i == 30 {
					_, _ = io.WriteString(w, unfinished(1))
				}
				_ = http.NewResponseController(w).Flush()
			}
			_, _ = io.WriteString(w, "]")
		}})
		c := newClient(t, []string{"x"}, nodes, client.WithPatience(10*time.Second))
		count := 0
		for _, err := range c.Events(context.WithoutCancel(t.Context()), oncelog.Query{}, oncelog.Stale) {
			require.NoError(t, err)
			count++
		}
		require.Equal(t, 1, count)
		require.Equal(t, 1, requests)
		require.Equal(t, "application/json", accepted, "a node sends spaces within an array")
	})
}

// A node that receives a large body slowly is not silent.
func TestASlowBodyIsNotSilence(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var events []oncelog.Event
		for i := range 24 {
			e := event(fmt.Sprint(i))
			e.Payload = []byte(`{"text":"` + strings.Repeat("x", oncelog.MaxPayloadBytes-20) + `"}`)
			events = append(events, e)
		}
		requests := 0
		nodes := servePipes(t, map[string]step{"x": func(w http.ResponseWriter, r *http.Request) {
			requests++
			for range 5 {
				time.Sleep(9 * time.Second)
				_, _ = io.CopyN(io.Discard, r.Body, 4<<20)
			}
			_, _ = io.Copy(io.Discard, r.Body)
			fails(oncelog.ErrTooLarge)(w, r)
		}})
		c := newClient(t, []string{"x"}, nodes, client.WithPatience(10*time.Second))
		_, err := c.PublishBatch(context.WithoutCancel(t.Context()), events)
		require.ErrorIs(t, err, oncelog.ErrTooLarge)
		require.Equal(t, 1, requests)
	})
}

func TestPatienceIsChecked(t *testing.T) {
	t.Parallel()
	_, err := client.New([]string{"http://x"}, client.WithPatience(0))
	require.ErrorContains(t, err, "patience of 0s")
}
