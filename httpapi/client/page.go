package client

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Page is the result of [Client.Page].
type Page struct {
	Events []oncelog.Record
	// Cursor leads to the next page, and is "" on the last one. It's safe in a URL.
	Cursor string
}

// Page returns up to q.Limit events, and a cursor for the next page. For the first page, pass the cursor "". For a later one,
// pass the same query and the previous page's cursor, with any client in any process.
//
// A cursor only says where to continue within the query, so it can come from a browser. If it's malformed, the error is
// an [oncelog.ErrInvalidQuery]. The query must have a Limit, and can't use From or [oncelog.Newest].
func (c *Client) Page(ctx context.Context, q oncelog.Query, cursor string, consistency oncelog.Consistency) (Page, error) {
	if q.Limit < 1 || q.From.ID != 0 || !q.From.Timestamp.IsZero() || q.After == oncelog.Newest {
		return Page{}, fmt.Errorf("%w: a page needs a Limit, and can't use From or Newest", oncelog.ErrInvalidQuery)
	}
	if cursor != "" && !narrow(&q, cursor) {
		return Page{}, fmt.Errorf("%w: the cursor isn't that of a page", oncelog.ErrInvalidQuery)
	}
	var page Page
	collect := func(record oncelog.Record, _ error) bool {
		page.Events = append(page.Events, record)
		return true
	}
	r := &eventReader{client: c, query: q, consistency: consistency, yield: collect, responded: cursor != ""}
	if err := r.readList(ctx); err != nil {
		return Page{}, err
	}
	next, err := r.nextPage()
	if err != nil {
		return Page{}, err
	}
	page.Cursor = cursorOf(next)
	return page, nil
}

// nextPage returns the parameters that continue a finished read, or nil if no events are left.
func (r *eventReader) nextPage() (url.Values, error) {
	if r.omitsLimit && r.limitReached { // The node didn't know where the page ends.
		next := wire.QueryParameters(&r.query, r.consistency)
		next.Set("log", r.query.Log)
		return next, nil
	}
	return nextParameters(r.link)
}

// cursorPattern matches a cursor. The packages for Python and TypeScript have the same format.
var cursorPattern = regexp.MustCompile(`^(\d{0,15})\.(\d{0,15})\.(\d{0,15})\.(-?\d{1,19}_\d{1,15})?\.([\w-]{0,64})$`)

// cursorOf returns the cursor for the parameters of the next page, or "" for nil. It only keeps the place.
func cursorOf(next url.Values) string {
	if next == nil {
		return ""
	}
	return strings.Join([]string{next.Get("after"), next.Get("before"), next.Get("whole"), next.Get("cursor"), next.Get("log")}, ".")
}

// narrow makes a query continue at a cursor, within the query's own bounds. It reports whether the cursor is well-formed.
func narrow(q *oncelog.Query, cursor string) bool {
	parts := cursorPattern.FindStringSubmatch(cursor)
	if parts == nil {
		return false
	}
	position := func(digits string) uint64 {
		n, _ := strconv.ParseUint(digits, 10, 64) // 0 without digits
		return n
	}
	after, before, whole, from, log := position(parts[1]), position(parts[2]), position(parts[3]), parts[4], parts[5]
	q.After = max(q.After, after)
	if before > 0 {
		q.Before = min(cmp.Or(q.Before, before), before)
	}
	q.Whole = max(q.Whole, whole)
	q.Log = cmp.Or(log, q.Log)
	if from == "" {
		return true
	}
	var err error
	q.From, err = wire.ParseCursor(from)
	return err == nil && q.Order.IsByTime()
}
