package packages

import (
	"bytes"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// front has a proxy for each node. The proxies record the requests, and can break them.
type front struct {
	targets     []string
	connections atomic.Int64
	// holds keeps the order of requests about holds. On a busy machine, a client's second attempt could
	// otherwise reach the log after its release.
	holds sync.Mutex

	// mu guards the fields below.
	mu    sync.Mutex
	seen  []attempt
	fault fault
}

// attempt is a request as a proxy saw it.
type attempt struct {
	// line is the method and the path.
	line, query, proxy, body string
	at                       time.Time
}

// fault handles a request in a node's place. It may pass it on to the node.
type fault func(w http.ResponseWriter, r *http.Request, node http.Handler)

func newFront(t *testing.T, targets []string) *front {
	t.Helper()
	f := &front{fault: pass}
	transport := new(http.Transport)
	t.Cleanup(transport.CloseIdleConnections)
	for _, target := range targets {
		address, err := url.Parse(target)
		require.NoError(t, err)
		node := httputil.NewSingleHostReverseProxy(address)
		node.Transport, node.ErrorLog = transport, log.New(io.Discard, "", 0)
		// The tests control this header. On a busy machine, a node may send it too.
		node.ModifyResponse = func(r *http.Response) error {
			r.Header.Del("Oncelog-Slow")
			return nil
		}
		// The client of a scenario that has ended may still be retrying. It must not reach this proxy, where
		// it would use up faults and add attempts.
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", testenv.OwnAddr())
		require.NoError(t, err)
		server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: f.handler(node)}}
		server.Config.BaseContext = func(net.Listener) context.Context { return t.Context() }
		server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				f.connections.Add(1)
			}
		}
		server.Start()
		t.Cleanup(server.Close)
		f.targets = append(f.targets, server.URL)
	}
	return f
}

func (f *front) handler(node http.Handler) http.HandlerFunc {
	inOrder := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/holds") {
			f.holds.Lock()
			defer f.holds.Unlock()
			ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
			defer cancel()
			r = r.WithContext(ctx)
		}
		node.ServeHTTP(w, r)
	})
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		f.mu.Lock()
		f.seen = append(f.seen, attempt{r.Method + " " + r.URL.Path, r.URL.RawQuery, r.Host, string(body), time.Now()})
		fault := f.fault
		f.mu.Unlock()
		fault(w, r, inOrder)
	}
}

// set applies a fault to all further requests.
func (f *front) set(fault fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

func pass(w http.ResponseWriter, r *http.Request, node http.Handler) { node.ServeHTTP(w, r) }

// when applies a fault to the requests that meet a condition, and passes the others on.
func when(condition func(*http.Request) bool, f fault) fault {
	return func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if condition(r) {
			f(w, r, node)
		} else {
			node.ServeHTTP(w, r)
		}
	}
}

// first applies a fault to the next n requests.
func first(n int64, f fault) fault {
	var count atomic.Int64
	return when(func(*http.Request) bool { return count.Add(1) <= n }, f)
}
