//go:build long

package acceptance

import (
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// front is a proxy, which keeps its address when a test replaces the node behind it.
type front struct {
	URL  string
	t    *testing.T
	node atomic.Pointer[url.URL]
	// onBatch, if set, handles the batches. It can pass them on to next.
	onBatch atomic.Pointer[batchHandler]
}

type batchHandler func(w http.ResponseWriter, r *http.Request, next http.Handler)

func newFront(t *testing.T, node string) *front {
	f := &front{t: t}
	f.point(node)
	transport := new(http.Transport)
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(f.node.Load()) },
		Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handle := f.onBatch.Load()
		if handle == nil || r.URL.Path != "/publish/batch" {
			proxy.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		(*handle)(w, r, proxy)
	}))
	t.Cleanup(transport.CloseIdleConnections)
	t.Cleanup(server.Close)
	f.URL = server.URL
	return f
}

func (f *front) point(node string) {
	u, err := url.Parse(node)
	require.NoError(f.t, err)
	f.node.Store(u)
}

func (f *front) handle(h batchHandler) { f.onBatch.Store(&h) }

func (f *front) passAll() { f.onBatch.Store(nil) }

// holdResponse lets the node store the next batch, and then closes stored. It responds after release.
func (f *front) holdResponse() (stored <-chan struct{}, release func()) {
	isStored, released := make(chan struct{}), make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	f.t.Cleanup(release)
	f.handle(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		f.passAll()
		response := httptest.NewRecorder()
		next.ServeHTTP(response, r)
		close(isStored)
		<-released
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w)
	})
	return isStored, release
}
