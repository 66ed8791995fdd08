package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// layout is the text around and between the events of a response.
type layout struct {
	contentType               []string
	open, between, after, end string
	// appendEvent appends one event.
	appendEvent func([]byte, *oncelog.Record) []byte
}

var layouts = map[string]layout{
	mediaJSON:  {contentType: jsonType, open: "[", between: ",", end: "]", appendEvent: wire.AppendRecord},
	mediaLines: {contentType: linesType, after: "\n", appendEvent: wire.AppendRecord},
	mediaCloudEvents: {
		contentType: []string{mediaCloudEvents}, open: "[", between: ",", end: "]",
		appendEvent: wire.AppendCloudEvent,
	},
}

// events handles GET /events.
func (s *Server) events(w http.ResponseWriter, r *http.Request) error {
	p, err := s.timedParams(r, "topic", "topics", "event_id", "source", "after", "before", "since", "until", "zone",
		"where", wire.ListsParameter, "search", "order", "cursor", "limit", "wait", "whole", "partial", "log",
		"consistency", "preview")
	if err != nil {
		return err
	}
	newOnly, err := s.startAtNewest(r, p)
	if err != nil {
		return s.putOffIfLive(w, r, err)
	}
	q, c, err := p.query()
	if err != nil {
		return err
	}
	if err := s.checkFilters(r, &q); err != nil {
		return err
	}
	media, err := accept(r.Header, mediaJSON, mediaLines, mediaCloudEvents, mediaStream)
	if err != nil {
		return err
	}
	preview, err := p.preview(media)
	if err != nil {
		return err
	}
	form := layouts[media]
	if preview > 0 {
		form.appendEvent = func(dst []byte, r *oncelog.Record) []byte { return wire.AppendPreview(dst, r, preview) }
	}
	if media == mediaStream {
		return s.follow(w, r, p, q, c)
	}
	if err := query.CheckSelection(q.Where, q.Since, q.Until); err != nil {
		return err
	}
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return err
	}
	wait, err := p.wait(q.Order)
	if err != nil {
		return err
	}
	if wait == 0 && q.IsFiltered() {
		defer s.timeQuery(r)()
	}
	review := s.reviewerFor(w, r, q)
	needsWholePeriod := wait == 0 && p.beginsPeriod(&q)
	if wait > 0 {
		q, err = s.awaitEvents(w, r, p, q, c, timeout, wait)
	} else {
		err = s.endAtNewest(w, r, p, &q, c, timeout, newOnly)
	}
	if err != nil {
		return err
	}
	defer s.cutAtFence(r, c)()
	if err := review(); err != nil {
		delete(w.Header(), "Link") // it would lead past the error
		return err
	}
	w.Header()["Vary"] = varyAccept
	err = startAfterGap(w.Header(), &q, func() (started bool, err error) {
		// Each attempt accepts more removals, so each needs the check.
		if needsWholePeriod {
			if err := s.log.CheckRemoved(r.Context(), q); err != nil {
				return false, err
			}
		}
		sc := s.getScratch()
		defer s.putScratch(sc)
		headOnly := r.Method == http.MethodHead
		a := &eventsAnswer{server: s, layout: form, timeout: timeout, headOnly: headOnly, partial: wait > 0}
		a.spaces = a.layout.open != "" || r.Header.Get("Accept") == wire.SpacedLines
		a.out = s.newChunkWriter(w, r, a.layout.contentType, sc.out)
		if q.Limit > 0 {
			err = a.writePage(r.Context(), p, q)
		} else {
			err = a.writeAll(r.Context(), q)
		}
		sc.out = a.out.buf
		return a.out.started, err
	})
	if err != nil {
		delete(w.Header(), "Link") // it would lead past events that were not sent
	}
	return err
}

// beginsPeriod reports whether a request begins the list of a period, and hasn't accepted any removals.
func (p params) beginsPeriod(q *oncelog.Query) bool {
	// In the order of ids, a read continues with after, which sets Whole.
	continues := p.values.Has("cursor") || q.Order == oncelog.ByIDDescending && p.values.Has("before") && p.values.Has("log")
	return q.IsPeriod() && q.Whole == 0 && !continues
}

