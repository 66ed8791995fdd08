package rpc

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// pingAfter is how long a peer can be silent before it gets a ping, and pingTimeout is how long
	// the pong can take. Nodes ask each other for their status once a second, so a healthy peer
	// needs no ping.
	pingAfter   = 1250 * time.Millisecond
	pingTimeout = 2 * time.Second
	// pieceBytes is the maximum size of one write. Each piece of a long frame that the peer accepts
	// shows that the peer is alive.
	pieceBytes = 64 << 10
	// maxUnwritten limits the size of the frames waiting to be written. If more accumulates, the
	// peer has stopped reading.
	maxUnwritten = 16 << 20
	// keptBytes is the maximum size of a buffer that is reused for later frames.
	keptBytes = 1 << 20
)

var (
	errSilent = errors.New("the other node is silent")
	errFull   = errors.New("the other node takes nothing in")
)

// conn is a connection that carries frames in both directions. While some frames are being written,
// new frames are collected and then written together, in one system call.
type conn struct {
	socket net.Conn
	in     *bufio.Reader
	// memory limits the memory for the bodies of received frames.
	memory *semaphore.Weighted
	// begin never changes. heard is the time of the peer's latest sign of life, in nanoseconds
	// since begin.
	begin time.Time
	heard atomic.Int64

	// mu guards the fields down to ended.
	mu sync.Mutex
	// out contains the frames waiting to be written. send adds frames, and write takes all of them
	// together. more gets a signal when there is something to write.
	out  []byte
	more chan struct{}
	// last is set by finish. It is the reason to end the connection once out is written.
	last error
	// err is set once, when the connection ends, and contains the reason. ended is closed at the
	// same time.
	err   error
	ended chan struct{}

	// tasks are the goroutines of write and watch.
	tasks sync.WaitGroup
}

func newConn(socket net.Conn, m *semaphore.Weighted) *conn {
	c := &conn{socket: socket, memory: m, begin: time.Now(), more: make(chan struct{}, 1), ended: make(chan struct{})}
	c.in = bufio.NewReaderSize(c, pieceBytes)
	c.tasks.Go(c.write)
	c.tasks.Go(c.watch)
	return c
}

// Read reads from the socket and records that as a sign of life. Only in calls it.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.socket.Read(p)
	c.alive()
	return n, err
}

// alive records a sign of life of the peer.
func (c *conn) alive() { c.heard.Store(int64(time.Since(c.begin))) }

// send queues a frame for writing. If the connection has ended, it returns false, and no byte of
// the frame is written.
func (c *conn) send(f frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.out) > maxUnwritten {
		c.close(errFull)
	}
	if c.err != nil {
		return false
	}
	c.out = f.append(c.out)
	c.wake()
	return true
}

// wake makes write check for work.
func (c *conn) wake() {
	select {
	case c.more <- struct{}{}:
	default:
	}
}

// write writes the queued frames until the connection ends.
func (c *conn) write() {
	var written []byte
	for {
		select {
		case <-c.more:
		case <-c.ended:
			return
		}
		c.mu.Lock()
		frames, last := c.out, c.last
		c.out = written[:0]
		c.mu.Unlock()
		if err := c.writePieces(frames); err != nil || last != nil {
			c.end(errors.Join(last, err))
			return
		}
		written = frames
		if cap(written) > keptBytes {
			written = nil
		}
	}
}

func (c *conn) writePieces(b []byte) error {
	for len(b) > pieceBytes {
		if _, err := c.socket.Write(b[:pieceBytes]); err != nil {
			return err
		}
		b = b[pieceBytes:]
		c.alive()
	}
	_, err := c.socket.Write(b)
	return err
}

// watch sends pings to a silent peer, and ends the connection if the peer doesn't respond. It only
// wakes up when the peer may have been silent for long enough.
func (c *conn) watch() {
	timer := time.NewTimer(pingAfter)
	defer timer.Stop()
	var asked time.Duration
	for {
		select {
		case <-timer.C:
		case <-c.ended:
			return
		}
		now, heard := time.Since(c.begin), time.Duration(c.heard.Load())
		wait := heard + pingAfter - now
		switch {
		case wait > 0:
		case asked <= heard:
			asked, wait = now, pingAfter
			c.send(frame{Head: Head{Kind: KindPing}})
		case now-asked >= pingTimeout:
			c.end(fmt.Errorf("%w for %v", errSilent, (now - heard).Round(time.Millisecond)))
			return
		default:
			wait = asked + pingTimeout - now
		}
		timer.Reset(wait)
	}
}

