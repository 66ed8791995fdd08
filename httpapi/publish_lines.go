package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// batchLines is the maximum number of lines that are published as one batch.
const batchLines = 1000

// lineStream handles a request whose body has one event per line. It passes a result for each line
// to its response, in order.
//
// Invariant: the result of a line is "stored" or "duplicate" only after the log has acknowledged
// its event. The client must resend lines without a result. If a stream ends early, its response
// has an error, or the connection is closed.
type lineStream struct {
	server   *Server
	request  *http.Request
	peer     *conns.Peer
	lines    *lineReader
	response lineResponse
	// text has the received lines that haven't been decoded, as in a block.
	text    [][]byte
	decoder *wire.Decoder
	sc      *scratch
	timeout time.Duration
	// most is how many lines are published as one batch.
	most int

	// read is the number of lines read. answered is the number of lines that have a result or are
	// empty.
	read, answered int
	// size is the length of the decoded lines, without the white space around them. published is the part of it
	// before the current batch.
	size, published int
	// accepted is set once a line has a receipt.
	accepted bool
	// brokeOff is set if the body has stopped arriving before its end.
	brokeOff bool
}

// lineResponse is the response to a [lineStream].
type lineResponse interface {
	// add takes the results of a batch. Each result without errors has a receipt.
	add(results []lineResult, receipts []oncelog.Receipt) error
	// beginEarly is called if the sender may be waiting for results.
	beginEarly()
	// finish ends the response. err is nil after the whole body. It returns the handler's error.
	finish(err error) error
}

// lineResult has the validation errors of one line. It has none if the line is an event that can be
// published.
type lineResult struct {
	line   int
	errors []oncelog.FieldError
	cause  rejection.Cause
}

