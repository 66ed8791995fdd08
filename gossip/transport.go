package gossip

import (
	"container/list"
	"context"
	"fmt"
	"log"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// maxStreams limits the connections opened by other nodes. memberlist can keep each of them open
// for ten seconds, with a goroutine, although its own exchanges take only a moment.
const maxStreams = 256

// transport extends memberlist's own transport. Shutdown also closes the connections that this node
// has dialed, so it doesn't wait for a silent peer. If other nodes have opened too many
// connections, the transport closes the oldest, so that silent connections don't keep nodes out.
type transport struct {
	*memberlist.NetTransport
	bound *net.TCPAddr
	// accepted has the connections that other nodes open.
	accepted chan net.Conn
	// Shutdown first ends closing, and then stopped. No connection arrives after that.
	closing, stopped context.Context
	close, stop      context.CancelFunc
	passing          sync.WaitGroup

	// mu guards open, which lists the connections opened by other nodes, oldest first.
	mu   sync.Mutex
	open list.List
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// listen binds the same port for TCP and UDP.
func listen(addr string, logger *log.Logger) (*transport, error) {
	bind, err := resolve(addr)
	if err != nil {
		return nil, err
	}
	nt, err := bindTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{bind.IP.String()},
		BindPort:  bind.Port,
		Logger:    logger,
	})
	if err != nil {
		// memberlist drops the error's type, so only its text shows that the port is taken.
		if text, taken := strings.CutSuffix(err.Error(), syscall.EADDRINUSE.Error()); taken {
			err = fmt.Errorf("%s%w", text, syscall.EADDRINUSE)
		}
		return nil, fmt.Errorf("gossip: cannot listen on %s: %w", addr, err)
	}
	t := &transport{
		NetTransport: nt, bound: &net.TCPAddr{IP: bind.IP, Port: nt.GetAutoBindPort()}, accepted: make(chan net.Conn),
	}
	t.closing, t.close = context.WithCancel(context.Background())
	t.stopped, t.stop = context.WithCancel(context.Background())
	t.passing.Go(t.pass)
	return t, nil
}

// bindTransport tries several times if any port will do, because the port selected for TCP may be
// taken for UDP.
func bindTransport(conf *memberlist.NetTransportConfig) (nt *memberlist.NetTransport, err error) {
	for range 10 {
		nt, err = memberlist.NewNetTransport(conf)
		if err == nil || conf.BindPort != 0 {
			break
		}
	}
	return nt, err
}

// StreamCh implements [memberlist.Transport].
func (t *transport) StreamCh() <-chan net.Conn { return t.accepted }

// pass passes on the connections that other nodes open.
func (t *transport) pass() {
	for {
		select {
		case conn := <-t.NetTransport.StreamCh():
			conn = t.limit(conn)
			select {
			case t.accepted <- conn:
			case <-t.closing.Done():
				_ = conn.Close()
			}
		case <-t.stopped.Done():
			return
		}
	}
}

// limit makes room for a connection and counts it until it is closed.
func (t *transport) limit(conn net.Conn) net.Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open.Len() >= maxStreams {
		oldest := t.open.Remove(t.open.Front()).(net.Conn)
		_ = oldest.Close()
	}
	element := t.open.PushBack(conn)
	return &trackedConn{conn, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.open.Remove(element)
	}}
}

// DialAddressTimeout implements [memberlist.NodeAwareTransport].
func (t *transport) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout}
	conn, err := dialer.DialContext(t.closing, "tcp", addr.Addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.closing, func() { _ = conn.Close() })
	return &trackedConn{conn, func() { stop() }}, nil
}

// Shutdown implements [memberlist.Transport].
func (t *transport) Shutdown() error {
	t.close()
	err := t.NetTransport.Shutdown()
	t.stop()
	t.passing.Wait()
	return err
}

// trackedConn calls forget when it is closed.
type trackedConn struct {
	net.Conn
	forget func()
}

// Close implements [net.Conn].
func (c *trackedConn) Close() error {
	c.forget()
	return c.Conn.Close()
}
