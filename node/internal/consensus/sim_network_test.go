package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// simLatency is the latency of a simWorld whose nodes are in one room, and farLatency of one whose
// nodes are far apart.
const (
	simLatency = 200 * time.Microsecond
	farLatency = 15 * time.Millisecond
)

// dial connects to a node. Like the kernel, it either connects immediately or refuses.
func (n *simNode) dial(ctx context.Context, id uuid.UUID, kind transport.Kind) (net.Conn, error) {
	to := n.world.node(id)
	if err := deliver(ctx, n, to); err != nil {
		return nil, err
	}
	run := to.current()
	if run == nil || n.current() == nil || n.refuses(to, kind) {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	if kind != transport.KindRaft {
		return near, far.Close()
	}
	accepted := newSimConn(far, to, n)
	if !run.streams.Hand(ctx, accepted, n.id) {
		_ = accepted.Close()
		return nil, io.EOF
	}
	return newSimConn(near, n, to), nil
}

// deliver returns when a message between two nodes has arrived. If one of them is silent, deliver
// waits until the node's messages are released, or returns an error when ctx ends.
func deliver(ctx context.Context, ends ...*simNode) error {
	ends[0].world.sleepAbout(time.Duration(ends[0].world.latency.Load()))
	return awaitVoice(ctx, ends...)
}

// awaitVoice waits while one of the nodes is silent. If ctx ends first, it returns an error.
func awaitVoice(ctx context.Context, ends ...*simNode) error {
	for _, n := range ends {
		n.mu.Lock()
		silent := n.silent
		n.mu.Unlock()
		if silent == nil {
			continue
		}
		select {
		case <-silent:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// refuses reports whether a kind of connection between two nodes is refused.
func (n *simNode) refuses(to *simNode, kind transport.Kind) bool {
	for _, end := range []*simNode{n, to} {
		end.mu.Lock()
		refuses := end.portClosed || end.streamsCut && kind == transport.KindRaft
		end.mu.Unlock()
		if refuses {
			return true
		}
	}
	return false
}

// closePort makes the node look to the others as if its process had ended, or reverses that.
func (n *simNode) closePort(closed bool) {
	n.mu.Lock()
	n.portClosed = closed
	n.mu.Unlock()
	n.dropStreams()
}

// cutStreams closes and refuses the node's Raft streams, or allows them again.
func (n *simNode) cutStreams(cut bool) {
	n.mu.Lock()
	n.streamsCut = cut
	n.mu.Unlock()
	n.dropStreams()
}

// dropStreams closes the Raft streams between a node and the others.
func (n *simNode) dropStreams() {
	for _, other := range n.world.nodes {
		for to, from := range map[*simNode]*simNode{n: other, other: n} {
			if r := to.current(); r != nil && to != from {
				r.streams.HangUp(raft.ServerID(from.id.String()))
			}
		}
	}
}

// silence holds back all messages from and to the node, or releases them.
func (n *simNode) silence(silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if silent {
		n.silent = make(chan struct{})
	} else {
		close(n.silent)
		n.silent = nil
	}
}

// simConn is one end of a connection between two nodes. Like the kernel, it accepts data
// immediately and delivers it in order. Close cancels the context open, which ends the delivery.
type simConn struct {
	net.Conn
	ends []*simNode
	// sent contains the data on its way, and the time at which it arrives.
	sent chan simData
	open context.Context
	end  context.CancelFunc
}

type simData struct {
	bytes   []byte
	arrives time.Time
}

func newSimConn(c net.Conn, ends ...*simNode) *simConn {
	open, end := context.WithCancel(context.Background())
	s := &simConn{Conn: c, ends: ends, sent: make(chan simData, 1024), open: open, end: end}
	go s.deliver()
	return s
}

func (c *simConn) Write(b []byte) (int, error) {
	if c.ends[0].losesEntries.Load() && bytes.Contains(b, []byte("AppendedAt")) { // a field of each entry
		return len(b), nil
	}
	latency := time.Duration(c.ends[0].world.latency.Load())
	select {
	case c.sent <- simData{slices.Clone(b), time.Now().Add(latency + c.ends[0].world.random.Duration(latency))}:
		return len(b), nil
	case <-c.open.Done():
		return 0, net.ErrClosed
	}
}

func (c *simConn) deliver() {
	for {
		select {
		case data := <-c.sent:
			time.Sleep(time.Until(data.arrives))
			if awaitVoice(c.open, c.ends...) != nil {
				return
			}
			if _, err := c.Conn.Write(data.bytes); err != nil {
				return
			}
		case <-c.open.Done():
			return
		}
	}
}

func (c *simConn) Close() error {
	c.end()
	return c.Conn.Close()
}

// simStreams connects Raft to the other nodes.
type simStreams struct {
	*transport.Streams
	node *simNode
}

// Dial implements raft.StreamLayer.
func (s simStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	to := uuid.MustParse(string(address[:36]))
	conn, err := s.node.dial(ctx, to, transport.KindRaft)
	if err != nil {
		return nil, err
	}
	tracked, ok := s.Track(conn, uuid.Nil)
	if !ok || s.node.refuses(s.node.world.node(to), transport.KindRaft) {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	return tracked, nil
}

// simAddresses provides the addresses of the nodes.
type simAddresses struct{ world *simWorld }

// ServerAddr implements raft.ServerAddressProvider.
func (a simAddresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return a.world.node(uuid.MustParse(string(id))).address(), nil
}

// simCalls carries the calls that a node makes.
type simCalls struct{ node *simNode }

// Call implements rpc.Transport.
func (c simCalls) Call(ctx context.Context, to uuid.UUID, m rpc.Method, body []byte) (rpc.Reply, error) {
	other := c.node.world.node(to)
	if err := deliver(ctx, c.node, other); err != nil {
		return rpc.Reply{}, fmt.Errorf("%w: %w", rpc.ErrNoReply, err)
	}
	run := other.current()
	if run == nil {
		return rpc.Reply{}, fmt.Errorf("%w: %w", rpc.ErrNotSent, syscall.ECONNREFUSED)
	}
	reply := run.calls[m](ctx, body)
	if err := deliver(ctx, c.node, other); err != nil {
		return rpc.Reply{}, fmt.Errorf("%w: %w", rpc.ErrNoReply, err)
	}
	return reply, nil
}

// Close implements rpc.Transport.
func (simCalls) Close() error { return nil }