// publishLines handles POST /publish/batch with a body of lines.
func (s *Server) publishLines(w http.ResponseWriter, r *http.Request) error {
	wantsSummary := prefers(r.Header, preferSummary)
	media := mediaLines
	if wantsSummary {
		media = mediaJSON
	}
	if _, err := accept(r.Header, media); err != nil {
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
	lines := s.readLines(r, src, rc, timeout)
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

	st := &lineStream{server: s, request: r, peer: conns.PeerOf(r), lines: lines, timeout: timeout, most: most}
	if wantsSummary {
		st.response = &lineSummary{stream: st, w: w}
	} else {
		results := s.newLineResults(st, w)
		defer results.close()
		st.response = results
	}
	return st.response.finish(st.run())
}

// run handles lines until the stream ends. It returns nil after the whole body.
func (st *lineStream) run() error {
	// A batch that is being published is completed even if the client has disconnected. Only a
	// Shutdown that runs out of time cancels it.
	ctx, cancel := context.WithCancel(context.WithoutCancel(st.request.Context()))
	defer cancel()
	defer context.AfterFunc(st.server.aborted, cancel)()
	for {
		st.peer.AwaitClient()
		b, ok := st.receive()
		if !ok {
			err := st.endError()
			st.brokeOff = errors.Is(err, errStalled) || errors.Is(st.lines.err, io.ErrUnexpectedEOF)
			return err
		}
		st.peer.AwaitLog()
		if err := st.answerBlock(ctx, &b); err != nil {
			return err
		}
	}
}

// receive waits for lines, and tells the response if the sender pauses. It returns false at the end of the stream.
func (st *lineStream) receive() (b block, ok bool) {
	if st.answered > 0 && !st.lines.complete.Load() {
		select {
		case b, ok = <-st.lines.blocks:
			return b, ok
		case <-st.lines.start.due:
			st.response.beginEarly()
		}
	}
	b, ok = <-st.lines.blocks
	return b, ok
}

// wantsResults reports whether the results so far should be sent now.
func (st *lineStream) wantsResults() bool {
	start := st.lines.start
	// A whole body can't be cut off. But until a line has a receipt, its status may still become 422.
	if st.lines.complete.Load() && !start.endless {
		// Only the status is sure to tell such a sender that a later line has failed.
		needsStatus := st.lines.sized && start.hidesAbort
		return st.accepted && !needsStatus
	}
	return start.isDue()
}

// answerBlock handles the lines of a block. It then returns its buffers to the
// server, because the stream may be idle for a long time.
func (st *lineStream) answerBlock(ctx context.Context, b *block) error {
	in := st.server.getRequestBuffer()
	sc := st.server.getScratch()
	st.text = b.text
	st.decoder = &in.decoder
	st.sc = sc
	defer func() {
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
		size := len(bytes.TrimSpace(line))
		if !tooLong && size == 0 {
			continue
		}
		result := lineResult{line: st.read}
		event, err := oncelog.Event{}, errLineTooLong
		if !tooLong {
			st.size += size
			event, err = st.decoder.Event(line)
			err = rejection.InTopic(explainJoined(err, line), st.decoder.FaultyTopic())
		}
		if err != nil {
			result.errors = wire.FieldErrors(err)
			result.cause, _ = rejection.CauseOf(err)
		} else {
			st.sc.events = append(st.sc.events, event)
		}
		st.sc.results = append(st.sc.results, result)
	}
	st.lines.start.decoded(st.size)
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

// answerBatch publishes the decoded events, and adds the results for their lines to the response.
func (st *lineStream) answerBatch(ctx context.Context) error {
	receipts, err := st.publish(ctx)
	if err != nil {
		return err
	}
	st.accepted = st.accepted || len(receipts) > 0
	st.published = st.size
	for _, result := range st.sc.results {
		if result.errors != nil {
			st.server.recordRejected(st.request, "line "+strconv.Itoa(result.line), result.errors[0])
			st.server.noteRejection(st.request, result.cause)
		}
		st.answered = result.line
	}
	return st.response.add(st.sc.results, receipts)
}

// publish publishes the events of a batch. While the log has no room, it retries until the timeout.
// The client then gets no error, but only sees that the server receives no more data. Lines that
// the log rejects are marked as invalid, and the others are published.
func (st *lineStream) publish(ctx context.Context) ([]oncelog.Receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, st.timeout)
	defer cancel()
	if prefers(st.request.Header, wire.Lenient) {
		ctx = asLenient(ctx)
	}
	// Even a file may begin with a few lines, which no overload turns away.
	if st.published > smallBodyBytes {
		ctx = st.server.log.Continued(ctx)
	}
	for len(st.sc.events) > 0 {
		receipts, err := st.server.publishCopy(ctx, st.sc.events)
		invalid, ok := errors.AsType[*oncelog.ValidationError](err)
		if ok {
			cause, _ := rejection.CauseOf(err)
			removed := st.removeInvalid(wire.ErrorsByEvent(invalid.Fields), cause.Reason)
			if removed {
				continue
			}
		}
		if !errors.Is(err, oncelog.ErrQueueFull) {
			return receipts, err
		}
		if !sleep.For(ctx, queueFullDelay) {
			return receipts, err
		}
		if _, isRate := errors.AsType[*rateError](err); isRate {
			st.lines.start.throttled(queueFullDelay)
		}
	}
	return nil, nil
}

// removeInvalid removes the events that have errors, given by their index, from the batch, and
// records the errors for their lines. It reports whether there were any.
func (st *lineStream) removeInvalid(faults map[int][]oncelog.FieldError, reason string) bool {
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
		} else {
			result.cause = rejection.Cause{Topic: events[index].Topic, Reason: reason}
		}
		index++
	}
	st.sc.events = kept
	return len(kept) < len(events)
}

// queueFullDelay is how long a stream waits before it retries when the log has no room. It is
// shorter than the Retry-After for clients, because this retry costs no request.
const queueFullDelay = 100 * time.Millisecond

// abandonBody prepares an error status for a client that may still be sending.
func (st *lineStream) abandonBody(w http.ResponseWriter) {
	w.Header()["Connection"] = []string{"close"}
	// A short stream is more likely waiting for this response than sending.
	if st.request.ContentLength > 0 || st.size > readBytes {
		st.lines.discard()
	}
}

// endError returns the API's error for the end of a stream, or nil after the whole body.
func (st *lineStream) endError() error {
	ctx, err := st.request.Context(), st.lines.err
	g := grantOf(ctx)
	// net/http cancels the context if the connection has failed, but not if the body is malformed.
	isIdleOrClosed := errors.Is(err, os.ErrDeadlineExceeded) || ctx.Err() != nil
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case g != nil && g.Denied():
		return expiryError(st.server.log, g)
	case st.server.stopping.Err() != nil:
		return errStopping
	case isIdleOrClosed && st.lines.betweenLines && !st.lines.sized: // every event has its result
		return rejection.Exempt(bodyError(err))
	}
	return bodyError(err)
}

var errLineTooLong = fmt.Errorf("a line of more than %d bytes: %w; %s",
	oncelog.MaxBodyBytes, oncelog.ErrTooLarge, keepLineFeeds)

// keepLineFeeds is the advice for lines that were joined by mistake.
const keepLineFeeds = "curl keeps line feeds with --data-binary and removes them with -d"
