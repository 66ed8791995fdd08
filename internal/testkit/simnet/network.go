// Package simnet is a network in memory, for nodes inside [testing/synctest.Test]. A real socket would stop the
// virtual time there.
//
// It has what nodes rely on in TCP and UDP: bytes arrive in order, a reader that falls behind holds up the writer, and
// a process that has died refuses and resets connections. It has no host names, no MTU and no retransmissions.
package simnet

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"
)

// latency is the least time that anything travels. Without it, a loop of retries would stop the virtual time.
const latency = 200 * time.Microsecond

// Network connects hosts, which its methods identify by name. It's safe for concurrent use.
type Network struct {
	// mu guards everything in this package. Nobody waits while holding it.
	mu     sync.Mutex
	random *rand.Rand
	links  map[route]*link
	ports  map[portID]*port
	// owners has the last host that listened at each address.
	owners   map[netip.AddrPort]string
	conns    map[*conn]bool
	lastPort uint16
	// Heal closes and replaces healed.
	healed chan struct{}
}

type route struct{ from, to string }

// link has the faults of a route.
type link struct {
	isBlocked bool
	delay     time.Duration
	// bytesPerSecond limits each connection, unless it's 0.
	bytesPerSecond int
	// holdUp is nil, or returns an additional delay for a segment.
	holdUp func(size int) time.Duration
}

// New returns a network whose jitter follows from seed. Call it inside the bubble, and before you register the
// cleanup of its nodes.
func New(t testing.TB, seed uint64) *Network {
	n := &Network{
		random: rand.New(rand.NewPCG(seed, 0)), links: make(map[route]*link), ports: make(map[portID]*port),
		owners: make(map[netip.AddrPort]string), conns: make(map[*conn]bool), healed: make(chan struct{}),
	}
	t.Cleanup(n.close)
	return n
}

func (n *Network) close() {
	n.Heal()
	n.mu.Lock()
	for c := range n.conns {
		c.reset()
	}
	n.mu.Unlock()
	// memberlist's goroutines outlive its shutdown until their timeouts pass. The time stops when the test ends,
	// and synctest would then report them as a deadlock.
	time.Sleep(2 * time.Minute)
}

// Block drops the packets from one host to another, and holds back the bytes of their connections, until Heal.
func (n *Network) Block(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).isBlocked = true
}

// Delay delays everything from one host to another, until Heal.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).delay = d
}

// Throttle limits what each connection carries from one host to another, until Heal.
func (n *Network) Throttle(from, to string, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).bytesPerSecond = bytesPerSecond
}

// HoldUp delays each segment that a connection carries from one host to another, until Heal. That can imitate packet
// loss, a wrong MTU or a shared queue. Only one call of delay runs at a time.
func (n *Network) HoldUp(from, to string, delay func(size int) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).holdUp = delay
}

// Reset resets the connections between two hosts. Bytes that haven't been read are lost.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.out == n.link(a, b) || c.out == n.link(b, a) {
			c.reset()
		}
	}
}

// Heal ends all faults, and delivers the bytes that they have held back.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		*l = link{}
	}
	for c := range n.conns {
		c.expedite()
	}
	close(n.healed)
	n.healed = make(chan struct{})
}

func (n *Network) link(from, to string) *link {
	r := route{from, to}
	if n.links[r] == nil {
		n.links[r] = new(link)
	}
	return n.links[r]
}

// travelTime returns how long the next message takes on a link.
func (n *Network) travelTime(l *link) time.Duration {
	jitter := time.Duration(n.random.Int64N(int64(latency)))
	return latency + jitter + l.delay
}

// after calls f at a later time, with mu held.
func (n *Network) after(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	})
}

// freePort returns an address at which nobody has listened yet.
func (n *Network) freePort(ip netip.Addr) netip.AddrPort {
	const first = 1024
	for {
		n.lastPort = max(n.lastPort+1, first) // the number wraps around
		addr := netip.AddrPortFrom(ip, n.lastPort)
		if _, isTaken := n.owners[addr]; !isTaken {
			return addr
		}
	}
}
