package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// batchLines is the maximum number of lines that are published as one batch.
const batchLines = 1000

// drainTimeout is how long a stream that ends with an error waits for the client to read the error.
const drainTimeout = time.Second

// lineStream handles a request whose body has one event per line. It sends a result for each line,
// in order.
//
// Invariant: the result of a line is "stored" or "duplicate" only after the log has acknowledged
// its event. The client must resend lines without a result. If a stream ends early, its last line
// is an error, or the connection is closed.
type lineStream struct {
	server  *Server
	request *http.Request
	lines   *lineReader
	// text has the received lines that haven't been decoded, as in a block.
	text    [][]byte
	out     *chunkWriter
	decoder *wire.Decoder
	sc      *scratch
	timeout time.Duration
	// most is how many lines are published as one batch.
	most int

	// read is the number of lines read. answered is the number of lines that have a result or are
	// empty.
	read, answered int
	// held has results that haven't been sent, because no event is stored yet, and so the status is
	// undecided. They are sent at heldUntil at the latest.
	held      []byte
	heldUntil time.Time
}

// holdTime is how long a stream without a stored event can run before the client gets the first
// results. The client may be waiting for them.
const holdTime = time.Second

// lineResult has the validation errors of one line. It has none if the line is an event that can be
// published.
type lineResult struct {
	line   int
	errors []oncelog.FieldError
}

// publishLines handles POST /publish/batch with a body of lines.
func (s *Server) publishLines(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaLines); err != nil {
		return err
	}
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return err
	}
	rc := http.NewResponseController(w)
	if err := rc.EnableFullDuplex(); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return fmt.Errorf("full duplex: %w", err)
	}
	src, release, err := s.decoded(r.Header, r.Body)
	if err != nil {
		return err
	}
	defer release()
	lines := s.readLines(src, rc, timeout)
	defer lines.close(0)
	defer context.AfterFunc(s.stopping, lines.stop)()
	most := batchLines
	if g := grantOf(r.Context()); g != nil {
		defer g.AfterEnd(func() {
			if g.Denied() {
				lines.stop()
			}
		})()
		if g.Rate > 0 {
			most = min(most, g.Rate) // else one batch could make the next wait for minutes
		}
	}

	st := &lineStream{
		server: s, request: r, lines: lines, timeout: timeout, most: most, out: s.newStreamWriter(w, r, linesType),
	}
	return st.finish(st.run())
}

// run handles lines until the stream ends. It returns nil after the whole body.
func (st *lineStream) run() error {
	// A batch that is being published is completed even if the client has disconnected.
	ctx := context.WithoutCancel(st.request.Context())
	for {
		st.out.peer.awaitClient()
		b, ok := st.receive()
		if !ok {
			return st.server.streamError(st.request, st.lines.err)
		}
		st.out.peer.awaitLog()
		if err := st.answerBlock(ctx, &b); err != nil {
			return err
		}
	}
}

// receive waits for lines. It returns false at the end of the stream. If results are held back, it
// sends them when their time has come.
func (st *lineStream) receive() (b block, ok bool) {
	if len(st.held) > 0 {
		select {
		case b, ok = <-st.lines.blocks:
			return b, ok
		case <-time.After(time.Until(st.heldUntil)):
		}
		st.out.status = http.StatusOK
		st.out.buf = st.held
		st.held = nil
		st.out.flush()
	}
	b, ok = <-st.lines.blocks
	return b, ok
}

