package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/spool"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// maxSpoolBytes limits the files for the waiting results of all requests.
const maxSpoolBytes = 1 << 30

// lineResults is the [lineResponse] with a result for each line. It begins after the body, unless [earlyStart] says
// otherwise. Even then, many clients read nothing before they have sent everything. So results wait in a queue, and a
// goroutine of their own sends them.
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

	if st.wantsResults() {
		r.beginEarly()
	}
	// An endless body is only read as fast as its results are.
	if !st.lines.start.endless {
		// Lack of room must not begin the response, because a proxy would then cut the body off.
		if err := r.queue.Spill(); err != nil && !r.begun {
			return &spoolError{err}
		}
	}
	st.peer.AwaitClient()
	r.queue.Wait()
	st.peer.AwaitLog()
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
	isPartialFile := err != nil && st.lines.sized
	// A proxy may also have cut the body off because the response had begun. The status is gone by then, so only a
	// broken response keeps a client such as curl from reporting success.
	isCutOff := r.begun && (st.brokeOff || isPartialFile)
	if err != nil {
		_, lacksSpace := errors.AsType[*spoolError](err)
		if !r.begun && (!st.accepted || lacksSpace) {
			st.abandonBody(r.out.w)
			return err
		}
		st.server.noteFailure(st.request, err)
		p := st.server.report(st.request, err)
		// A status is safer than a broken response, which Caddy turns into a whole one. The receipts still follow. There
		// is no Retry-After, because another node can take the retry immediately.
		if isPartialFile && !r.begun {
			r.out.status = p.Status
		}
		r.queue.Put(append(wire.AppendErrorLine(nil, st.answered+1, &p), '\n'))
		st.lines.discard()
	}
	r.queue.Close()
	r.begin(!st.accepted && r.size > 0)
	st.peer.AwaitClient()
	r.sending.Wait()
	if r.failed || isCutOff {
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
