package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/spool"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const (
	// maxFileResults limits the waiting results of one request, and maxSpoolBytes those of all requests.
	maxFileResults = 64 << 20
	maxSpoolBytes  = 1 << 30
	// maxRateSilence is how long results may wait for the end of a body that a token's rate holds up. Its sender would
	// time out long before that end.
	maxRateSilence = 5 * time.Second
)

// lineResults is the [lineResponse] with a result for each line. It has to suit three kinds of senders:
//
//   - A proxy such as nginx stops forwarding a body when the response begins. So the response to a file
//     begins after its end.
//   - A live sender wants its results while it sends. So the response also begins if the sender pauses.
//   - Many clients read nothing before they have sent everything, even if they pause. So results wait in a
//     queue, and a goroutine of their own sends them.
//
// A body that is too large for an array gets its results right away, and is only read as fast as they are.
type lineResults struct {
	stream *lineStream
	queue  *spool.Queue
	// size is the length of all results so far.
	size int
	// begun is set once the status is decided. From then on, out and failed belong to the goroutine in sending.
	begun   bool
	sending sync.WaitGroup
	out     *chunkWriter
	failed  bool
}

func (s *Server) newLineResults(st *lineStream, w http.ResponseWriter) *lineResults {
	out := s.newStreamWriter(w, st.request, linesType)
	out.background = true
	return &lineResults{stream: st, queue: s.spool.NewQueue(), out: out}
}

func (r *lineResults) add(results []lineResult, receipts []oncelog.Receipt) error {
	st := r.stream
	text := st.sc.out[:0]
	for _, result := range results {
		if result.errors != nil {
			text = wire.AppendInvalidLine(text, result.line, result.errors)
		} else {
			text = wire.AppendReceipt(text, &receipts[0])
			receipts = receipts[1:]
		}
		text = append(text, '\n')
	}
	st.sc.out = text
	r.size += len(text)
	if open := r.queue.Put(text); !open {
		panic(http.ErrAbortHandler) // the client has disconnected or stalled
	}

	isFile := st.size <= oncelog.MaxBodyBytes && r.size <= maxFileResults
	// Until a line has a receipt, the status may still become 422.
	isDecided := st.accepted && (st.lines.complete.Load() || st.lines.pauses.isLive() || st.throttled >= maxRateSilence)
	if !isFile || isDecided {
		r.beginEarly()
	}
	if isFile {
		if err := r.queue.Spill(); err != nil && !r.begun {
			return &spoolError{err}
		}
	}
	st.peer.awaitClient()
	r.queue.Wait()
	st.peer.awaitLog()
	return nil
}

// spoolError means that the results of a file can't wait for its end.
type spoolError struct{ cause error }

func (e *spoolError) Error() string {
	return fmt.Sprintf("the node can't keep the results until the body ends (%v), and some lines may be stored; "+
		`retry, or send "Prefer: %s"`, e.cause, preferSummary)
}

func (e *spoolError) Unwrap() error { return oncelog.ErrOutcomeUnknown }

func (r *lineResults) beginEarly() {
	// Valid lines may follow a few invalid ones, but hundreds of them mean that the sender has the wrong format.
	r.begin(!r.stream.accepted && r.size >= chunkBytes)
}

// begin starts the response, unless it has begun. Its goroutine ends when the queue does.
func (r *lineResults) begin(invalid bool) {
	if r.begun {
		return
	}
	r.begun = true
	if invalid {
		r.out.status = http.StatusUnprocessableEntity
	}
	r.sending.Go(func() {
		defer r.queue.Discard()
		r.failed = !r.sendAll()
		if r.failed {
			r.stream.lines.stop()
		}
	})
}

// sendAll returns false if the response is incomplete.
func (r *lineResults) sendAll() bool {
	for {
		text, err := r.queue.Next()
		if err != nil || len(text) == 0 {
			return err == nil
		}
		r.out.buf = text
		sent := r.out.tryFlush()
		r.out.buf = nil
		if !sent {
			return false
		}
	}
}

func (r *lineResults) finish(err error) error {
	st := r.stream
	if err != nil {
		_, lacksRoom := errors.AsType[*spoolError](err)
		if !r.begun && (!st.accepted || lacksRoom) {
			st.abandonBody(r.out.w)
			return err
		}
		p := st.server.report(st.request, err)
		r.queue.Put(append(wire.AppendErrorLine(nil, st.answered+1, &p), '\n'))
		st.lines.discard()
	}
	r.queue.Close()
	r.begin(!st.accepted && r.size > 0)
	st.peer.awaitClient()
	r.sending.Wait()
	if r.failed {
		panic(http.ErrAbortHandler)
	}
	r.out.send() // without results, the header is still missing
	return nil
}

// close frees the queue and waits for the goroutine, even after a panic.
func (r *lineResults) close() {
	r.queue.Discard()
	r.sending.Wait()
}