// receive reads the next call or reply, and responds to pings.
func (c *conn) receive() (frame, error) {
	for {
		f, err := readFrame(c.in, c.memory)
		switch {
		case err != nil:
			return f, err
		case f.Kind == KindPing:
			c.send(frame{Head: Head{Kind: KindPong}})
		case f.Kind != KindPong:
			return f, nil
		}
	}
}

// finish ends the connection once all queued frames are written.
func (c *conn) finish(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = reason
	c.wake()
}

// end closes the connection. Only the first reason is kept.
func (c *conn) end(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.close(reason)
}

// close is like end. The caller must hold mu.
func (c *conn) close(reason error) {
	if c.err != nil {
		return
	}
	c.err = reason
	close(c.ended)
	_ = c.socket.Close()
}

// reason returns the reason why the connection has ended, or nil if it hasn't.
func (c *conn) reason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// clientConn is a client's connection to one node, with the calls that are waiting for a reply.
type clientConn struct {
	// ready is closed when dialing has ended. Either conn or err is set before that, and neither
	// changes afterwards.
	ready chan struct{}
	conn  *conn
	err   error

	// mu guards the fields below.
	mu sync.Mutex
	// waiting maps the number of each call in flight to the channel for its reply. It is nil once
	// the connection has ended.
	waiting map[uint64]chan<- Reply
	// last is the number of the latest call.
	last uint64
}

// call sends a call and waits for its reply.
func (c *clientConn) call(ctx context.Context, m Method, body []byte) (Reply, error) {
	reply := make(chan Reply, 1)
	number, ok := c.begin(reply)
	if !ok {
		return Reply{}, fmt.Errorf("%w: %w", ErrNotSent, c.conn.reason())
	}
	sent := c.conn.send(frame{Head{Kind: KindCall, Number: number, Code: uint8(m), Millis: millis(ctx)}, body})
	if !sent {
		return Reply{}, fmt.Errorf("%w: %w", ErrNotSent, c.conn.reason())
	}
	select {
	case r, ok := <-reply:
		if !ok {
			return Reply{}, fmt.Errorf("%w: %w", ErrNoReply, c.conn.reason())
		}
		return r, nil
	case <-ctx.Done():
		c.end(number)
		return Reply{}, fmt.Errorf("%w: %w", ErrNoReply, context.Cause(ctx))
	}
}

// millis returns the time until ctx's deadline, rounded up, or 0 if it has none.
func millis(ctx context.Context) uint32 {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	left := time.Until(deadline)/time.Millisecond + 1
	return uint32(min(max(left, 1), math.MaxUint32))
}

// begin assigns a number to a call. It returns false if the connection has ended.
func (c *clientConn) begin(reply chan<- Reply) (number uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting == nil {
		return 0, false
	}
	c.last++
	c.waiting[c.last] = reply
	return c.last, true
}

// end removes a call and returns the channel for its reply, or nil if the caller has stopped
// waiting.
func (c *clientConn) end(number uint64) chan<- Reply {
	c.mu.Lock()
	defer c.mu.Unlock()
	reply := c.waiting[number]
	delete(c.waiting, number)
	return reply
}

// run passes replies to their calls until the connection ends. It then closes the channels of the
// calls that are still waiting.
func (c *clientConn) run() {
	for {
		f, err := c.conn.receive()
		if err != nil {
			c.conn.end(err)
			break
		}
		if f.Kind != KindReply {
			c.conn.end(fmt.Errorf("%w: a call from the node that was dialled", errBadFrame))
			break
		}
		if reply := c.end(f.Number); reply != nil {
			reply <- Reply{Status: Status(f.Code), Body: f.body}
		}
	}
	c.conn.tasks.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, reply := range c.waiting {
		close(reply)
	}
	c.waiting = nil
}

// MaxBody bounds the body of a call and of a reply, in bytes.
const MaxBody = 8 << 20

// errBadFrame means that a connection received something other than valid frames.
var errBadFrame = errors.New("no frame of a call")

// Kind is the type of a frame.
type Kind uint8