// answerBlock sends the results for the lines of a block. It then returns its buffers to the
// server, because the stream may be idle for a long time.
func (st *lineStream) answerBlock(ctx context.Context, b *block) error {
	in := st.server.getRequestBuffer()
	sc := st.server.getScratch()
	st.text = b.text
	st.decoder = &in.decoder
	st.sc = sc
	st.out.buf = append(sc.out[:0], st.held...)
	defer func() {
		st.held = append([]byte(nil), st.out.buf...)
		sc.out = st.out.buf
		st.out.buf = nil
		st.text = nil
		st.server.putScratch(sc)
		st.server.putRequestBuffer(in)
		b.memory.release()
	}()
	for st.decode() {
		if err := st.answerBatch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// decode decodes the next lines, up to a full batch. It reports whether there were any.
func (st *lineStream) decode() bool {
	clear(st.sc.events)
	clear(st.sc.results)
	st.sc.results = st.sc.results[:0]
	st.sc.events = st.sc.events[:0]
	for len(st.sc.results) < st.most && len(st.text) > 0 {
		line, rest, _ := bytes.Cut(st.text[0], lineFeed)
		st.text[0] = rest
		if len(rest) == 0 {
			st.text = st.text[1:]
		}
		st.read++
		if st.read == 1 {
			line = bytes.TrimPrefix(line, byteOrderMark)
		}
		tooLong := len(line) > oncelog.MaxBodyBytes
		if !tooLong && len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		result := lineResult{line: st.read}
		event, err := oncelog.Event{}, errLineTooLong
		if !tooLong {
			event, err = st.decoder.Event(line)
			err = explainJoined(err, line)
		}
		if err != nil {
			result.errors = wire.FieldErrors(err)
		} else {
			st.sc.events = append(st.sc.events, event)
		}
		st.sc.results = append(st.sc.results, result)
	}
	return len(st.sc.results) > 0
}

var lineFeed = []byte("\n")

// byteOrderMark starts a file from some Windows programs. It isn't part of the first line.
var byteOrderMark = []byte("\xef\xbb\xbf")

// explainJoined handles a line with several events. It adds to the error where the line feeds may
// have been lost.
func explainJoined(err error, line []byte) error {
	syntax, ok := errors.AsType[*wire.SyntaxError](err)
	endsObject := func(text []byte) bool { return bytes.HasSuffix(bytes.TrimSpace(text), []byte("}")) }
	if ok && syntax.Offset < len(line) && line[syntax.Offset] == '{' && endsObject(line[:syntax.Offset]) {
		return fmt.Errorf("%w: another event follows on the same line; %s", err, keepLineFeeds)
	}
	return err
}

// answerBatch publishes the decoded events and sends the results for their lines. The first results
// decide the status: 200 if an event is stored, and otherwise 422. So they are held back until an
// event is stored or the stream ends, but not longer than holdTime.
func (st *lineStream) answerBatch(ctx context.Context) error {
	receipts, err := st.publish(ctx)
	if err != nil {
		return err
	}
	switch {
	case len(receipts) > 0:
		st.out.status = http.StatusOK
	case st.out.status == 0:
		st.out.status = http.StatusUnprocessableEntity
		st.heldUntil = time.Now().Add(holdTime)
	}
	for _, result := range st.sc.results {
		if result.errors != nil {
			st.server.recordRejected(st.request, "line "+strconv.Itoa(result.line), result.errors[0])
			st.out.buf = wire.AppendInvalidLine(st.out.buf, result.line, result.errors)
		} else {
			st.out.buf = wire.AppendReceipt(st.out.buf, &receipts[0])
			receipts = receipts[1:]
		}
		st.out.buf = append(st.out.buf, '\n')
		st.answered = result.line
		st.out.sendIfFull()
	}
	if st.out.status != http.StatusUnprocessableEntity || st.out.started {
		st.out.flush()
	}
	return nil
}

// publish publishes the events of a batch. While the log has no room, it retries until the timeout.
// The client then gets no error, but only sees that the server receives no more data. Lines that
// the log rejects are marked as invalid, and the others are published.
func (st *lineStream) publish(ctx context.Context) ([]oncelog.Receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, st.timeout)
	defer cancel()
	for len(st.sc.events) > 0 {
		receipts, err := st.server.publishEvents(ctx, st.sc.events)
		invalid, ok := errors.AsType[*oncelog.ValidationError](err)
		if ok {
			removed := st.removeInvalid(wire.ErrorsByEvent(invalid.Fields))
			if removed {
				continue
			}
		}
		if !errors.Is(err, oncelog.ErrQueueFull) {
			return receipts, err
		}
		if !sleep(ctx, queueFullDelay) {
			return receipts, err
		}
	}
	return nil, nil
}

// removeInvalid removes the events that have errors, given by their index, from the batch, and
// records the errors for their lines. It reports whether there were any.
func (st *lineStream) removeInvalid(faults map[int][]oncelog.FieldError) bool {
	events := st.sc.events
	kept, index := events[:0], 0
	for i := range st.sc.results {
		result := &st.sc.results[i]
		if result.errors != nil {
			continue
		}
		result.errors = faults[index]
		if result.errors == nil {
			kept = append(kept, events[index])
		}
		index++
	}
	st.sc.events = kept
	return len(kept) < len(events)
}

// queueFullDelay is how long a stream waits before it retries when the log has no room. It is
// shorter than the Retry-After for clients, because this retry costs no request.
const queueFullDelay = 100 * time.Millisecond

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// finish ends the response. If err isn't nil, it is sent as a problem document, or as the last line
// if something was already sent.
func (st *lineStream) finish(err error) error {
	if err == nil {
		st.out.buf = st.held
		st.out.send()
		return nil
	}
	if !st.out.started {
		// The client may still be sending the rest of the stream.
		st.out.w.Header()["Connection"] = []string{"close"}
		return err
	}
	p := st.server.report(st.request, err)
	st.out.buf = wire.AppendErrorLine(st.out.buf, st.answered+1, &p)
	st.out.buf = append(st.out.buf, '\n')
	st.out.flush()
	// If the server closed the connection with unread data, TCP would reset it, and the client
	// might not get this result.
	st.lines.close(drainTimeout)
	_, _ = io.Copy(io.Discard, st.lines.src)
	return nil
}

// streamError returns the API's error for the end of a stream, or nil after the whole body.
func (s *Server) streamError(r *http.Request, err error) error {
	g := grantOf(r.Context())
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case g != nil && g.Denied():
		return endedError(g)
	case s.stopping.Err() != nil:
		return errStopping
	}
	return bodyError(err)
}

var errLineTooLong = fmt.Errorf("a line of more than %d bytes: %w; %s",
	oncelog.MaxBodyBytes, oncelog.ErrTooLarge, keepLineFeeds)

// keepLineFeeds is the advice for lines that were joined by mistake.
const keepLineFeeds = "curl keeps line feeds with --data-binary and removes them with -d"

// lineReader reads a stream in the background, so that all lines that arrive while one batch is
// published form the next batch.
type lineReader struct {
	server  *Server
	src     io.Reader
	rc      *http.ResponseController
	timeout time.Duration

	// blocks has at most one block. The reader adds lines to this block until it is taken. The
	// channel is closed at the end of the stream.
	blocks chan block
	// err is why the stream has ended: io.EOF after the whole body. It is set when blocks is
	// closed.
	err error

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
func (s *Server) readLines(src io.Reader, rc *http.ResponseController, timeout time.Duration) *lineReader {
	l := &lineReader{server: s, src: src, rc: rc, timeout: timeout, blocks: make(chan block, 1)}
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
		n, err := l.src.Read(buf)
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
		if l.err == nil {
			l.err = l.reading.Err()
		}
	}
	if errors.Is(l.err, io.EOF) {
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
	for err != nil && sleep(ctx, queueFullDelay) {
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
	_ = l.rc.SetReadDeadline(t) // the response writers of handler tests have none
	if last {
		l.end()
	}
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
