package consensus

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// bulkRequest is the minimum size, in bytes, of a request that measures a link's speed. The
	// duration of smaller requests depends mostly on the distance.
	bulkRequest = 256 << 10
	// maxTimePerByte is the maximum time per byte that a request gets. Raft allows the same time for a
	// snapshot.
	maxTimePerByte = transportTimeout / raft.DefaultTimeoutScale
)

// slowLinkLayer gives large requests enough time on slow links. Raft gives each request
// transportTimeout, regardless of its size, but a follower that is behind gets up to 16 MiB in one
// request. If that took longer, Raft would resend the same entries forever.
//
// The additional time depends on how long the last large request to the same node took. So a
// request on a fast link still fails soon after the link is cut.
type slowLinkLayer struct {
	raft.StreamLayer
	// timesPerByte maps each raft.ServerAddress to an *atomic.Int64: the nanoseconds per byte that a
	// request gets.
	timesPerByte sync.Map
}

// Dial implements [raft.StreamLayer].
func (l *slowLinkLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	// Raft closes a connection after a timeout, so the measurement must outlast the connection.
	timePerByte, _ := l.timesPerByte.LoadOrStore(address, new(atomic.Int64))
	return &slowLinkConn{Conn: conn, timePerByte: timePerByte.(*atomic.Int64)}, nil
}

// slowLinkConn is a connection that Raft has dialed. Raft uses it for one request at a time, and
// calls SetDeadline before each one, or it uses the connection for a pipeline and sets separate
// deadlines for requests and responses.
type slowLinkConn struct {
	net.Conn
	timePerByte *atomic.Int64
	// began is when the request began, deadline is the deadline that Raft set, and written is the
	// request's size so far. In a pipeline, deadline and written are zero.
	began, deadline time.Time
	written         int
}

// SetDeadline implements [net.Conn].
func (c *slowLinkConn) SetDeadline(deadline time.Time) error {
	c.began = time.Now()
	c.deadline = deadline
	c.written = 0
	return c.Conn.SetDeadline(deadline)
}

// SetReadDeadline implements [net.Conn]. Raft calls it for the responses of a pipeline.
func (c *slowLinkConn) SetReadDeadline(deadline time.Time) error {
	return c.Conn.SetReadDeadline(c.extend(deadline))
}

// SetWriteDeadline implements [net.Conn]. Raft calls it for the requests of a pipeline.
func (c *slowLinkConn) SetWriteDeadline(deadline time.Time) error {
	if !c.deadline.IsZero() { // the first call, which comes before any response
		c.deadline = time.Time{}
		c.written = 0
	}
	return c.Conn.SetWriteDeadline(c.extend(deadline))
}

// extend postpones a deadline in a pipeline by the time that the link needs for everything in it, but
// at most doubles the time. Small requests would notice a dead link too late.
func (c *slowLinkConn) extend(deadline time.Time) time.Time {
	return deadline.Add(min(transportTimeout, pipelinedBytes*time.Duration(c.timePerByte.Load())))
}

// Write implements [net.Conn]. It first extends Raft's deadline by the time that the link needs for
// the whole request so far, including p. Time for p alone isn't enough, because the kernel may
// still be sending several MiB from earlier calls.
func (c *slowLinkConn) Write(p []byte) (int, error) {
	if c.deadline.IsZero() { // in a pipeline, SetWriteDeadline has already added the time
		return c.Conn.Write(p)
	}
	more := time.Duration(c.written+len(p)) * time.Duration(c.timePerByte.Load())
	if err := c.Conn.SetDeadline(c.deadline.Add(more)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Write(p)
	c.written += n
	if err != nil {
		c.measure(err)
	}
	return n, err
}

// Read implements [net.Conn]. It reads the response.
func (c *slowLinkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.measure(err)
	return n, err
}

// measure adjusts the time per byte. After a timeout, the next request gets twice as long. After a
// success, the time can only decrease: a slow success may mean that the follower was busy, not the
// link.
func (c *slowLinkConn) measure(err error) {
	// Neither a small request nor a broken connection says anything about the link's throughput.
	broken := err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	if c.written < bulkRequest || broken {
		return
	}
	timePerByte := int64(min(maxTimePerByte, 2*time.Since(c.began)/time.Duration(c.written)))
	if err == nil {
		timePerByte = min(timePerByte, c.timePerByte.Load())
	}
	c.timePerByte.Store(timePerByte)
}
