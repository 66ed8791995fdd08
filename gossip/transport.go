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
// It also drops damaged messages (see check.go).
type transport struct {
	ports
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	bound *net.TCPAddr
	log   *log.Logger
	// acceptsPlain reports whether memberlist decodes messages that aren't encrypted.
	acceptsPlain bool
	// accepted has the connections that other nodes open, and packets has the packets that passed the check.
	accepted chan net.Conn
	packets  chan *memberlist.Packet
	// Shutdown first ends closing, and then stopped. Nothing arrives after that.
	closing, stopped context.Context
	close, stop      context.CancelFunc
	passing          sync.WaitGroup

	// mu guards open, which lists the connections opened by other nodes, oldest first.
	mu   sync.Mutex
	open list.List
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// ports is the part of [memberlist.NetTransport] that transport uses.
type ports interface {
	GetAutoBindPort() int
	FinalAdvertiseAddr(ip string, port int) (net.IP, int, error)
	WriteTo(b []byte, addr string) (time.Time, error)
	PacketCh() <-chan *memberlist.Packet
	StreamCh() <-chan net.Conn
	Shutdown() error
}

// listen binds the same port for TCP and UDP. If cfg.Network is nil, it uses the system's.
func listen(cfg Config, logger *log.Logger) (*transport, error) {
	bind, err := resolve(cfg.BindAddr)
	if err != nil {
		return nil, err
	}
	t := &transport{
		log: logger, acceptsPlain: len(cfg.Keys) == 0 || cfg.Plain,
		accepted: make(chan net.Conn), packets: make(chan *memberlist.Packet),
	}
	if cfg.Network == nil {
		t.dial = new(net.Dialer).DialContext
		t.ports, err = bindSockets(bind, logger)
	} else {
		t.dial = cfg.Network.DialContext
		t.ports, err = bindOn(cfg.Network, bind.String())
	}
	if err != nil {
		return nil, fmt.Errorf("gossip: cannot listen on %s: %w", cfg.BindAddr, err)
	}
	t.bound = &net.TCPAddr{IP: bind.IP, Port: t.GetAutoBindPort()}
	t.closing, t.close = context.WithCancel(context.Background())
	t.stopped, t.stop = context.WithCancel(context.Background())
	t.passing.Go(t.passPackets)
	t.passing.Go(t.passStreams)
	return t, nil
}

// bindSockets tries several times if any port will do, because the port selected for TCP may be
// taken for UDP.
func bindSockets(bind *net.TCPAddr, logger *log.Logger) (sockets ports, err error) {
	conf := &memberlist.NetTransportConfig{BindAddrs: []string{bind.IP.String()}, BindPort: bind.Port, Logger: logger}
	for range 10 {
		sockets, err = memberlist.NewNetTransport(conf)
		if err == nil {
			return sockets, nil
		}
		if bind.Port != 0 {
			break
		}
	}
	// memberlist drops the error's type, so only its text shows that the port is taken.
	if text, taken := strings.CutSuffix(err.Error(), syscall.EADDRINUSE.Error()); taken {
		return nil, fmt.Errorf("%s%w", text, syscall.EADDRINUSE)
	}
	return nil, err
}

// PacketCh implements [memberlist.Transport].
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// passPackets passes on the packets that pass the check.
func (t *transport) passPackets() {
	for {
		select {
		case packet := <-t.ports.PacketCh():
			if err := checkPacket(packet.Buf); err != nil {
				t.log.Printf("[WARN] %v %s", err, memberlist.LogAddress(packet.From))
				continue
			}
			select {
			case t.packets <- packet:
			case <-t.closing.Done():
			}
		case <-t.stopped.Done():
			return
		}
	}
}

// StreamCh implements [memberlist.Transport].
func (t *transport) StreamCh() <-chan net.Conn { return t.accepted }

// passStreams passes on the connections that other nodes open.
func (t *transport) passStreams() {
	for {
		select {
		case conn := <-t.ports.StreamCh():
			conn = t.check(t.limit(conn))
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

// check returns a connection whose Read fails if the other node's message is damaged.
func (t *transport) check(conn net.Conn) net.Conn {
	return &checkedConn{Conn: conn, acceptsPlain: t.acceptsPlain}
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

// WriteToAddress implements [memberlist.NodeAwareTransport].
func (t *transport) WriteToAddress(b []byte, addr memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, addr.Addr)
}

// DialAddressTimeout implements [memberlist.NodeAwareTransport].
func (t *transport) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(addr.Addr, timeout)
}

// DialTimeout implements [memberlist.Transport].
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.closing, timeout)
	defer cancel()
	conn, err := t.dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.closing, func() { _ = conn.Close() })
	return t.check(&trackedConn{conn, func() { stop() }}), nil
}

// Shutdown implements [memberlist.Transport].
func (t *transport) Shutdown() error {
	t.close()
	err := t.ports.Shutdown()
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