// startAtNewest replaces after=last with the position of the newest event, and reports whether it
// did. The response then begins with the next event. A browser that reconnects sends the same URL,
// and the id of its last event in a header.
func (s *Server) startAtNewest(r *http.Request, p params) (bool, error) {
	if value, _ := p.value("after"); value != "last" {
		return false, nil
	}
	if r.Header.Get("Last-Event-ID") != "" {
		p.values.Del("after")
		return false, nil
	}
	c, err := p.consistency()
	if err != nil {
		return false, err
	}
	// Only a live stream must start without a majority. A node that lags then sends events from before the call.
	if !wantsLiveStream(r) {
		c = oncelog.Linearizable
	}
	return true, s.withTimeout(r, func(ctx context.Context) error {
		newest, err := s.position(ctx, c)
		p.values.Set("after", strconv.FormatUint(newest, 10))
		return err
	})
}

// endAtNewest makes a query end at the newest event, and checks where the client continues. If the
// events are ordered by position, the response gets a link to later events. Its relation is "next"
// only if newOnly is set: clients follow such links to the end.
func (s *Server) endAtNewest(
	w http.ResponseWriter, r *http.Request, p params, q *oncelog.Query, c oncelog.Consistency, timeout time.Duration,
	newOnly bool,
) error {
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	newest, err := s.locate(ctx, w.Header(), r, p, q, c)
	if err != nil || q.Before > 0 && q.Before <= newest+1 {
		return err
	}
	if q.Order == oncelog.ByID {
		relation := "monitor"
		if newOnly {
			relation = "next"
		}
		w.Header()["Link"] = []string{s.link(p, q, oncelog.Moment{ID: newest}, relation)}
	}
	q.Before = newest + 1
	return nil
}

// locate returns the position of the newest event, or the client's own position if this node hasn't
// reached it. It returns an error unless the client can continue at its position.
func (s *Server) locate(
	ctx context.Context, h http.Header, r *http.Request, p params, q *oncelog.Query, c oncelog.Consistency,
) (uint64, error) {
	newest, err := s.position(ctx, c)
	if err != nil {
		return 0, err
	}
	s.tellEpoch(h, r, newest)
	err = s.checkPlace(h, p, placeOf(r, p, q), newest, c)
	return max(newest, q.After), err
}

// eventsAnswer writes the response to one query. This node has all events that the query selects.
type eventsAnswer struct {
	server   *Server
	layout   layout
	timeout  time.Duration
	out      *chunkWriter
	headOnly bool
	// spaces is set if the client ignores white space between events.
	spaces bool
	// partial is set if a page can end before its limit. Its link must already be set then.
	partial bool
	// last is the id of the last event written, or 0 before the first. lastTime is its timestamp.
	last     uint64
	lastTime time.Time
	// written counts the events.
	written int
}

// writeAll sends all events that match.
func (a *eventsAnswer) writeAll(ctx context.Context, q oncelog.Query) error {
	a.out.buf = append(a.out.buf, a.layout.open...)
	if a.headOnly {
		q.Limit = 1
	}
	if err := a.writeEvents(ctx, q); err != nil {
		return err
	}
	a.finish()
	return nil
}

// writeEvents writes the events that match. If an error occurs after the first byte was sent, it
// closes the connection.
func (a *eventsAnswer) writeEvents(ctx context.Context, q oncelog.Query) error {
	for record, err := range a.records(ctx, q, true) {
		if err != nil && !a.out.started {
			return err
		}
		if err != nil {
			a.abort(ctx, err)
		}
		a.append(&record)
		a.out.sendIfFull()
	}
	return nil
}

func (a *eventsAnswer) append(r *oncelog.Record) {
	if a.last > 0 {
		a.out.buf = append(a.out.buf, a.layout.between...)
	}
	a.out.buf = append(a.layout.appendEvent(a.out.buf, r), a.layout.after...)
	a.last, a.lastTime = r.ID, r.Timestamp
	a.written++
}

