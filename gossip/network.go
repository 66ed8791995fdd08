package gossip

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Network replaces the system's network in tests. Its methods are those of [net.ListenConfig] and [net.Dialer].
type Network interface {
	Listen(ctx context.Context, network, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, network, addr string) (net.PacketConn, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// networkPorts are the ports on a Network. memberlist's own can only use the system's network.
type networkPorts struct {
	addr    netip.AddrPort
	tcp     net.Listener
	udp     net.PacketConn
	streams chan net.Conn
	packets chan *memberlist.Packet
	// receiving waits for the senders on both channels, whose readers only end after Shutdown.
	receiving sync.WaitGroup
}

func bindOn(network Network, addr string) (ports, error) {
	tcp, err := network.Listen(context.Background(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	bound, err := netip.ParseAddrPort(tcp.Addr().String())
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	udp, err := network.ListenPacket(context.Background(), "udp", bound.String())
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	p := &networkPorts{
		addr: bound, tcp: tcp, udp: udp, streams: make(chan net.Conn), packets: make(chan *memberlist.Packet),
	}
	p.receiving.Go(p.acceptStreams)
	p.receiving.Go(p.readPackets)
	return p, nil
}

func (p *networkPorts) acceptStreams() {
	for {
		conn, err := p.tcp.Accept()
		if err != nil {
			return
		}
		p.streams <- conn
	}
}

func (p *networkPorts) readPackets() {
	buffer := make([]byte, 64<<10)
	for {
		size, from, err := p.udp.ReadFrom(buffer)
		if err != nil {
			return
		}
		p.packets <- &memberlist.Packet{Buf: bytes.Clone(buffer[:size]), From: from, Timestamp: time.Now()}
	}
}

func (p *networkPorts) GetAutoBindPort() int                { return int(p.addr.Port()) }
func (p *networkPorts) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *networkPorts) StreamCh() <-chan net.Conn           { return p.streams }

func (p *networkPorts) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	addr, err := netip.ParseAddr(cmp.Or(ip, p.addr.Addr().String()))
	return addr.AsSlice(), port, err
}

func (p *networkPorts) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	_, err = p.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

func (p *networkPorts) Shutdown() error {
	err := errors.Join(p.tcp.Close(), p.udp.Close())
	p.receiving.Wait()
	return err
}
