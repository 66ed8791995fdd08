package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
)

// ask11 and ask10 request a path in two versions of HTTP, over a connection that the client wants
// to keep open.
const (
	ask11 = "GET %s HTTP/1.1\r\nHost: x\r\n\r\n"
	ask10 = "GET %s HTTP/1.0\r\nHost: x\r\nConnection: keep-alive\r\n\r\n"
)

// getOver sends a request for a path and returns the response.
func getOver(t *testing.T, conn net.Conn, request, path string) *http.Response {
	t.Helper()
	send(t, conn, fmt.Sprintf(request, path))
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	_, err = io.Copy(io.Discard, res.Body)
	require.NoError(t, err)
	return res
}

// drain starts to drain a server. The channel is closed when that is complete.
func drain(ctx context.Context, s *httpapi.Server) <-chan struct{} {
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		s.Drain(ctx)
	}()
	synctest.Wait()
	return drained
}

func TestDrainTellsClientsToMove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, new(fakeLog))
		server := servePipesOf(t, s)
		used, older, unused, silent := server.dial(), server.dial(), server.dial(), server.dial()
		require.False(t, getOver(t, used, ask11, "/stats").Close)
		require.Equal(t, "keep-alive", getOver(t, older, ask10, "/stats").Header.Get("Connection"))
		require.False(t, getOver(t, unused, ask11, "/stats").Close)
		begin := time.Now()
		drained := drain(t.Context(), s)

		time.Sleep(time.Second)
		require.Equal(t, http.StatusServiceUnavailable, getOver(t, server.dial(), ask11, "/readyz").StatusCode)
		for conn, request := range map[net.Conn]string{used: ask11, older: ask10, server.dial(): ask11} {
			res := getOver(t, conn, request, "/stats")
			require.Equal(t, http.StatusOK, res.StatusCode)
			require.True(t, res.Close)
			_, err := conn.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		}
		for _, conn := range []net.Conn{unused, silent} {
			_, err := conn.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, 2300*time.Millisecond, time.Since(begin).Truncate(100*time.Millisecond))
		}
		<-drained
		require.Less(t, time.Since(begin), 3*time.Second)
	})
}

// Drain doesn't wait for clients that need no notice.
func TestDrainIsQuick(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*testing.T, pipeServer){
		"no client": func(*testing.T, pipeServer) {},
		"the Go client": func(t *testing.T, p pipeServer) {
			t.Helper()
			getOver(t, p.dial(), strings.Replace(ask11, "Host", "User-Agent: oncelog-client\r\nHost", 1), "/stats")
		},
		"a closed one": func(t *testing.T, p pipeServer) {
			t.Helper()
			getOver(t, p.dial(), strings.Replace(ask11, "Host", "Connection: close\r\nHost", 1), "/stats")
		},
		"one that rests": func(t *testing.T, p pipeServer) {
			t.Helper()
			getOver(t, p.dial(), ask11, "/stats")
			time.Sleep(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, new(fakeLog))
				server := servePipesOf(t, s)
				use(t, server)
				synctest.Wait()
				begin := time.Now()
				s.Drain(t.Context())
				require.LessOrEqual(t, time.Since(begin), 110*time.Millisecond)
			})
		})
	}
}

func TestALoadBalancerGetsTimeToNotice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const delay = 30 * time.Second
		s := newServer(t, new(fakeLog), func(c *httpapi.Config) { c.ShutdownDelay = delay })
		server := servePipesOf(t, s)
		begin := time.Now()
		drained := drain(t.Context(), s)
		for _, pause := range []time.Duration{0, delay - time.Millisecond} {
			time.Sleep(pause)
			require.Equal(t, http.StatusServiceUnavailable, getOver(t, server.dial(), ask11, "/readyz").StatusCode)
			require.Equal(t, http.StatusOK, getOver(t, server.dial(), ask11, "/stats").StatusCode)
		}
		<-drained
		require.Equal(t, delay, time.Since(begin).Truncate(time.Second))
	})
}

// slowListener accepts connections as slowly as a busy machine, so that they wait in the queue.
type slowListener struct{ *net.TCPListener }

func (l slowListener) Accept() (net.Conn, error) {
	time.Sleep(20 * time.Millisecond)
	return l.TCPListener.Accept()
}

// Clients connect for each request while the server stops. Each is served or refused, and no
// connection is reset, however long it waits in the queue.
func TestClientsAreServedOrRefused(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux refuses new connections without resetting the queue")
	}
	s, l := listen(t, new(fakeLog))
	done := make(chan error)
	go func() { done <- s.Serve(slowListener{l.(*net.TCPListener)}) }()
	var clients sync.WaitGroup
	served := make(chan struct{}, 1)
	for range 20 {
		clients.Go(func() {
			client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
			for {
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("http://%s/stats", l.Addr()), http.NoBody)
				res, err := client.Do(r)
				if err != nil {
					if !errors.Is(err, syscall.ECONNREFUSED) {
						t.Error(err)
					}
					return
				}
				_ = res.Body.Close()
				select {
				case served <- struct{}{}:
				default:
				}
			}
		})
	}
	<-served
	s.Drain(t.Context())
	require.NoError(t, s.Shutdown(t.Context()))
	clients.Wait()
	require.NoError(t, <-done)
}

// A 400 would tell the client never to retry, although nothing is wrong with its request.
func TestHalfAHeaderGetsNoBadRequest(t *testing.T) {
	t.Parallel()
	const request = "POST /publish HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\r"
	for name, timeOut := range map[string]func(context.Context, *httpapi.Server){
		"the node stops":    func(ctx context.Context, s *httpapi.Server) { s.Drain(ctx) },
		"the client stalls": func(context.Context, *httpapi.Server) {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, new(fakeLog))
				server := servePipesOf(t, s)
				var clients sync.WaitGroup
				for sent := 1; sent <= len(request); sent++ {
					fresh, used := server.dial(), server.dial()
					getOver(t, used, ask11, "/stats")
					for _, conn := range []net.Conn{fresh, used} {
						send(t, conn, request[:sent])
						clients.Go(func() {
							response, _ := io.ReadAll(conn)
							assert.Empty(t, string(response), "after %q", request[:sent])
						})
					}
				}
				timeOut(t.Context(), s)
				clients.Wait()
			})
		})
	}
}
