package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// A log that has yielded to another one rejects everything but stale reads. The Log checks that when
// a request begins. The functions in this file end the requests that are in progress by then, as
// endWithGrant does when a token ends.

// afterFence calls end, with the reason, if the log begins to reject requests with consistency c.
// The caller must call stop when the request has ended.
func (s *Server) afterFence(c oncelog.Consistency, end context.CancelCauseFunc) (stop func() bool) {
	serving := s.cfg.Serving()
	// If the log already rejects, the request gets its error from the Log.
	if c == oncelog.Stale || serving.Err() != nil {
		return func() bool { return false }
	}
	return context.AfterFunc(serving, func() { end(context.Cause(serving)) })
}

// cutAtFence is afterFence for a response that has no way to report an error once it has begun.
// It closes the connection, so the client sees that the response is incomplete.
func (s *Server) cutAtFence(r *http.Request, c oncelog.Consistency) (stop func() bool) {
	return s.afterFence(c, func(error) {
		if p := conns.PeerOf(r); p != nil {
			p.Close()
		}
	})
}
