package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/internal/pipes"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The nodes in these tests have no ports. Their connections are within this process, and each test
// runs in a synctest bubble, so neither a busy machine nor the nodes of another test can affect it.

// hosts has a *pipes.Listener for each host.
var (
	hosts    sync.Map
	lastHost atomic.Int64
)

// listen returns the listener of a new host.
func listen(t *testing.T) (host string, l *pipes.Listener) {
	t.Helper()
	host, l = fmt.Sprintf("host%d", lastHost.Add(1)), pipes.Listen()
	hosts.Store(host, l)
	t.Cleanup(func() {
		hosts.Delete(host)
		require.NoError(t, l.Close())
	})
	return host, l
}

// dial connects to a host. If the host doesn't exist, it refuses the connection.
func dial(_ context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	l, ok := hosts.Load(host)
	if !ok {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	return l.(*pipes.Listener).Dial()
}

// nowhere returns an address that refuses connections.
func nowhere() string { return fmt.Sprintf("nowhere%d", lastHost.Add(1)) }

// newClient returns a client that can reach the hosts.
func newClient(t *testing.T, targets []string, options ...client.Option) *client.Client {
	t.Helper()
	overPipes := client.WithTransport(func(transport *http.Transport) http.RoundTripper {
		transport.DialContext, transport.Proxy = dial, nil
		return transport
	})
	c, err := client.New(targets, append([]client.Option{overPipes}, options...)...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// newServer returns a server at a new host. The caller must start it.
func newServer(t *testing.T, answer step) (server *httptest.Server, host string) {
	t.Helper()
	host, l := listen(t)
	server = &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(answer)}} //nolint:gosec // Only the test connects.
	t.Cleanup(server.Close)
	return server, host
}

// node is a scripted node. Each request gets the next response, and the last one is repeated. The
// client's checks pass, and aren't part of the script.
type node struct {
	*httptest.Server
	requests atomic.Int64
}

type step func(w http.ResponseWriter, r *http.Request)

func newNode(t *testing.T, steps ...step) *node {
	t.Helper()
	n := new(node)
	server, host := newServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			return
		}
		i := min(int(n.requests.Add(1)), len(steps)) - 1
		steps[i](w, r)
	})
	server.Start()
	n.Server, server.URL = server, "http://"+host
	return n
}

// stores responds that the event in the request was stored with the given id.
func stores(id uint64) step {
	return func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		var d wire.Decoder
		e, err := d.Event(text)
		if err != nil {
			fails(err)(w, r)
			return
		}
		_, _ = w.Write(wire.AppendReceipt(nil, &oncelog.Receipt{Key: e.Key(), Status: oncelog.Stored, ID: id}))
	}
}

func says(text string) step {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }
}

func fails(err error) step {
	return func(w http.ResponseWriter, _ *http.Request) {
		p := wire.ProblemOf(err)
		w.WriteHeader(p.Status)
		_, _ = w.Write(wire.AppendProblem(nil, &p))
	}
}

func status(code int) step {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

// drops receives the request and closes the connection.
func drops(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