// The kinds of frames.
const (
	KindCall  Kind = 1
	KindReply Kind = 2
	KindPing  Kind = 3
	KindPong  Kind = 4
)

// frame is one message of a connection. The node that has dialed sends calls, and the other node
// replies. Frames have no checksum, because forwarded batches have their own.
type frame struct {
	Head
	body []byte
}

// HeadSize is the size of the head of a frame, in bytes. The body follows it.
const HeadSize = 18

// Head is a frame without its body. The layout, in big-endian order:
//
//	 0  u32  BodySize
//	 4  u64  Number
//	12  u8   Kind
//	13  u8   Code
//	14  u32  Millis
type Head struct {
	// Number is the number of the call, or 0 for a ping or pong.
	Number uint64
	Kind   Kind
	// Code is the method of a call or the status of a reply.
	Code uint8
	// Millis is the time limit for a call in milliseconds; 0 means no limit.
	Millis uint32
	// BodySize is the size of the body in bytes.
	BodySize int
}

// Append appends the bytes of h to dst.
func (h Head) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.BodySize))
	dst = binary.BigEndian.AppendUint64(dst, h.Number)
	dst = append(dst, byte(h.Kind), h.Code)
	return binary.BigEndian.AppendUint32(dst, h.Millis)
}

// DecodeHead decodes the head of a frame. It returns an error if b isn't a valid head.
func DecodeHead(b [HeadSize]byte) (Head, error) {
	size := binary.BigEndian.Uint32(b[:])
	h := Head{
		Number: binary.BigEndian.Uint64(b[4:]),
		Kind:   Kind(b[12]),
		Code:   b[13],
		Millis: binary.BigEndian.Uint32(b[14:]),
	}
	switch {
	case h.Kind < KindCall || h.Kind > KindPong:
		return Head{}, fmt.Errorf("%w: kind %d", errBadFrame, h.Kind)
	case size > MaxBody:
		return Head{}, fmt.Errorf("%w: a body of %d bytes, %d are possible", errBadFrame, size, MaxBody)
	case size > 0 && h.Kind >= KindPing:
		return Head{}, fmt.Errorf("%w: a ping with a body", errBadFrame)
	}
	h.BodySize = int(size)
	return h, nil
}

func (f frame) append(dst []byte) []byte {
	f.BodySize = len(f.body)
	return append(f.Head.Append(dst), f.body...)
}

// readFrame reads the next frame. The frame's body gets its own memory, which counts against m.
// io.EOF means that the connection has ended between two frames.
func readFrame(r *bufio.Reader, m *semaphore.Weighted) (f frame, err error) {
	text, err := r.Peek(HeadSize)
	switch {
	case errors.Is(err, io.EOF) && len(text) > 0:
		return f, fmt.Errorf("%w: it ends within its head", errBadFrame)
	case err != nil:
		return f, err
	}
	if f.Head, err = DecodeHead([HeadSize]byte(text)); err != nil {
		return f, err
	}
	if _, err := r.Discard(HeadSize); err != nil {
		return f, err
	}
	f.body, err = readBody(r, f.BodySize, m)
	return f, err
}

const (
	// firstBytes is the memory that a body gets before any of it has arrived. The memory doubles as
	// the body arrives, so a peer can't reserve memory just by announcing a long body.
	firstBytes = 256 << 10
	// maxBodies limits the total size of the bodies of all calls that a server has in memory.
	maxBodies = 64 << 20
)

// errNoMemory means that a peer sent more than fits into the memory for calls.
var errNoMemory = errors.New("the calls of other nodes take all the memory that there is for them")

// readBody reads a body of size bytes. After an error, it has already released the body's memory.
func readBody(r io.Reader, size int, m *semaphore.Weighted) (body []byte, err error) {
	for read := 0; read < size; read = len(body) {
		longer := min(size, max(firstBytes, 2*read))
		if !m.TryAcquire(int64(longer - cap(body))) {
			m.Release(int64(cap(body)))
			return nil, errNoMemory
		}
		body = append(make([]byte, 0, longer), body...)[:longer]
		if _, err := io.ReadFull(r, body[read:]); err != nil {
			m.Release(int64(cap(body)))
			return nil, fmt.Errorf("%w: it ends within its body: %w", errBadFrame, err)
		}
	}
	return body, nil
}
