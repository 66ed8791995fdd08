package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// pageBytes is how much of a page is held in memory until its end is known.
const pageBytes = 1 << 20

// writePage sends at most q.Limit events, and a link to the next page if there are more. The link
// is a header, so the page must be read to its end before anything is sent. Events beyond pageBytes
// are not kept in memory but read a second time. That gives the same result, unless retention
// removes some events between the two reads.
//
// A filtered page that runs out of time ends early, and links to the events that weren't examined.
func (a *eventsAnswer) writePage(ctx context.Context, p params, q oncelog.Query) error {
	memory := reservation{budget: a.server.pages}
	defer memory.release()
	a.out.buf = append(a.out.buf, a.layout.open...)
	probe := q
	if probe.Limit < math.MaxInt {
		probe.Limit++
	}
	var last oncelog.Moment
	// next is what the next page begins after, if there is one.
	var next *oncelog.Moment
	count, held, holding := 0, 0, true
	for record, err := range a.records(ctx, probe, false) {
		if count == q.Limit || errors.Is(err, errPartial) {
			next = &last
			break
		}
		if reached, late := reachedBy(err); late {
			next = &reached
			break
		}
		if err != nil {
			return err
		}
		count++
		last = oncelog.Moment{Timestamp: record.Timestamp, ID: record.ID}
		holding = holding && len(a.out.buf) < pageBytes
		if !holding {
			continue
		}
		if err := memory.grow(len(a.out.buf)); err != nil {
			holding = false
			continue
		}
		a.append(&record)
		held++
	}
	if next != nil {
		a.out.w.Header()["Link"] = []string{a.server.link(p, &q, *next, "next")}
	}
	if !a.headOnly && a.last != last.ID {
		q.Limit = count - held
		if err := a.writeRest(ctx, q, last.ID); err != nil {
			return err
		}
	}
	a.finish()
	return nil
}

// writeRest sends the events of the page that are not held in memory: q.Limit events, up to last.
func (a *eventsAnswer) writeRest(ctx context.Context, q oncelog.Query, last uint64) error {
	want := a.written + q.Limit
	switch {
	case a.last == 0:
	case q.Order == oncelog.ByID:
		q.After = a.last
	case q.Order == oncelog.ByIDDescending:
		q.Before = a.last
	default:
		q.From = oncelog.Moment{Timestamp: a.lastTime, ID: a.last}
	}
	if err := a.writeEvents(ctx, q); err != nil {
		return err
	}
	if a.last != last || a.written != want { // retention may have removed some
		a.abort(ctx, fmt.Errorf("read up to event %d, then only up to %d", last, a.last))
	}
	return nil
}

// link returns a link to what comes after the event last. It changes the parameters. The link is
// relative, because a proxy may serve the node under another path.
func (s *Server) link(p params, q *oncelog.Query, last oncelog.Moment, relation string) string {
	id := strconv.FormatUint(last.ID, 10)
	switch q.Order {
	case oncelog.ByID:
		p.values.Set("after", id)
		p.values.Del("whole")
		if q.Whole > last.ID+1 && !q.Partial {
			p.values.Set("whole", strconv.FormatUint(q.Whole, 10))
		}
	case oncelog.ByIDDescending:
		p.values.Set("before", id)
	case oncelog.ByTime, oncelog.ByTimeDescending:
		p.values.Set("before", strconv.FormatUint(q.Before, 10))
		p.values.Set("cursor", wire.Cursor(last))
	}
	return "<?" + p.values.Encode() + `>; rel="` + relation + `"`
}
