package httpapi

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// connections limits the number of open connections. To accept one more, it closes the connection
// that has waited longest for its client: for a request, for more of a body or a stream, or until
// the client reads more of a response. So clients that only hold connections open don't keep others
// out. If all clients wait for the log, new connections wait in the kernel's queue.
type connections struct {
	limit int

	// mu guards the fields below and the peers. changed is signaled when there may be room.
	mu      sync.Mutex
	changed sync.Cond
	open    map[net.Conn]*peer
	// evictable lists the peers that the server waits for, starting with the longest wait.
	evictable list.List
	listeners []*listener
	// left is when the last client that doesn't retry closed its connection.
	left time.Time
	// closed is set once new connections are refused.
	closed bool
}

func newConnections(most int) *connections {
	c := &connections{limit: most, open: make(map[net.Conn]*peer)}
	c.changed.L = &c.mu
	return c
}

// add registers a new connection. It is the ConnContext of an [http.Server].
func (c *connections) add(ctx context.Context, conn net.Conn) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &peer{connections: c, conn: conn, silentSince: time.Now()}
	c.open[conn] = p
	c.setEvictable(p)
	return context.WithValue(ctx, peerKey{}, p)
}

// setState is the ConnState of an [http.Server]. A connection becomes active once the header of a
// request was read. The body may still be missing.
func (c *connections) setState(conn net.Conn, state http.ConnState) {
	conn.(*clientConn).inRequest.Store(state == http.StateActive)
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.open[conn]
	switch {
	case p == nil:
	case state == http.StateClosed || state == http.StateHijacked:
		c.remove(p)
	case state == http.StateIdle:
		p.request, p.cancel = nil, nil
		p.silentSince = time.Now()
		c.setEvictable(p)
	case state == http.StateActive:
		p.hear()
		c.setEvictable(p)
	}
}

// setEvictable moves a peer to the end of the evictable list.
func (c *connections) setEvictable(p *peer) {
	if p.evictable != nil {
		c.evictable.MoveToBack(p.evictable)
		return
	}
	p.evictable = c.evictable.PushBack(p)
	c.changed.Broadcast()
}

// count returns the number of open connections.
func (c *connections) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open)
}

func (c *connections) remove(p *peer) {
	delete(c.open, p.conn)
	if !p.retries.Load() {
		c.left = time.Now()
	}
	if p.evictable != nil {
		c.evictable.Remove(p.evictable)
	}
	c.changed.Broadcast()
}

// recheckInterval is how often the server checks for closed clients while all connections wait for
// the log.
const recheckInterval = 100 * time.Millisecond

// makeRoom waits until there is room for one more connection. It returns false after close.
func (c *connections) makeRoom() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.open) >= c.limit && !c.closed {
		if oldest := c.evictable.Front(); oldest != nil {
			p := oldest.Value.(*peer)
			c.remove(p)
			_ = p.conn.Close()
			continue
		}
		c.cancel(func(p *peer) bool { return p.request.Err() != nil })
		again := time.AfterFunc(recheckInterval, c.changed.Broadcast)
		c.changed.Wait()
		again.Stop()
	}
	return !c.closed
}

// cancel cancels the work for the peers that which selects.
func (c *connections) cancel(which func(*peer) bool) {
	for _, p := range c.open {
		if p.cancel != nil && which(p) {
			p.cancel()
		}
	}
}

// cancelAll cancels the work for all peers.
func (c *connections) cancelAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel(func(*peer) bool { return true })
}

// close makes all listeners stop accepting connections.
func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.changed.Broadcast()
}

// listener accepts a connection only when there is room for it. config is nil without TLS.
type listener struct {
	net.Listener
	connections *connections
	config      *tls.Config
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.connections.makeRoom() {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	return newClientConn(conn, l.config), nil
}

// peer is the client of one connection.
type peer struct {
	connections *connections
	conn        net.Conn
	// evictable is the peer's element in connections.evictable. It is nil while the client waits
	// for the log.
	evictable *list.Element
	// request is the context of the last request, and cancel ends the work for it.
	request context.Context
	cancel  context.CancelFunc
	// resets is set by resetIfCut. Only the handler of a request uses it.
	resets bool
	// silentSince is when the connection started to wait for a request. It is zero during a
	// request.
	silentSince time.Time
	// ended is set if endSilent has ended the connection.
	ended bool
	// retries is set if all requests came from package client, which retries. used is set after the
	// first request.
	retries atomic.Bool
	used    bool
}

// recognize records which client sent a request. A proxy may use one connection for several
// clients.
func (p *peer) recognize(r *http.Request) {
	if p == nil {
		return
	}
	p.retries.Store(r.UserAgent() == "oncelog-client" && (p.retries.Load() || !p.used))
	p.used = true
}

// hear records that a request has arrived. The caller must hold connections.mu.
func (p *peer) hear() {
	p.silentSince = time.Time{}
	if p.ended {
		p.ended = p.conn.SetReadDeadline(time.Time{}) != nil
	}
}

// peerKey is the key of the peer in the context of its requests.
type peerKey struct{}

// peerOf returns the peer that sent a request. It is nil if another HTTP server runs the handler.
func peerOf(r *http.Request) *peer {
	p, _ := r.Context().Value(peerKey{}).(*peer)
	return p
}

// awaitClient records that the server waits for the client. The connection can then be closed to
// make room for a new one.
func (p *peer) awaitClient() {
	if p == nil {
		return
	}
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	if p.connections.open[p.conn] == p {
		p.connections.setEvictable(p)
	}
}

// awaitLog records that the client waits for the log.
func (p *peer) awaitLog() { p.start(context.Background(), nil) }

// start is awaitLog for a request whose work can be canceled.
func (p *peer) start(request context.Context, cancel context.CancelFunc) {
	if p == nil {
		return
	}
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	if cancel != nil {
		p.request, p.cancel = request, cancel
	}
	if p.evictable != nil && p.connections.open[p.conn] == p {
		p.connections.evictable.Remove(p.evictable)
		p.evictable = nil
	}
}

// resetIfCut makes the connection end with a reset, or normally again. A response in HTTP/1.0 ends
// with its connection. A proxy that uses HTTP/1.0, as nginx does by default, would therefore
// consider a truncated response complete. The kernel sends the reset even if the process is killed.
func (p *peer) resetIfCut(on bool) {
	if p == nil || p.resets == on {
		return
	}
	seconds := -1
	if on {
		seconds = 0
	}
	conn, ok := p.conn.(interface{ SetLinger(seconds int) error })
	if !ok {
		return
	}
	if err := conn.SetLinger(seconds); err == nil {
		p.resets = on
	}
}

// endAnswer is called when a response is complete.
func (p *peer) endAnswer(w http.ResponseWriter) {
	if p == nil || !p.resets {
		return
	}
	if err := http.NewResponseController(w).Flush(); err == nil {
		p.resetIfCut(false)
	}
}

// startWork returns the context for the work on a request that was received in full. This context
// doesn't end with the request's own context, which ends as soon as the client closes its sending
// side: some clients, such as nc -N, do that and then wait for the response. The server detects
// that a client has disconnected when it writes the response or needs the connection.
func startWork(r *http.Request, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	peerOf(r).start(r.Context(), cancel)
	return ctx, cancel
}
