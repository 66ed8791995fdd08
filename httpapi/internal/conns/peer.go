package conns

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Peer is the client of one connection. Except for Close, the methods of a nil Peer do nothing.
type Peer struct {
	connections *Set
	conn        net.Conn
	// evictable is the peer's element in connections.evictable. It is nil while the client waits
	// for the log.
	evictable *list.Element
	// request is the context of the last request, and cancel ends the work for it.
	request context.Context
	cancel  context.CancelFunc
	// resets is set by ResetIfCut. Only the handler of a request uses it.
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

// Recognize records which client sent a request. A proxy may use one connection for several
// clients.
func (p *Peer) Recognize(r *http.Request) {
	if p == nil {
		return
	}
	p.retries.Store(r.UserAgent() == "oncelog-client" && (p.retries.Load() || !p.used))
	p.used = true
}

// hear records that a request has arrived. The caller must hold connections.mu.
func (p *Peer) hear() {
	p.silentSince = time.Time{}
	if p.ended {
		p.ended = p.conn.SetReadDeadline(time.Time{}) != nil
	}
}

// peerKey is the key of the peer in the context of its requests.
type peerKey struct{}

// PeerOf returns the peer that sent a request. It is nil if another HTTP server runs the handler.
func PeerOf(r *http.Request) *Peer {
	p, _ := r.Context().Value(peerKey{}).(*Peer)
	return p
}

// AwaitClient records that the server waits for the client. The connection can then be closed to
// make space for a new one.
func (p *Peer) AwaitClient() {
	if p == nil {
		return
	}
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	if p.connections.open[p.conn] == p {
		p.connections.setEvictable(p)
	}
}

// AwaitLog records that the client waits for the log.
func (p *Peer) AwaitLog() { p.Start(context.Background(), nil) }

// Start is AwaitLog for a request whose work can be canceled.
func (p *Peer) Start(request context.Context, cancel context.CancelFunc) {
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

// ResetIfCut makes the connection end with a reset, or normally again. A response in HTTP/1.0 ends
// with its connection. A proxy that uses HTTP/1.0, as nginx does by default, would therefore
// consider a truncated response complete. The kernel sends the reset even if the process is killed.
func (p *Peer) ResetIfCut(on bool) {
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

// EndResponse is called when a response is complete.
func (p *Peer) EndResponse(w http.ResponseWriter) {
	if p == nil || !p.resets {
		return
	}
	if err := http.NewResponseController(w).Flush(); err == nil {
		p.ResetIfCut(false)
	}
}

// Close closes the connection immediately.
func (p *Peer) Close() { _ = p.conn.Close() }