// abort closes the connection, so that the client sees that the response is incomplete.
func (a *eventsAnswer) abort(ctx context.Context, err error) {
	if !errors.Is(err, context.Canceled) { // else the client has disconnected
		a.server.cfg.Logger.LogAttrs(ctx, slog.LevelWarn, "a response was sent only in part", slog.Any("error", err))
	}
	panic(http.ErrAbortHandler)
}

// finish writes the end of the response.
func (a *eventsAnswer) finish() {
	a.out.buf = append(a.out.buf, a.layout.end...)
	if a.headOnly {
		a.out.buf = a.out.buf[:0] // else net/http would use its length for the response
		a.out.send()
		return
	}
	a.out.finish()
}

// tooLongSearch returns the error for a query that found no event in time. The cause isn't a
// missing quorum, but the error has the same code, for clients that don't know any other.
func tooLongSearch(timeout time.Duration) error {
	return notNow(http.StatusServiceUnavailable, wire.CodeUnavailable,
		"no event that matches was found within %v, and there are more to look at: leave out limit, "+
			"or search a part of them at a time, with after and before, "+
			"or in the order of their ids with wait=1 and the links of the answers", timeout)
}

// event handles GET /events/{id}.
func (s *Server) event(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	id, err := eventID(r.PathValue("id"))
	if err != nil {
		return err
	}
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	q := oncelog.Query{After: id - 1, Before: id + 1, Limit: 1}
	for range 2 {
		for record, err := range s.log.Events(ctx, q, c) {
			if err != nil {
				return asUnavailable(err)
			}
			sc := s.getScratch()
			defer s.putScratch(sc)
			sc.out = wire.AppendRecord(sc.out[:0], &record)
			s.write(w, http.StatusOK, jsonType, sc.out)
			return nil
		}
		if g := grantOf(r.Context()); g != nil && g.Allowed() != nil {
			break // the sender may not be allowed to see the event
		}
		if s.log.IsErased(id) {
			return fmt.Errorf("event %d was %w", id, oncelog.ErrErased)
		}
		// If the event existed, the same query now reports that retention has removed it.
		q.Whole = id
		c = oncelog.Stale
	}
	return oncelog.ErrNotFound
}

// eventID parses the id of an event in a path. If a number isn't a valid id, the error is an
// ErrNotFound.
func eventID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange) || err == nil && (id == 0 || id == math.MaxUint64):
		return 0, oncelog.ErrNotFound
	case err != nil:
		return 0, badRequest("the event's id must be a whole number, not %q", text)
	}
	return id, nil
}

// wholeHeader has the first id since which no event was missing when a response began. A client
// that continues after such a response sends it as the parameter whole.
const wholeHeader = "Oncelog-Whole"

// startAfterGap calls read, which responds to the query q. If a client doesn't name an event to
// continue after, it gets the events that retention has left, and earlier removals aren't an error.
// So startAfterGap first calls read with a strict query. If that reports a gap, it calls read again
// from the end of the gap. Later removals are an error for this client too.
func startAfterGap(h http.Header, q *oncelog.Query, read func() (started bool, err error)) error {
	if q.Whole > 0 || q.Order != oncelog.ByID {
		_, err := read()
		return err
	}
	for q.Whole = 1; ; {
		started, err := read()
		trimmed := (*oncelog.TrimmedError)(nil)
		if started || !errors.As(err, &trimmed) || trimmed.First <= q.Whole {
			return err
		}
		q.Whole = trimmed.First
		h[wholeHeader] = []string{strconv.FormatUint(q.Whole, 10)}
	}
}

const (
	// maxWait is how long a request can wait for an event.
	maxWait = 30 * time.Second
	// stride is how many events a reader checks before it looks at the time. A filter may match
	// none of millions.
	stride = 1 << 16
)

// wait returns how long a request waits for an event that matches, or 0 if it doesn't wait.
func (p params) wait(order oncelog.Order) (time.Duration, error) {
	value, given := p.value("wait")
	if !given {
		return 0, nil
	}
	seconds, err := strconv.Atoi(value)
	wait := time.Duration(seconds) * time.Second
	switch {
	case err != nil || wait < time.Second || wait > maxWait:
		return 0, badRequest("wait must be a whole number of seconds from 1 to %.0f, not %q", maxWait.Seconds(), value)
	case order != oncelog.ByID:
		return 0, badRequest("wait needs the events in id order: leave out order")
	}
	return wait, nil
}

