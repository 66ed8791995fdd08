package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// checkFilters returns an error unless the request may have the topics, conditions and searches of q, and
// they are valid.
func (s *Server) checkFilters(r *http.Request, q *oncelog.Query) error {
	if err := checkNamedTopics(r.Context(), q); err != nil {
		return err
	}
	if !q.IsFiltered() {
		return nil
	}
	if err := s.guardScan(r); err != nil {
		return err
	}
	return query.Check(q.Where, q.Search)
}

// guardScan keeps other websites from starting scans through a visitor's browser. They couldn't read
// the response, but could keep the node busy, or time it to learn what the payloads contain. People
// can still follow a link, such as the permalink on an invoice.
func (s *Server) guardScan(r *http.Request) error {
	// Loading a frame is a navigation too, but a page can do that as often as it likes.
	target := r.Header.Get("Sec-Fetch-Dest")
	if r.Header.Get("Sec-Fetch-Mode") == "navigate" && (target == "document" || target == "") {
		return nil
	}
	write := *r
	write.Method = http.MethodPost // the check lets all reads pass
	if s.origins.Check(&write) != nil {
		return errCrossOrigin
	}
	return nil
}

// reachedBy returns how far a filtered query got if err means that it ran out of time.
func reachedBy(err error) (reached oncelog.Moment, ok bool) {
	unfinished, ok := errors.AsType[*oncelog.UnfinishedError](err)
	if !ok || !errors.Is(err, context.DeadlineExceeded) {
		return oncelog.Moment{}, false
	}
	return unfinished.Reached, true
}
