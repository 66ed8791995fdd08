package transport

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
)

// Streams is a [net.Listener] for the connections of one kind. Close also closes the connections
// that it has accepted or that were registered with Track, because Raft's network transport leaves
// some of them open.
type Streams struct {
	// Gone receives a value when the last connection from some node has ended.
	Gone chan struct{}

	// maxPerNode is the highest number of connections from one node.
	maxPerNode int
	addr       streamAddr
	accepted   chan net.Conn
	// open ends with Close. Its cause is net.ErrClosed.
	open context.Context
	end  context.CancelCauseFunc

	// mu guards conns, which lists the oldest connection first, and the end of open.
	mu    sync.Mutex
	conns []*stream
}

// streamAddr is the address that other nodes use to reach a listener. Raft needs it in the format
// of [ServerAddress].
type streamAddr string

// Network implements [net.Addr].
func (streamAddr) Network() string { return "tcp" }

// String implements [net.Addr].
func (a streamAddr) String() string { return string(a) }

// NewStreams returns streams whose Addr is addr.
func NewStreams(addr string) *Streams {
	s := &Streams{
		Gone: make(chan struct{}, 1), maxPerNode: maxStreams, addr: streamAddr(addr), accepted: make(chan net.Conn),
	}
	s.open, s.end = context.WithCancelCause(context.Background())
	return s
}

// Hand passes a connection from another node to Accept. If the streams are closed or ctx ends
// first, it returns false, and the caller must close conn.
func (s *Streams) Hand(ctx context.Context, conn net.Conn, from uuid.UUID) bool {
	tracked, ok := s.Track(conn, from)
	if !ok {
		return false
	}
	select {
	case s.accepted <- tracked:
		return true
	case <-s.open.Done():
	case <-ctx.Done():
	}
	_ = tracked.Close()
	return false
}

// Track registers a connection, so that Close also closes it, and returns the connection to use. It
// returns false if the streams are closed. from is the node that dialed, or uuid.Nil if this node
// did.
func (s *Streams) Track(conn net.Conn, from uuid.UUID) (net.Conn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return nil, false
	}
	tracked := &stream{Conn: conn, streams: s, from: from}
	s.conns = append(s.conns, tracked)
	if from != uuid.Nil {
		s.limit(from)
	}
	return tracked, true
}

// maxStreams limits the connections of one kind from one node. Raft uses up to three at a time and
// keeps three more.
const maxStreams = 16

// limit closes the oldest connection from a node if the node has more than maxPerNode. The caller must
// hold mu.
func (s *Streams) limit(from uuid.UUID) {
	count := 0
	for i, c := range slices.Backward(s.conns) {
		if c.from != from {
			continue
		}
		count++
		if count > s.maxPerNode {
			// Rejecting the newest instead would let silent connections lock the node out. This
			// bypasses c.Close, which needs mu.
			_ = c.Conn.Close()
			s.conns = slices.Delete(s.conns, i, i+1)
		}
	}
}

// forget unregisters a connection without closing it.
func (s *Streams) forget(c *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(other *stream) bool { return other == c })
	if c.from != uuid.Nil && !s.connected(c.from) {
		// One pending signal is enough, because the receiver uses Connected to find out who is gone.
		select {
		case s.Gone <- struct{}{}:
		default:
		}
	}
}

// Connected reports whether there is a connection that the node from has dialed.
func (s *Streams) Connected(from uuid.UUID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connected(from)
}

// connected is like Connected. The caller must hold mu.
func (s *Streams) connected(from uuid.UUID) bool {
	return slices.ContainsFunc(s.conns, func(c *stream) bool { return c.from == from })
}

// HangUp closes the connections that the node from has dialed.
func (s *Streams) HangUp(from raft.ServerID) {
	id, err := uuid.Parse(string(from))
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		// The connection stays registered until its reader notices the error and closes it.
		if c.from == id {
			_ = c.Conn.Close()
		}
	}
}

// Accept implements [net.Listener].
func (s *Streams) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.open.Done():
		return nil, net.ErrClosed
	}
}

// Close makes Accept return an error and closes all open connections. It can be called more than
// once.
func (s *Streams) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(net.ErrClosed)
	for _, c := range s.conns {
		_ = c.Conn.Close()
	}
	return nil
}

// Addr implements [net.Listener]. It returns the address that other nodes use to reach this one.
func (s *Streams) Addr() net.Addr { return s.addr }

// stream is a connection registered in Streams.
type stream struct {
	net.Conn
	streams *Streams
	from    uuid.UUID
}

// Dialer returns the node that dialed the connection, as named in the handshake, or uuid.Nil if
// this node did. Package rpc uses it to identify the caller to a call's handler.
func (c *stream) Dialer() uuid.UUID { return c.from }

// Close closes the connection.
func (c *stream) Close() error {
	c.streams.forget(c)
	return c.Conn.Close()
}