// awaitEvents waits until an event matches q, at most for wait. It returns q narrowed to the events
// that must be read: from the first match to the last position that it checked. The response gets a
// link to the events after that position.
func (s *Server) awaitEvents(
	w http.ResponseWriter, r *http.Request, p params, q oncelog.Query, c oncelog.Consistency,
	timeout, wait time.Duration,
) (oncelog.Query, error) {
	if !s.waitingReaders.enter() {
		return q, tooManyReaders()
	}
	defer s.waitingReaders.leave()
	ctx, cancel := startWork(r, timeout+wait)
	defer cancel()
	// A client that closes its sending side gets the response immediately. When the node stops, all
	// clients do.
	patience, hurry := context.WithTimeout(r.Context(), wait)
	defer hurry()
	defer context.AfterFunc(s.stopping, hurry)()
	defer s.afterFence(c, func(error) { hurry() })()

	began := time.Now()
	newest, err := s.locate(ctx, w.Header(), r, p, &q, c)
	if err != nil {
		return q, err
	}
	before, search := cmp.Or(q.Before, math.MaxUint64), s.log.AsOneRead(ctx)
	for {
		end := min(newest, before-1, q.After+min(newest-q.After, stride))
		q.Before = end + 1
		var first uint64
		err := startAfterGap(w.Header(), &q, func() (_ bool, err error) {
			first, err = s.firstMatch(search, q)
			return false, err
		})
		reached, late := reachedBy(err)
		if late {
			end = min(end, reached.ID)
		} else if err != nil {
			return q, err
		}
		// If catching up and searching took long, the event may have been erased in the meantime.
		if first > 0 && time.Since(began) >= confirmedFor {
			if _, err := s.position(ctx, c); err != nil {
				return q, err
			}
		}
		q.After = end
		if first > 0 {
			q.After = first - 1
			end = min(newest, before-1)
		}
		if first > 0 || end == before-1 || late || patience.Err() != nil {
			q.Before = end + 1
			if end < before-1 {
				w.Header()["Link"] = []string{s.link(p, &q, oncelog.Moment{ID: end}, "next")}
			}
			return q, nil
		}
		if end == newest {
			last, err := s.log.Await(patience, q, newest)
			if err != nil {
				return q, err
			}
			// After waiting, the first check no longer counts. The node may have fallen behind, and
			// lack the erasure of an event that it has just applied. Or its log may reject reads.
			if last > newest || s.cfg.Serving().Err() != nil {
				if _, err := s.position(ctx, c); err != nil {
					return q, err
				}
			}
			newest = max(newest, last)
			began = time.Now()
			search = s.log.AsOneRead(ctx) // A poll that is up to date doesn't become a large read by waiting.
		}
	}
}

// firstMatch returns the id of the first event that matches q, or 0.
func (s *Server) firstMatch(ctx context.Context, q oncelog.Query) (uint64, error) {
	q.Limit = 1
	for record, err := range s.log.Events(ctx, q, oncelog.Stale) {
		return record.ID, asUnavailable(err)
	}
	return 0, nil
}

// tooManyReaders returns the error for a request that can't wait.
func tooManyReaders() error {
	e := notNow(http.StatusTooManyRequests, codeTooManyReaders,
		"too many clients wait for events at this node; ask another one, or read without wait")
	return errors.Join(e, &oncelog.QueueFullError{RetryAfter: 5 * time.Second})
}

// position returns the id of the newest event that a client can read now. If c is Linearizable,
// that includes all events acknowledged before the call.
func (s *Server) position(ctx context.Context, c oncelog.Consistency) (newest uint64, err error) {
	ctx = withGrant(ctx, nil)         // no topic is read
	waits := oncelog.Query{Before: 1} // like any read, and selects nothing
	for _, err := range s.log.Events(ctx, waits, c) {
		return 0, asUnavailable(err)
	}
	ended, cancel := context.WithCancel(ctx) // Await doesn't wait if its context has ended
	cancel()
	return s.log.Await(ended, oncelog.Query{}, 0) // even if retention removed the newest event
}
