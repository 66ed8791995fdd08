package conns

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Set limits the number of open connections. To accept one more, it closes the connection
// that has waited longest for its client: for a request, for more of a body or a stream, or until
// the client reads more of a response. So clients that only hold connections open don't keep others
// out. If all clients wait for the log, new connections wait in the kernel's queue.
type Set struct {
	limit int

	// mu guards the fields below and the peers. changed is signaled when there may be space.
	mu      sync.Mutex
	changed sync.Cond
	open    map[net.Conn]*Peer
	// evictable lists the peers that the server waits for, starting with the longest wait.
	evictable list.List
	listeners []*listener
	// left is when the last client that doesn't retry closed its connection.
	left time.Time
	// closed is set once new connections are refused.
	closed bool
}

// NewSet returns a set for at most this many connections.
func NewSet(most int) *Set {
	c := &Set{limit: most, open: make(map[net.Conn]*Peer)}
	c.changed.L = &c.mu
	return c
}

// Add registers a new connection. It is the ConnContext of an [http.Server].
func (c *Set) Add(ctx context.Context, conn net.Conn) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &Peer{connections: c, conn: conn, silentSince: time.Now()}
	c.open[conn] = p
	c.setEvictable(p)
	return context.WithValue(ctx, peerKey{}, p)
}

// SetState is the ConnState of an [http.Server]. A connection becomes active once the header of a
// request was read. The body may still be missing.
func (c *Set) SetState(conn net.Conn, state http.ConnState) {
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
func (c *Set) setEvictable(p *Peer) {
	if p.evictable != nil {
		c.evictable.MoveToBack(p.evictable)
		return
	}
	p.evictable = c.evictable.PushBack(p)
	c.changed.Broadcast()
}

// Count returns the number of open connections.
func (c *Set) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open)
}

func (c *Set) remove(p *Peer) {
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

// awaitSpace waits until there is space for one more connection. It returns false after Close.
func (c *Set) awaitSpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.open) >= c.limit && !c.closed {
		if oldest := c.evictable.Front(); oldest != nil {
			p := oldest.Value.(*Peer)
			c.remove(p)
			_ = p.conn.Close()
			continue
		}
		c.cancel(func(p *Peer) bool { return p.request.Err() != nil })
		again := time.AfterFunc(recheckInterval, c.changed.Broadcast)
		c.changed.Wait()
		again.Stop()
	}
	return !c.closed
}

// cancel cancels the work for the peers that which selects.
func (c *Set) cancel(which func(*Peer) bool) {
	for _, p := range c.open {
		if p.cancel != nil && which(p) {
			p.cancel()
		}
	}
}

// CancelAll cancels the work for all peers.
func (c *Set) CancelAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel(func(*Peer) bool { return true })
}

// Close makes all listeners stop accepting connections.
func (c *Set) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.changed.Broadcast()
}

// Serve serves the connections of l, with TLS unless config is nil. The server needs [Set.Add] and [Set.SetState].
func (c *Set) Serve(server *http.Server, l net.Listener, config *tls.Config) error {
	limited := &listener{l, c, config}
	c.listen(limited)
	defer c.unlisten(limited)
	return server.Serve(limited)
}

// listen adds a listener, and unlisten removes it when it has accepted its last connection.
func (c *Set) listen(l *listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners = append(c.listeners, l)
}

func (c *Set) unlisten(l *listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners = slices.DeleteFunc(c.listeners, func(other *listener) bool { return other == l })
}

// listener accepts a connection only when there is space for it. config is nil without TLS.
type listener struct {
	net.Listener
	connections *Set
	config      *tls.Config
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.connections.awaitSpace() {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	return newClientConn(conn, l.config), nil
}
