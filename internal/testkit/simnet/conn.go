package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// windowBytes is how much a connection carries before its reader must take some.
	windowBytes = 1 << 20
	// segmentBytes is the most that arrives at one time, so a fault can cut a large message.
	segmentBytes = 16 << 10
)

// conn is one end of a TCP connection.
type conn struct {
	host *Host
	addr netip.AddrPort
	peer *conn
	out  *link

	// incoming has what the peer has sent, in order, and unread is its size in bytes.
	incoming []segment
	unread   int
	// busyUntil is when a throttled link will have sent all that this end has written.
	busyUntil time.Time

	isClosed, isReset           bool
	readDeadline, writeDeadline time.Time
	// changed wakes Read and Write.
	changed sync.Cond
}

// segment has bytes, or the error that ends them.
type segment struct {
	data []byte
	err  error
	due  time.Time
}

func (h *Host) newConn(addr netip.AddrPort, peer *Host) *conn {
	c := &conn{host: h, addr: addr, out: h.net.link(h.name, peer.name)}
	c.changed.L = &h.net.mu
	h.net.conns[c] = true
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for {
		if err := c.check(c.readDeadline); err != nil {
			return 0, opError("read", err)
		}
		if len(c.incoming) > 0 && c.hasArrived(c.incoming[0]) {
			return c.take(b)
		}
		c.wait(c.readDeadline)
	}
}

// take reads from the first segment. An error stays there for later reads.
func (c *conn) take(b []byte) (int, error) {
	first := &c.incoming[0]
	if first.err != nil {
		return 0, first.err
	}
	if c.unread >= windowBytes {
		c.peer.changed.Broadcast()
	}
	size := copy(b, first.data)
	first.data = first.data[size:]
	c.unread -= size
	if len(first.data) == 0 {
		c.incoming = slices.Delete(c.incoming, 0, 1)
	}
	return size, nil
}

func (c *conn) Write(b []byte) (written int, err error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for data := range slices.Chunk(b, segmentBytes) {
		if err := c.awaitWindow(); err != nil {
			return written, opError("write", err)
		}
		c.send(segment{data: bytes.Clone(data)})
		written += len(data)
	}
	return written, nil
}

func (c *conn) awaitWindow() error {
	for {
		if err := c.check(c.writeDeadline); err != nil {
			return err
		}
		if c.knowsPeerIsGone() {
			return syscall.EPIPE
		}
		if c.peer.unread < windowBytes {
			return nil
		}
		c.wait(c.writeDeadline)
	}
}

func (c *conn) knowsPeerIsGone() bool {
	if len(c.incoming) == 0 {
		return false
	}
	last := c.incoming[len(c.incoming)-1]
	return last.err != nil && c.hasArrived(last)
}

func (c *conn) send(s segment) {
	if hasPassed(c.busyUntil) {
		c.busyUntil = time.Now()
	}
	if rate := c.out.bytesPerSecond; rate > 0 {
		c.busyUntil = c.busyUntil.Add(time.Duration(len(s.data)) * time.Second / time.Duration(rate))
	}
	s.due = c.busyUntil.Add(c.host.net.travelTime(c.out))
	if c.out.holdUp != nil {
		s.due = s.due.Add(c.out.holdUp(len(s.data)))
	}
	c.peer.incoming = append(c.peer.incoming, s)
	c.peer.unread += len(s.data)
	c.peer.wakeAt(s.due)
}

func (c *conn) hasArrived(s segment) bool { return !c.peer.out.isBlocked && hasPassed(s.due) }

// expedite lets everything arrive that is on its way to this end.
func (c *conn) expedite() {
	c.peer.busyUntil = time.Time{}
	for i := range c.incoming {
		c.incoming[i].due = time.Time{}
	}
	c.changed.Broadcast()
}

// check returns the error that ends a read or a write.
func (c *conn) check(deadline time.Time) error {
	switch {
	case c.isClosed:
		return net.ErrClosed
	case !deadline.IsZero() && hasPassed(deadline):
		return os.ErrDeadlineExceeded
	case c.isReset:
		return syscall.ECONNRESET
	}
	return nil
}

func hasPassed(t time.Time) bool { return !t.After(time.Now()) }

// wait waits for a change, or until a deadline that isn't zero.
func (c *conn) wait(deadline time.Time) {
	if !deadline.IsZero() {
		alarm := c.wakeAt(deadline)
		defer alarm.Stop()
	}
	c.changed.Wait()
}

func (c *conn) wakeAt(t time.Time) *time.Timer {
	return c.host.net.after(time.Until(t), c.changed.Broadcast)
}

// reset breaks this end, without telling the peer.
func (c *conn) reset() {
	c.isReset = true
	c.changed.Broadcast()
}

// abort breaks this end. The peer learns that after the bytes that are on their way.
func (c *conn) abort() {
	c.send(segment{err: opError("read", syscall.ECONNRESET)})
	c.reset()
}

func (c *conn) Close() error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if c.isClosed {
		return opError("close", net.ErrClosed)
	}
	c.isClosed = true
	delete(c.host.net.conns, c)
	c.send(segment{err: io.EOF})
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(&c.readDeadline, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(&c.writeDeadline, t) }

func (c *conn) setDeadline(deadline *time.Time, t time.Time) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if c.isClosed {
		return opError("set", net.ErrClosed)
	}
	*deadline = t
	c.changed.Broadcast()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.addr) }
