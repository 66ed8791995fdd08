package simnet

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// Host is the network as one process on a host sees it. It fits node.Config.Network, and may listen at any address.
type Host struct {
	net      *Network
	name     string
	isKilled bool
}

// Host returns a new process on the named host.
func (n *Network) Host(name string) *Host { return &Host{net: n, name: name} }

// Kill does what the kernel does when a process dies: it resets the connections, and refuses new ones. Whatever the
// process's goroutines still do, nobody hears from them.
func (h *Host) Kill() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.isKilled = true
	for c := range h.net.conns {
		if c.host == h {
			c.abort()
		}
	}
}

// Listen is like [net.ListenConfig.Listen].
func (h *Host) Listen(_ context.Context, network, addr string) (net.Listener, error) {
	p, err := h.bind(network, addr)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// ListenPacket is like [net.ListenConfig.ListenPacket], but the result has no deadlines.
func (h *Host) ListenPacket(_ context.Context, network, addr string) (net.PacketConn, error) {
	p, err := h.bind(network, addr)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (h *Host) bind(protocol, addr string) (*port, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("listen", err)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if at.Port() == 0 {
		at = h.net.freePort(at.Addr())
	}
	p := &port{id: portID{protocol, at}, host: h}
	if h.net.ports[p.id] != nil {
		return nil, opError("listen", syscall.EADDRINUSE)
	}
	p.changed.L = &h.net.mu
	h.net.ports[p.id] = p
	h.net.owners[at] = h.name
	return p, nil
}

// DialContext is like [net.Dialer.DialContext], for TCP.
func (h *Host) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("dial", err)
	}
	for {
		answered, healed := h.handshake(to)
		select {
		case <-answered:
			return h.connect(to)
		case <-healed:
		case <-ctx.Done():
			return nil, opError("dial", ctx.Err())
		}
	}
}

// handshake starts a round trip to an address. If either direction is blocked, it's never answered.
func (h *Host) handshake(to netip.AddrPort) (answered <-chan time.Time, healed <-chan struct{}) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	there, back := n.link(h.name, n.owners[to]), n.link(n.owners[to], h.name)
	if there.isBlocked || back.isBlocked {
		return nil, n.healed
	}
	return time.After(n.travelTime(there) + n.travelTime(back)), nil
}

func (h *Host) connect(to netip.AddrPort) (net.Conn, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	p := h.net.ports[portID{"tcp", to}]
	if p == nil || p.host.isKilled || h.isKilled {
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	near := h.newConn(h.net.freePort(netip.MustParseAddr("127.0.0.1")), p.host)
	far := p.host.newConn(to, h)
	near.peer = far
	far.peer = near
	p.put(arrival{conn: far})
	return near, nil
}

// opError has the form of the system's errors, which nodes and clients inspect.
func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }
