package gossip

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// Config configures a node's gossip. Only Meta is required.
type Config struct {
	// BindAddr is the host:port to listen on, for both TCP and UDP. Port 0 selects a free port.
	// The default is 127.0.0.1:7946.
	BindAddr string
	// AdvertiseAddr is the host:port at which other nodes reach this node, if it is not BindAddr.
	// Port 0 means the port of BindAddr. If the host is a name, the node follows its changes once
	// the others no longer reach the old address.
	AdvertiseAddr string
	// Join lists gossip addresses (host:port) of other nodes. It may contain this node's own.
	Join []string
	// Meta is sent to the other nodes. Its ID is required.
	Meta Meta
	// Keys has one or two AES-256 keys for the messages between nodes. The node encrypts with the
	// first key and accepts both. Without keys, anyone who reaches BindAddr can change what the
	// nodes know about each other.
	Keys [][]byte
	// Plain makes a node with Keys send plain text, and accept both plain and encrypted messages.
	// Use it while the nodes get their first key.
	Plain bool
	// Logger also receives memberlist's messages. The default discards them.
	Logger *slog.Logger
	// RejoinInterval is the longest time between two attempts to contact the addresses of Join and
	// the failed members. The default is 10 s.
	RejoinInterval time.Duration
	// Timings configures the detection of failures.
	Timings Timings
	// Network, if set, replaces the system's network. All hosts must then be IP addresses.
	Network Network

	// tune changes memberlist's configuration in tests.
	tune func(*memberlist.Config)
	// lookUp replaces DNS in tests.
	lookUp func(ctx context.Context, host string) ([]netip.Addr, error)
}

// Timings are settings of memberlist. Zero fields take their defaults, with which a small cluster
// detects a dead node in about 3 s.
type Timings struct {
	ProbeInterval    time.Duration // 500 ms
	ProbeTimeout     time.Duration // 300 ms
	SuspicionMult    int           // 4
	GossipInterval   time.Duration // 300 ms
	PushPullInterval time.Duration // 15 s
	StreamTimeout    time.Duration // 3 s
}

// resolve resolves an address, since memberlist accepts only IPs. An empty host means every
// interface.
func resolve(addr string) (*net.TCPAddr, error) {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	if a.IP == nil {
		a.IP = net.IPv4zero
	}
	return a, nil
}

// locator returns nil if the node advertises the address that it listens on.
func (c Config) locator(t *transport) *locator {
	host, _, _ := net.SplitHostPort(c.AdvertiseAddr)
	if host == "" {
		return nil
	}
	l := &locator{host: host, bound: t.bound.AddrPort().Addr().Unmap(), lookUp: lookUp, sourceFor: sourceFor}
	if c.lookUp != nil {
		l.lookUp = c.lookUp
	}
	return l
}

// memberlist returns the configuration for memberlist, without delegates.
func (c Config) memberlist(t *transport) (*memberlist.Config, error) {
	m := memberlist.DefaultLANConfig()
	m.Name = c.Meta.ID
	m.Transport = sharedTransport{t}
	m.BindAddr = t.bound.IP.String()
	m.BindPort = t.bound.Port
	m.AdvertisePort = t.bound.Port
	if c.AdvertiseAddr != "" {
		_, port, err := net.SplitHostPort(c.AdvertiseAddr)
		if err != nil {
			return nil, fmt.Errorf("gossip: %w", err)
		}
		a, err := resolve(":" + port)
		if err != nil {
			return nil, err
		}
		m.AdvertiseAddr = a.IP.String()
		m.AdvertisePort = cmp.Or(a.Port, t.bound.Port)
	}
	if l := c.locator(t); l != nil {
		ip, err := l.locate(context.Background(), netip.Addr{}, c.Join)
		if err != nil {
			return nil, err
		}
		m.AdvertiseAddr = ip.String()
	}
	if len(c.Keys) > 0 {
		ring, err := memberlist.NewKeyring(c.Keys, c.Keys[0])
		if err != nil {
			return nil, fmt.Errorf("gossip: keys: %w", err)
		}
		m.Keyring = ring
		m.GossipVerifyIncoming, m.GossipVerifyOutgoing = !c.Plain, !c.Plain
	}
	// Messages between nodes fit into a packet without compression. Compressing each ping would
	// take a fifth of an idle node's CPU time.
	m.EnableCompression = false
	m.ProbeInterval = cmp.Or(c.Timings.ProbeInterval, 500*time.Millisecond)
	m.ProbeTimeout = cmp.Or(c.Timings.ProbeTimeout, 300*time.Millisecond)
	m.SuspicionMult = cmp.Or(c.Timings.SuspicionMult, m.SuspicionMult)
	m.GossipInterval = cmp.Or(c.Timings.GossipInterval, 300*time.Millisecond)
	m.PushPullInterval = cmp.Or(c.Timings.PushPullInterval, 15*time.Second)
	m.TCPTimeout = cmp.Or(c.Timings.StreamTimeout, 3*time.Second)
	// A node that restarts on another port can use its id again as soon as the other nodes have
	// detected that its old address is dead. Zero would mean never.
	m.DeadNodeReclaimTime = time.Nanosecond
	if c.tune != nil {
		c.tune(m)
	}
	return m, nil
}
