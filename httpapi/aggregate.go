package httpapi

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Aggregate returns what GET /aggregate would, for a program that runs the server itself. Only ctx
// limits the scan. The Log must be a [Scanner].
func (s *Server) Aggregate(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency) (totals oncelog.Totals, err error) {
	err = s.scan(ctx, a, c, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		totals = t
		for row := range rows {
			// The scanner reuses the slices. Appending to nil keeps an empty slice nil.
			row.By, row.Values = append([]oncelog.Value(nil), row.By...), append([]oncelog.Value(nil), row.Values...)
			totals.Rows = append(totals.Rows, row)
		}
		return nil
	})
	return totals, err
}

var errNoScanner = fmt.Errorf("%w: this server's log can't aggregate", oncelog.ErrNotFound)

// scan is [Scanner.Scan] with everything that makes a total checkable: it fixes the last position,
// checks the log and the expected count, and adds the permalink.
func (s *Server) scan(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	if s.scanner == nil {
		return errNoScanner
	}
	if err := a.Validate(); err != nil {
		return err
	}
	if err := query.CheckAggregate(a); err != nil {
		return err
	}
	if err := s.pin(ctx, &a.Query, c); err != nil {
		return err
	}
	limitToGrant(ctx, &a.Query)
	return asUnavailable(s.scanner.Scan(ctx, a, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		if a.Expect != nil && *a.Expect != t.Count {
			return unexpectedCount(*a.Expect, &t)
		}
		t.Log, t.Through, t.Permalink = a.Log, a.Before-1, permalink(a, t.Count)
		// The order of the functions depends on how a request was written.
		slices.SortFunc(t.Skipped, func(x, y oncelog.Skipped) int { return strings.Compare(x.Field, y.Field) })
		return use(t, rows)
	}))
}

// pin waits until this node has what c demands, and then makes q select the same events at any node
// and any later time: it ends at the newest event, and names this log.
func (s *Server) pin(ctx context.Context, q *oncelog.Query, c oncelog.Consistency) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	newest, err := s.position(ctx, c)
	if err != nil {
		return err
	}
	at := place{log: q.Log, read: q.After, seen: q.After}
	if q.After == oncelog.Newest {
		q.After, at.read, at.seen = newest, 0, 0
	}
	// Unlike a reader, who has only seen the events up to its position, a total depends on all events
	// of its range.
	if q.Before > 0 {
		at.seen = max(at.seen, q.Before-1)
	}
	if q.Log, _, err = s.logAt(at, c); err != nil {
		if p, ok := errors.AsType[*wire.Problem](err); ok { // its advice is for readers, who can continue
			p.Detail = fmt.Sprintf("the log was restored or recovered: these totals depend on its events up to position %d, but it kept them only up to %d", at.seen, p.LastID)
		}
		return err
	}
	if at.read > newest && c == oncelog.Linearizable {
		return s.aheadError(newest, at.read)
	}
	// A stale node may be behind q.After. A total that ended earlier would make the client count some
	// events twice when it continues.
	if end := max(newest, q.After) + 1; q.Before == 0 || q.Before > end {
		q.Before = end
	}
	return nil
}

// permalink returns the query that repeats a pinned aggregation, which has found count events.
// Events can only disappear from its range, so the same count means the same events.
func permalink(a oncelog.Aggregation, count uint64) string {
	a.Expect = &count
	a.Whole = 0 // it would also fail after removals that don't change the result
	return "?" + wire.AggregationParameters(&a, oncelog.Linearizable).Encode()
}

// unexpectedCount returns the error for totals that don't have the expected number of events.
func unexpectedCount(expected uint64, t *oncelog.Totals) error {
	if t.Removed > 0 {
		return newProblem(http.StatusGone, wire.CodeTrimmed,
			"the number of matching events is %d instead of %d, and retention has removed %d from these topics; leave out expect to get the totals of the remaining events",
			t.Count, expected, t.Removed)
	}
	if t.Erased > 0 {
		return newProblem(http.StatusGone, wire.CodeUnexpectedCount,
			"the number of matching events is %d instead of %d, and %d of the selected events were erased; leave out expect to get the totals of the remaining events",
			t.Count, expected, t.Erased)
	}
	return newProblem(http.StatusGone, wire.CodeUnexpectedCount,
		"the number of matching events is %d instead of %d; if it was right earlier, the request or the token now selects other events",
		t.Count, expected)
}
