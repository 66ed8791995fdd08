package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// lostReplies counts the replies that a test has asked to lose, and the replies that were lost. Invariant: lost <= asked.
type lostReplies struct{ asked, lost atomic.Int64 }

// loseNextReply handles POST /test/lose-next-reply.
func (s *Server) loseNextReply(w http.ResponseWriter, r *http.Request) error {
	if !s.cfg.MayLoseReplies {
		return fmt.Errorf(`%w: only a node from "oncelog serve --temporary" can lose a reply`, oncelog.ErrNotFound)
	}
	if err := requireContentType(r); err != nil {
		return err
	}
	if _, err := contentType(r.Header, mediaJSON); err != nil {
		return err
	}
	s.replies.asked.Add(1)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// serveOrLose is serveRoute for a test's node. It loses a reply if the test has asked for that.
func (s *Server) serveOrLose(w http.ResponseWriter, r *http.Request, rt *route) {
	lost := s.replies.lost.Load()
	storesEvents := r.Method == http.MethodPost && isPublication(r, rt) && !strings.HasPrefix(rt.path, "/holds")
	if !storesEvents || lost == s.replies.asked.Load() {
		s.serveRoute(w, r, rt)
		return
	}
	muted := &mutedWriter{ResponseWriter: w}
	s.serveRoute(muted, r, rt)
	if muted.hasFailed {
		return
	}
	// Requests that overlap share one loss. Otherwise, a client that hedges a slow request would get its receipt after all.
	s.replies.lost.CompareAndSwap(lost, lost+1)
	if !strings.HasPrefix(r.UserAgent(), "oncelog-") {
		panic(http.ErrAbortHandler)
	}
	// After a broken connection, our clients would retry, and the service under test would notice nothing.
	clear(w.Header())
	s.fail(w, r, &wire.Problem{
		Status: http.StatusFailedDependency, Code: wire.CodeOutcomeUnknown, Outcome: wire.OutcomeUnknown,
		Detail: "the test has asked to lose this reply",
	})
}

// mutedWriter drops a response, unless its status is an error.
type mutedWriter struct {
	http.ResponseWriter
	hasFailed bool
}

func (w *mutedWriter) WriteHeader(status int) {
	w.hasFailed = status >= http.StatusBadRequest
	if w.hasFailed || status == http.StatusContinue {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *mutedWriter) Write(p []byte) (int, error) {
	if !w.hasFailed {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

func (w *mutedWriter) FlushError() error {
	if !w.hasFailed {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *mutedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
