package httpapi

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// countedBytes is the length up to which net/http itself sets the Content-Length of a response.
const countedBytes = 2048

// write sends a response whose body is in memory.
func (s *Server) write(w http.ResponseWriter, status int, contentType []string, body []byte) {
	h := w.Header()
	h["Content-Type"] = contentType
	if len(body) > countedBytes {
		h["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	extendWrite(http.NewResponseController(w), s.readPatience())
	if own, ok := w.(*statusWriter); ok && len(body) > progressBytes {
		own.peer.AwaitClient()
	}
	w.WriteHeader(status)
	// An error means that the client has disconnected.
	_, _ = w.Write(body)
}

// readPatience returns how long a write may wait for a client to read. A client has one
// StallTimeout for each progressBytes, but the kernel reports no progress before the client has
// read a third of the 4 MiB that the kernel buffers. Some clients that limit their speed also read
// several megabytes quickly, and then nothing for minutes.
func (s *Server) readPatience() time.Duration { return 24 * s.cfg.StallTimeout }

// chunkWriter sends a response of any length in chunks. It sends nothing before the first chunk is
// full, so that an earlier error can still be sent as a problem document.
type chunkWriter struct {
	w           http.ResponseWriter
	peer        *conns.Peer
	rc          *http.ResponseController
	patience    time.Duration
	contentType []string
	buf         []byte
	// status is the status of the response. 0 means 200.
	status int
	// closes is set if only closing the connection ends the response, as in HTTP/1.0.
	closes bool
	// started is set once the status and the headers were sent.
	started bool
	// background is set if the handler keeps working during writes. Only the handler then knows who waits for whom.
	background bool
}

// chunkBytes is the minimum size of a chunk that sendIfFull sends.
const chunkBytes = 32 << 10

func (s *Server) newChunkWriter(w http.ResponseWriter, r *http.Request, contentType []string, buf []byte) *chunkWriter {
	return &chunkWriter{
		w: w, peer: conns.PeerOf(r), rc: http.NewResponseController(w), patience: s.readPatience(), contentType: contentType,
		closes: !r.ProtoAtLeast(1, 1), buf: buf[:0],
	}
}

// newStreamWriter returns a writer for a response without a known end. It tells proxies to forward
// each part immediately.
func (s *Server) newStreamWriter(w http.ResponseWriter, r *http.Request, contentType []string) *chunkWriter {
	w.Header()["X-Accel-Buffering"] = noBuffering
	return s.newChunkWriter(w, r, contentType, nil)
}

var (
	noStore     = []string{"no-store"}
	noBuffering = []string{"no"} // nginx supports this one
)

// sendIfFull sends the buffer if it holds a full chunk.
func (o *chunkWriter) sendIfFull() {
	if len(o.buf) >= chunkBytes {
		o.send()
	}
}

// Write implements [io.Writer]. It fails if the client has disconnected or stalled.
func (o *chunkWriter) Write(p []byte) (int, error) {
	o.buf = append(o.buf, p...)
	if len(o.buf) >= chunkBytes {
		sent := o.trySend()
		if !sent {
			return 0, http.ErrAbortHandler
		}
	}
	return len(p), nil
}

// send sends the buffer. It closes the connection if the client has disconnected or stalled.
func (o *chunkWriter) send() {
	if !o.trySend() {
		panic(http.ErrAbortHandler)
	}
}

// trySend sends the buffer. It returns false if the client has disconnected or stalled.
func (o *chunkWriter) trySend() bool {
	waiting := o.peer
	if o.background {
		waiting = nil
	}
	defer waiting.AwaitLog()
	if !o.started {
		o.started = true
		o.w.Header()["Content-Type"] = o.contentType
		if o.closes && o.w.Header()["Content-Length"] == nil {
			o.peer.ResetIfCut(true)
		}
		if o.status != 0 {
			o.w.WriteHeader(o.status)
		}
	}
	for chunk := range slices.Chunk(o.buf, progressBytes) {
		extendWrite(o.rc, o.patience)
		waiting.AwaitClient()
		if _, err := o.w.Write(chunk); err != nil {
			return false
		}
	}
	o.buf = o.buf[:0]
	return true
}

// finish sends the rest of the response. If nothing was sent before, it sets the Content-Length.
func (o *chunkWriter) finish() {
	if !o.started {
		o.w.Header()["Content-Length"] = []string{strconv.Itoa(len(o.buf))}
	}
	o.send()
}

// flush is send, and makes net/http pass the buffer to the client immediately.
func (o *chunkWriter) flush() {
	if !o.tryFlush() {
		panic(http.ErrAbortHandler)
	}
}

// tryFlush is flush for callers that must not panic. It returns false if the client has
// disconnected or stalled.
func (o *chunkWriter) tryFlush() bool {
	if !o.trySend() {
		return false
	}
	extendWrite(o.rc, o.patience)
	return o.rc.Flush() == nil
}
