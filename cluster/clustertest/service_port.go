package clustertest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// servicePort passes its connections to the current run of a service. It stays open between the runs, so that no
// other program takes its address.
type servicePort struct {
	net.Listener
	// current is nil before the first run.
	current atomic.Pointer[serviceListener]
}

// newServicePort accepts connections until l is closed.
func newServicePort(l net.Listener) *servicePort {
	p := &servicePort{Listener: l}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go p.pass(conn)
		}
	}()
	return p
}

func (p *servicePort) pass(conn net.Conn) {
	if l := p.current.Load(); l == nil || !l.offer(conn) {
		_ = conn.Close()
	}
}

// open returns the listener for a new run.
func (p *servicePort) open() *serviceListener {
	l := &serviceListener{addr: p.Addr(), queue: make(chan net.Conn)}
	l.isOpen, l.close = context.WithCancel(context.Background())
	p.current.Store(l)
	return l
}

// serviceListener is the listener for one run of a service.
type serviceListener struct {
	addr   net.Addr
	queue  chan net.Conn
	isOpen context.Context
	close  context.CancelFunc

	// mu guards the fields below.
	mu           sync.Mutex
	conns        []net.Conn
	disconnected bool
}

// offer waits until the service accepts a connection, and reports whether it has.
func (l *serviceListener) offer(conn net.Conn) bool {
	if !l.track(conn) {
		return false
	}
	select {
	case l.queue <- conn:
		return true
	case <-l.isOpen.Done():
		return false
	}
}

// track records a connection for disconnect, unless that was already called.
func (l *serviceListener) track(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.disconnected {
		return false
	}
	l.conns = append(l.conns, conn)
	return true
}

// disconnect breaks all current and later connections. Accept keeps waiting, because after an error, the service
// would begin a clean stop.
func (l *serviceListener) disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disconnected = true
	for _, conn := range l.conns {
		_ = conn.Close()
	}
	l.conns = nil
}

func (l *serviceListener) isDisconnected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.disconnected
}

// exit closes everything, as the end of a process does.
func (l *serviceListener) exit() {
	l.disconnect()
	l.close()
}

// Accept implements [net.Listener].
func (l *serviceListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.queue:
		return conn, nil
	case <-l.isOpen.Done():
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *serviceListener) Close() error {
	l.close()
	return nil
}

// Addr implements [net.Listener].
func (l *serviceListener) Addr() net.Addr { return l.addr }
