package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// lineReader reads a stream in the background, so that all lines that arrive while one batch is
// published form the next batch.
type lineReader struct {
	server  *Server
	src     io.Reader
	rc      *http.ResponseController
	timeout time.Duration
	start   *earlyStart
	// sized is set if the request has a Content-Length.
	sized bool
	// complete is set once the whole body has arrived.
	complete atomic.Bool

	// blocks has at most one block. The reader adds lines to this block until it is taken. The
	// channel is closed at the end of the stream.
	blocks chan block
	// err is why the stream has ended: io.EOF after the whole body. It is set when blocks is
	// closed.
	err error
	// betweenLines is set with err, if the stream has ended without a partial line.
	betweenLines bool

	// reading ends when the last read deadline is set. mu guards the deadline.
	mu      sync.Mutex
	reading context.Context
	end     context.CancelFunc
}

// block has lines that arrived together or one after the other.
type block struct {
	// text has one or more whole lines in each element, with their line feeds. size is the memory
	// for all of them.
	text [][]byte
	size int
	// memory covers the text and the events decoded from it.
	memory reservation
}

const (
	// blockBytes is how much is read ahead of a stream, and therefore the most that is joined in
	// one batch.
	blockBytes = 256 << 10
	// readBytes is the size of one read. An idle stream doesn't hold more memory, so there can be
	// many of them.
	readBytes = 4 << 10
)

// readLines returns a reader whose goroutine ends with the stream, or with close at the latest.
func (s *Server) readLines(r *http.Request, src io.Reader, rc *http.ResponseController, timeout time.Duration) *lineReader {
	l := &lineReader{
		server: s, src: src, rc: rc, timeout: timeout, blocks: make(chan block, 1),
		start: newEarlyStart(r, s.cfg.StallTimeout), sized: r.ContentLength >= 0,
	}
	l.reading, l.end = context.WithCancel(context.Background())
	go l.run()
	return l
}

// run reads the stream. Between two lines, the client has the idle timeout. Within a line, it has
// the stall timeout for each progressBytes.
func (l *lineReader) run() {
	defer close(l.blocks)
	var begun []byte // what was read of the current line
	memory := reservation{budget: l.server.memory}
	defer memory.release()
	buf, credit := make([]byte, readBytes), 0
	for l.err == nil {
		switch {
		case len(begun) == 0:
			l.setDeadline(time.Now().Add(l.server.cfg.IdleTimeout), false)
			credit = 0
		case credit <= 0:
			l.setDeadline(time.Now().Add(l.server.cfg.StallTimeout), false)
			credit = progressBytes
		}
		n, err := l.start.read(l.src, buf, len(begun) == 0)
		credit -= n
		text := buf[:n]
		end := bytes.LastIndexByte(text, '\n') + 1
		if len(begun) > oncelog.MaxBodyBytes && end == 0 {
			text = nil // the line is rejected, so its rest isn't kept
		}
		if size := 2 * (len(begun) + len(text)); memory.grow(size) != nil {
			l.err = l.awaitMemory(&memory, size)
			if l.err != nil {
				return
			}
			credit = 0 // the client lost that time because of others
		}
		if end > 0 {
			l.send(append(begun, text[:end]...), &memory)
			begun = nil
			text = text[end:]
			credit = 0
		}
		begun = append(begun, text...)
		l.err = err
		// A read that stop has interrupted must not look like a stalled sender, whose file discard doesn't wait for.
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			l.err = cmp.Or(l.reading.Err(), err)
		}
	}
	l.betweenLines = len(begun) == 0
	if errors.Is(l.err, io.EOF) {
		l.complete.Store(true)
		l.setDeadline(time.Time{}, true) // the connection can be used for the next request
		if len(begun) > 0 {
			l.send(append(begun, '\n'), &memory)
		}
	}
}

// awaitMemory waits until the reservation covers n bytes. It first waits for the results of the
// earlier lines, which use memory too, and then at most for the timeout.
func (l *lineReader) awaitMemory(memory *reservation, n int) error {
	empty := block{memory: reservation{budget: memory.budget}}
	l.blocks <- empty
	l.blocks <- empty // there is room once the first one is taken, and then all earlier lines have their results
	ctx, cancel := context.WithTimeout(l.reading, l.timeout)
	defer cancel()
	err := memory.grow(n)
	for err != nil && sleep.For(ctx, queueFullDelay) {
		err = memory.grow(n)
	}
	return err
}

// send makes whole lines available, with the memory reserved for them. If the previous block wasn't
// taken yet, and there is memory, send adds the lines to it. Otherwise send waits.
func (l *lineReader) send(text []byte, memory *reservation) {
	const overhead = 32 // of an element of block.text
	b := block{[][]byte{text}, len(text) + overhead, *memory}
	memory.bytes = 0
	select {
	case before := <-l.blocks:
		joined, ok := joinBlocks(before, b)
		if ok {
			b = joined
		} else {
			l.blocks <- before // there is room, since nobody else sends
		}
	default:
	}
	l.blocks <- b
}

// joinBlocks returns one block that replaces both, and takes over their memory. It changes nothing and
// returns false if that block would be too large, or there isn't enough memory.
func joinBlocks(first, second block) (block, bool) {
	size := first.size + second.size
	if size > blockBytes {
		return block{}, false
	}
	if err := first.memory.grow(2 * size); err != nil {
		return block{}, false
	}
	second.memory.release()
	return block{append(first.text, second.text...), size, first.memory}, true
}

// setDeadline gives the client until t to send more. After a call with last, it does nothing.
func (l *lineReader) setDeadline(t time.Time, last bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reading.Err() != nil {
		return
	}
	if last {
		l.end() // first, so that a read that the deadline interrupts finds out why
	}
	_ = l.rc.SetReadDeadline(t) // the response writers of handler tests have none
}

// stop ends the stream. The lines received so far still get their results.
func (l *lineReader) stop() { l.setDeadline(time.Now(), true) }

// close drops the blocks that were not taken, and waits for the goroutine. The client may send for
// at most d.
func (l *lineReader) close(d time.Duration) {
	l.setDeadline(time.Now().Add(d), true)
	for b := range l.blocks {
		b.memory.release()
	}
}

// drainTimeout is how long a stream that ends with an error waits for the client to read the error.
const drainTimeout = time.Second

// discard drops the rest of a stream that ends with an error. If the server closed the connection with unread
// data, TCP would reset it, and the client might not get the error.
func (l *lineReader) discard() {
	l.close(drainTimeout)
	if !l.sized || l.complete.Load() || errors.Is(l.err, os.ErrDeadlineExceeded) {
		_, _ = io.Copy(io.Discard, l.src)
		return
	}
	// The sender of a file may read nothing until it has sent the rest, which takes long on a slow network.
	_, _ = io.CopyN(io.Discard, &progressReader{src: l.src, rc: l.rc, stall: drainTimeout}, 2*oncelog.MaxBodyBytes)
}
