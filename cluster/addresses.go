package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// Addresses are a node's listen addresses, each host:port.
type Addresses struct {
	HTTP   string
	Raft   string
	Gossip string
	// Pprof serves the process's profiles. Without [Options.Pprof], it's empty.
	Pprof string
}

// ErrPortInUse means that another program listens on the port.
var ErrPortInUse = errors.New("the port is in use")

// Free ports are below the range that the kernel uses for outgoing connections. Otherwise, such a
// connection could take the port of a node that is down.
const (
	firstFreePort = 12_000
	lastFreePort  = 32_000
	// portsOfAProcess is how many of these ports a process owns. After the last port, it starts
	// again with the first.
	portsOfAProcess = 800
)

// freePorts assigns ports that no cluster of another process gets, even while the port's node is
// down. A process owns a range of ports as long as it listens on the first of them.
type freePorts struct {
	// mu guards the other fields.
	mu sync.Mutex
	// first is the listener on the first port of the range, or nil before the first use.
	first net.Listener
	// from is the number of the first port, and used is how many ports were assigned.
	from, used int
	// reserved has the addresses of the clusters that aren't closed. Nothing listens on the ports of a
	// node that is down, but the node needs them when it restarts.
	reserved map[*Cluster][]string
}

// free assigns this process's ports.
var free freePorts

// next returns a port. It returns the same port again only after all others in the range.
func (f *freePorts) next() (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == nil {
		if err := f.own(); err != nil {
			return 0, err
		}
	}
	f.used++
	return f.from + 1 + (f.used-1)%(portsOfAProcess-1), nil
}

// reserve keeps other clusters from getting addrs, until c releases them.
func (f *freePorts) reserve(c *Cluster, addrs []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reserved == nil {
		f.reserved = make(map[*Cluster][]string)
	}
	f.reserved[c] = append(f.reserved[c], addrs...)
}

func (f *freePorts) release(c *Cluster) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.reserved, c)
}

func (f *freePorts) isReserved(port int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, addrs := range f.reserved {
		if slices.Contains(addrs, local(port)) {
			return true
		}
	}
	return false
}

// own finds a range that no other process owns.
func (f *freePorts) own() (err error) {
	const ranges = (lastFreePort - firstFreePort) / portsOfAProcess
	var lc net.ListenConfig
	for _, i := range rand.Perm(ranges) {
		f.from = firstFreePort + i*portsOfAProcess
		f.first, err = lc.Listen(context.Background(), "tcp", local(f.from))
		if err == nil {
			return nil
		}
	}
	f.first = nil
	return fmt.Errorf("%w: no range of free ports is left: %w", ErrPortInUse, err)
}

func local(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// simulatedClusters counts the clusters on simulated networks.
var simulatedClusters atomic.Uint32

// simulatedIP gives each cluster its own IP address. A client on the wrong network then fails, instead of reaching
// another cluster.
func simulatedIP() string {
	number := simulatedClusters.Add(1)
	return fmt.Sprintf("127.%d.%d.1", byte(number>>8), byte(number))
}

// seat decides a node's name and ports. Both numbers count from 0.
type seat struct {
	// index is the node's place in the sequence of names, Raft ports and gossip ports.
	index int
	// api is its place in the sequence of HTTP ports, which new nodes take over from retired ones.
	api int
}

// seatsOf returns the seats of a new cluster.
func seatsOf(nodes int) []seat {
	seats := make([]seat, nodes)
	for i := range seats {
		seats[i] = seat{index: i, api: i}
	}
	return seats
}

// addresses assigns the ports of nodes. The error names every port that can't be used.
func (o Options) addresses(seats []seat) ([]Addresses, error) {
	addrs := make([]Addresses, len(seats))
	if o.hosts != nil {
		for i, s := range seats {
			at := func(first int) string { return net.JoinHostPort(o.ip, strconv.Itoa(first+s.index)) }
			addrs[i] = Addresses{HTTP: at(291), Raft: at(7000), Gossip: at(7946)} // no real node has these HTTP ports
		}
		return addrs, nil
	}
	var held listeners
	defer held.close()
	planned := make(map[int]string)
	var errs []error
	for i, s := range seats {
		// assign takes a node's port. first is n1's port, or 0 if each node gets a free port.
		assign := func(what string, first, offset int, addr *string) {
			what = fmt.Sprintf("%s port of %s", what, nodeName(s.index))
			port, err := first+offset, error(nil)
			switch other := planned[port]; {
			case first == 0:
				port, err = held.takeFree(what)
			case port < 1 || port > 65535:
				err = fmt.Errorf("%w: %s: %d isn't a port; use 1 to 65535", ErrOptions, what, port)
			case other != "":
				err = fmt.Errorf("%w: %s: %d is the %s too", ErrOptions, what, port, other)
			default:
				planned[port] = what
				err = held.take(what, port)
			}
			errs = append(errs, err)
			*addr = local(port)
		}
		assign("HTTP", o.HTTPPort, s.api, &addrs[i].HTTP)
		assign("Raft", o.RaftPort, s.index, &addrs[i].Raft)
		assign("gossip", o.GossipPort, s.index, &addrs[i].Gossip)
		if o.Pprof {
			assign("profile", 0, 0, &addrs[i].Pprof)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return addrs, nil
}

// listeners keep ports open until all ports are assigned.
type listeners []io.Closer

func (l *listeners) close() {
	for _, c := range *l {
		_ = c.Close()
	}
}

// take listens on a port for TCP and UDP, since gossip needs both.
func (l *listeners) take(what string, port int) error {
	var lc net.ListenConfig
	stream, err := lc.Listen(context.Background(), "tcp", local(port))
	if err != nil {
		return fmt.Errorf("%s: %w: %w", what, ErrPortInUse, err)
	}
	*l = append(*l, stream)
	packets, err := lc.ListenPacket(context.Background(), "udp", local(port))
	if err != nil {
		return fmt.Errorf("%s: %w: %w", what, ErrPortInUse, err)
	}
	*l = append(*l, packets)
	return nil
}

// takeFree takes a free port and returns its number.
func (l *listeners) takeFree(what string) (number int, err error) {
	for range portsOfAProcess {
		if number, err = free.next(); err != nil {
			return 0, err
		}
		if free.isReserved(number) {
			err = fmt.Errorf("%s: %w: other clusters of this process have taken its %d ports; close some of them",
				what, ErrPortInUse, portsOfAProcess)
			continue
		}
		err = l.take(what, number)
		if err == nil {
			return number, nil
		}
	}
	return 0, err
}
