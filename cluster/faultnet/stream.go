package faultnet

import (
	"bytes"
	"net"
	"sync"
	"time"

	"github.com/oncelog/oncelog/node/transport"
)

const (
	// chunkBytes is the most bytes that one read returns. chunksUnderWay is how many delayed chunks
	// each direction of a connection can hold.
	chunkBytes     = 64 << 10
	chunksUnderWay = 64
)

// stream is one forwarded connection: the socket to the node that dialed, and the socket to the
// target.
type stream struct {
	link    *Link
	sockets [2]*net.TCPConn
	replies *replies
	// incomplete is set when bytes were dropped. Link.mu guards it.
	incomplete bool

	end  sync.Once
	over chan struct{}
}

func newStream(l *Link, kind transport.Kind, dialer, target *net.TCPConn) *stream {
	sockets := [2]*net.TCPConn{dialer, target}
	return &stream{link: l, sockets: sockets, replies: newReplies(kind), over: make(chan struct{})}
}

// carry forwards bytes in both directions until a node or a fault ends the connection. first has
// the bytes already read from the node that dialed.
func (s *stream) carry(first []byte) {
	var directions sync.WaitGroup
	directions.Go(func() { s.forward(ToTarget, first) })
	directions.Go(func() { s.forward(ToDialer, nil) })
	directions.Wait()
	s.finish(false)
}

// chunk has some bytes and the time when they are due at the other node.
type chunk struct {
	data []byte
	due  time.Time
}

// forward forwards the bytes of one direction.
func (s *stream) forward(to Direction, first []byte) {
	chunks := make(chan chunk, chunksUnderWay)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(chunks)
		s.read(to, first, chunks)
	})
	if s.write(to, chunks) {
		// This tells the other node that the sender has closed its side.
		_ = s.sockets[1-to].CloseWrite()
	} else {
		s.reset()
	}
	reading.Wait()
}

// read reads what one node sends, until the connection ends.
func (s *stream) read(to Direction, first []byte, chunks chan<- chunk) {
	buffer := make([]byte, chunkBytes)
	for {
		if len(first) > 0 {
			select {
			case chunks <- chunk{first, time.Now().Add(s.link.delay())}:
			case <-s.over:
				return
			}
		}
		n, err := s.sockets[to].Read(buffer)
		first = bytes.Clone(buffer[:n])
		if err != nil {
			return
		}
	}
}

// write writes each chunk to the other node when it's due. It reports whether the sender closed its
// side and write handled everything before that.
func (s *stream) write(to Direction, chunks <-chan chunk) bool {
	for c := range chunks {
		if !s.waitUntil(c.due) || !s.waitUntil(time.Now().Add(s.link.transferTime(len(c.data)))) {
			return false
		}
		switch s.link.next(s, to, c.data) {
		case reset:
			return false
		case drop:
			continue
		case pass:
		}
		if _, err := s.sockets[1-to].Write(c.data); err != nil {
			return false
		}
	}
	return true
}

// waitUntil waits until a time. It returns false if the connection ends first.
func (s *stream) waitUntil(due time.Time) bool {
	wait := time.Until(due)
	if wait <= 0 {
		return true
	}
	select {
	case <-time.After(wait):
		return true
	case <-s.over:
		return false
	}
}

// reset resets both connections. Bytes in transit are lost.
func (s *stream) reset() { s.finish(true) }

func (s *stream) finish(abruptly bool) {
	s.end.Do(func() {
		close(s.over)
		for _, c := range s.sockets {
			if abruptly {
				resetConn(c)
			} else {
				_ = c.Close()
			}
		}
	})
}

// resetConn closes a connection so that the other side sees a reset.
func resetConn(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}
