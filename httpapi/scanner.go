package httpapi

import (
	"context"
	"errors"
	"iter"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Scanner is a [Reader] that can look into payloads. If the [Log] isn't a Scanner, requests with
// where or search get a 400, and GET /aggregate a 404.
//
// The Events method of a Scanner must apply [oncelog.Query.Where] and [oncelog.Query.Search]. If
// such a query reaches its deadline, the error must be an [*oncelog.UnfinishedError].
type Scanner interface {
	Reader
	// Scan computes the totals of the events that this node has, without waiting for a quorum, and
	// calls use with them. It returns the error of use. The rows are not in totals.Rows: use can read
	// them from rows until it returns, and each row is valid until the next one is yielded. So a
	// large result exists only once, and counts toward the memory limit until it has been sent.
	//
	// The server has validated a, and has set a.Before to at most the position after the newest
	// event. It also checks a.Log and a.Expect, and sets the totals' Log, Through and Permalink.
	Scan(ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error
}

// checkFilters returns an error unless the request may have the conditions and searches of q, and
// the Log can apply them.
func (s *Server) checkFilters(r *http.Request, q *oncelog.Query) error {
	if !q.IsFiltered() {
		return nil
	}
	if err := s.guardScan(r); err != nil {
		return err
	}
	if s.scanner == nil {
		return badRequest("this server's log can't filter events: leave out where and search")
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
