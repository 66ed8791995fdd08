//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The switch's ports. A port's number is also the last byte of its address.
const (
	// nodeCount nodes have the ports from 1.
	nodeCount = 3
	// ownPort belongs to this program.
	ownPort = nodeCount + 1
	// firstClientPort and the next two belong to the clients for Go, Python and TypeScript.
	firstClientPort = ownPort + 1
	portLimit       = firstClientPort + 3
)

// address returns a port's IP address, which only exists in this program's namespaces.
func address(port int) string { return fmt.Sprintf("10.0.0.%d", port) }

// network is a switch between TUN devices, which can delay or drop the packets between nodes.
type network struct {
	hosts [portLimit]*host
	tuns  [portLimit]*os.File
	// sent counts the packets with data from one port to another.
	sent [portLimit][portLimit]atomic.Int64
	// damage is nil until a fault begins.
	damage  atomic.Pointer[damage]
	readers sync.WaitGroup
}

// damage is what happens to the packets between some nodes and their peers, in both directions.
type damage struct {
	nodes, peers []int
	delay        time.Duration
	// timePerByte limits the bandwidth of each link. Like a router, the switch drops a packet that would have to wait
	// for longer than maxQueue.
	timePerByte, maxQueue time.Duration
	// drops may be nil.
	drops func(size int) bool
	// hits counts the packets that were delayed or dropped.
	hits atomic.Int64
}

func (d *damage) covers(from, to int) bool {
	leads := func(node, peer int) bool { return slices.Contains(d.nodes, node) && slices.Contains(d.peers, peer) }
	return leads(from, to) || leads(to, from)
}

// link has the delayed packets from one port to another, in the order of their due times.
type link struct {
	delayed chan delayedPacket
	// freeAt is when the link has sent them all.
	freeAt time.Time
}

// send delays a packet, or drops it if the queue is full.
func (l *link) send(packet []byte, d *damage) {
	wait := max(time.Until(l.freeAt), 0)
	if wait > d.maxQueue {
		return
	}
	l.freeAt = time.Now().Add(wait + time.Duration(len(packet))*d.timePerByte)
	l.delayed <- delayedPacket{l.freeAt.Add(d.delay), slices.Clone(packet)}
}

type delayedPacket struct {
	due  time.Time
	data []byte
}

// open creates a host and a device for each port. Call close afterwards, even if open fails.
func (n *network) open(ctx context.Context) error {
	for port := 1; port < portLimit; port++ {
		if err := n.plugIn(ctx, port); err != nil {
			return err
		}
	}
	for port := 1; port < portLimit; port++ {
		n.readers.Go(func() { n.forward(port) })
	}
	return nil
}

func (n *network) plugIn(ctx context.Context, port int) (err error) {
	plug := func() (err error) {
		n.tuns[port], err = openTUN(ctx, address(port))
		return err
	}
	if port == ownPort {
		return plug()
	}
	if n.hosts[port], err = newHost(); err != nil {
		return err
	}
	return n.hosts[port].do(plug)
}

// forward passes on the packets from one port until its device is closed.
func (n *network) forward(from int) {
	// In an IPv4 header, the first four bits are the version, and byte 19 ends the destination.
	const headerSize, version, destination = 20, 4, 19
	// Acknowledgments, and the keep-alives of idle connections, have at most this size.
	const bareSize = 80
	var links [portLimit]link
	for to := range links {
		links[to].delayed = make(chan delayedPacket, 10_000)
		defer close(links[to].delayed)
		go n.deliverDelayed(to, links[to].delayed)
	}
	buffer := make([]byte, 1<<16)
	for {
		size, err := n.tuns[from].Read(buffer)
		if err != nil {
			return
		}
		to := int(buffer[destination])
		if size < headerSize || buffer[0]>>4 != version || to < 1 || to >= portLimit {
			continue
		}
		if size > bareSize {
			n.sent[from][to].Add(1)
		}
		switch d := n.damage.Load(); {
		case d == nil || !d.covers(from, to):
			n.deliver(to, buffer[:size])
		case d.drops != nil && d.drops(size):
			d.hits.Add(1)
		case d.delay > 0 || d.timePerByte > 0:
			d.hits.Add(1)
			links[to].send(buffer[:size], d)
		default:
			n.deliver(to, buffer[:size])
		}
	}
}

func (n *network) deliverDelayed(to int, delayed <-chan delayedPacket) {
	for p := range delayed {
		time.Sleep(time.Until(p.due))
		n.deliver(to, p.data)
	}
}

// deliver ignores errors, because a write only fails once the device is closed.
func (n *network) deliver(to int, packet []byte) { _, _ = n.tuns[to].Write(packet) }

// close removes the devices, and ends the switch's goroutines. A namespace disappears with its last process.
func (n *network) close() {
	for port := range portLimit {
		if n.tuns[port] != nil {
			_ = n.tuns[port].Close()
		}
		if n.hosts[port] != nil {
			close(n.hosts[port].calls)
		}
	}
	n.readers.Wait()
}
