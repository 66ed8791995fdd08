// Package pipes connects HTTP clients and servers within one process: an embedded node and its client,
// or the two sides of a test in a synctest bubble.
package pipes

import (
	"net"
	"sync"
)

// Listener is a [net.Listener] for connections within this process.
type Listener struct {
	made   chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Listen returns a new listener.
func Listen() *Listener {
	return &Listener{made: make(chan net.Conn, 16), closed: make(chan struct{})}
}

// Dial returns a new connection to the listener. As in a kernel, it exists before the listener
// accepts it.
func (l *Listener) Dial() (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.made <- far:
	case <-l.closed:
	}
	select {
	case <-l.closed:
		// The connection may have entered the queue after Close had emptied it.
		_ = near.Close()
		return nil, net.ErrClosed
	default:
		return near, nil
	}
}

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.made:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener]. It also closes the connections that weren't accepted yet.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	for {
		select {
		case conn := <-l.made:
			_ = conn.Close()
		default:
			return nil
		}
	}
}

// Addr implements [net.Listener].
func (*Listener) Addr() net.Addr { return new(net.TCPAddr) }
