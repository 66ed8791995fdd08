package simnet

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

type portID struct {
	protocol string
	addr     netip.AddrPort
}

// port is a [net.Listener] or a [net.PacketConn].
type port struct {
	id       portID
	host     *Host
	queue    []arrival
	isClosed bool
	// changed wakes take.
	changed sync.Cond
}

// arrival is a connection, or a packet with its sender.
type arrival struct {
	conn   *conn
	packet []byte
	from   net.Addr
}

func (p *port) put(a arrival) {
	p.queue = append(p.queue, a)
	p.changed.Broadcast()
}

func (p *port) take() (arrival, error) {
	p.host.net.mu.Lock()
	defer p.host.net.mu.Unlock()
	for !p.isClosed && len(p.queue) == 0 {
		p.changed.Wait()
	}
	if p.isClosed {
		return arrival{}, opError("accept", net.ErrClosed)
	}
	first := p.queue[0]
	p.queue = p.queue[1:]
	return first, nil
}

func (p *port) Accept() (net.Conn, error) {
	a, err := p.take()
	if err != nil {
		return nil, err
	}
	return a.conn, nil
}

func (p *port) ReadFrom(b []byte) (int, net.Addr, error) {
	a, err := p.take()
	return copy(b, a.packet), a.from, err
}

func (p *port) WriteTo(b []byte, addr net.Addr) (int, error) {
	to, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, opError("write", err)
	}
	n := p.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.link(p.host.name, n.owners[to])
	if l.isBlocked || p.host.isKilled || p.isClosed {
		return len(b), nil // UDP doesn't report a loss
	}
	sent := arrival{packet: bytes.Clone(b), from: p.LocalAddr()}
	n.after(n.travelTime(l), func() {
		if target := n.ports[portID{"udp", to}]; target != nil {
			target.put(sent)
		}
	})
	return len(b), nil
}

func (p *port) Close() error {
	p.host.net.mu.Lock()
	defer p.host.net.mu.Unlock()
	if p.isClosed {
		return opError("close", net.ErrClosed)
	}
	p.isClosed = true
	delete(p.host.net.ports, p.id)
	for _, a := range p.queue {
		if a.conn != nil {
			a.conn.abort()
		}
	}
	p.changed.Broadcast()
	return nil
}

func (p *port) Addr() net.Addr                 { return net.TCPAddrFromAddrPort(p.id.addr) }
func (p *port) LocalAddr() net.Addr            { return net.UDPAddrFromAddrPort(p.id.addr) }
func (*port) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (*port) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (*port) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
