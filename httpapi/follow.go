package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

const (
	// heartbeat is how long a live stream is silent before it sends its position, or a comment if
	// the position hasn't changed.
	heartbeat = 15 * time.Second
	// confirmedFor is how long a live stream can send to a slow client, or a long poll can catch up and search, before
	// it must confirm again.
	confirmedFor = time.Second
)

// follow handles GET /events with Accept: text/event-stream. It sends the events that match, and
// then new ones, until the client closes the connection or its sending side.
func (s *Server) follow(
	w http.ResponseWriter, r *http.Request, p params, q oncelog.Query, c oncelog.Consistency,
) error {
	if _, given := p.value("wait"); given || q.Order != oncelog.ByID {
		return badRequest("a live stream has the events in id order and waits for them: leave out order and wait")
	}
	if err := resume(r, &q); err != nil {
		return err
	}
	if err := query.CheckSelection(q.Where, q.Since, q.Until); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(r.Context())
	cancel := func() { end(nil) }
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	defer s.afterFence(c, end)()
	l := &liveStream{
		server: s, out: s.newStreamWriter(w, r, streamType),
		query: q, consistency: c, told: q.After, left: math.MaxInt, sent: time.Now(),
	}
	l.out.peer.Start(r.Context(), cancel)
	if q.Limit > 0 {
		l.left = q.Limit
	}
	review := s.reviewerFor(w, r, q)
	l.check = func(newest uint64, c oncelog.Consistency) error {
		if err := review(); err != nil { // the node has caught up, or its wait has timed out
			return err
		}
		return s.checkPlace(w.Header(), p, placeOf(r, p, &q), newest, c)
	}
	w.Header()["Vary"] = varyAccept
	if !s.waitingReaders.enter() {
		l.putOff(wire.ProblemOf(tooManyReaders()), 5*time.Second)
		return nil
	}
	defer s.waitingReaders.leave()
	err := l.run(ctx, r.Method == http.MethodHead)
	if cause := context.Cause(ctx); errors.Is(cause, oncelog.ErrUnavailable) {
		err = cause
	}
	return l.putOffIfTemporary(r, err)
}

// wantsLiveStream reports whether GET /events responds to a request with a live stream.
func wantsLiveStream(r *http.Request) bool {
	media, _ := accept(r.Header, mediaJSON, mediaLines, mediaCloudEvents, mediaStream)
	return media == mediaStream
}

// putOffIfLive takes an error of GET /events from before the handler has chosen the form of its response.
func (s *Server) putOffIfLive(w http.ResponseWriter, r *http.Request, err error) error {
	if !wantsLiveStream(r) {
		return err
	}
	w.Header()["Vary"] = varyAccept
	l := &liveStream{server: s, out: s.newStreamWriter(w, r, streamType)}
	return l.putOffIfTemporary(r, err)
}

// putOffIfTemporary asks the client to reconnect if that may help. It returns any other error.
func (l *liveStream) putOffIfTemporary(r *http.Request, err error) error {
	if err == nil {
		return nil
	}
	if l.server.stopping.Err() != nil {
		err = errStopping
	}
	if status := wire.ProblemOf(err).Status; status != http.StatusTooManyRequests && status < http.StatusInternalServerError {
		return err
	}
	l.putOff(l.server.report(r, err), retryTime())
	return nil
}

// retryTime returns how long a client should wait before it reconnects after its stream ends. The
// time is random, so that the clients of a failed node don't all reconnect at the same time.
func retryTime() time.Duration { return time.Duration(500+rand.IntN(2001)) * time.Millisecond }

// putOff ends a stream that can't begin or continue now. It doesn't send an error status, because a
// browser wouldn't reconnect after that.
func (l *liveStream) putOff(p wire.Problem, retry time.Duration) {
	l.sendText(fmt.Sprintf("event: unavailable\nretry: %d\ndata: %s\n\n",
		retry.Milliseconds(), wire.AppendProblem(nil, &p)))
}

// resume makes a query begin after the last event that a client has seen.
func resume(r *http.Request, q *oncelog.Query) error {
	value := r.Header.Get("Last-Event-ID")
	if value == "" {
		return nil
	}
	seen, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		return badRequest("Last-Event-ID must be an id, not %q", value)
	}
	q.After = max(q.After, seen)
	q.Whole = max(q.Whole, q.After+1)
	// A client reconnects with the same URL. A start such as "now" has moved on by then, past the events of the break.
	if isRelative(r.URL.Query().Get("since")) {
		q.Since = time.Time{}
	}
	return nil
}

// isRelative reports whether a time in a query depends on the current time.
func isRelative(text string) bool {
	in := func(year int) time.Time {
		at, _ := query.ParseTime(text, time.UTC, time.Date(year, time.January, 1, 0, 0, 0, 0, time.UTC))
		return at
	}
	return !in(2000).Equal(in(2010))
}

// liveStream sends the events that match a query as server-sent events.
//
// A client that reconnects sends the last id that it has read. So the stream sends an id only after
// all matching events up to it.
//
// Unless the client has asked for stale data, each part of the stream is a linearizable read. A node
// that is behind could otherwise send an event whose erasure it has yet to apply.
type liveStream struct {
	server *Server
	out    *chunkWriter
	// check is Server.checkPlace for the position where the client continues.
	check func(newest uint64, c oncelog.Consistency) error
	// query selects what remains to be sent. Everything that matches up to query.After was sent.
	query       oncelog.Query
	consistency oncelog.Consistency
	// confirmed is when the node was last known to be up to date. It's zero after waiting for new
	// events, because their erasure may already be on its way.
	confirmed time.Time
	// told is the last id that the client knows.
	told uint64
	// left is how many more events the client wants.
	left int
	// sent is when anything was last sent to the client.
	sent time.Time
}

// run sends events until the stream must end. Once it has sent something, its error can only be an
// [oncelog.ErrUnavailable].
func (l *liveStream) run(ctx context.Context, headOnly bool) error {
	newest, err := l.confirm(ctx)
	switch {
	case errors.Is(err, oncelog.ErrUnavailable):
		// A client of another log should hear that, because reconnecting won't help it.
		if placeErr := l.check(0, oncelog.Stale); placeErr != nil {
			return placeErr
		}
		return err
	case err != nil:
		return err
	}
	if err := l.check(newest, l.consistency); err != nil {
		return err
	}
	if l.complete() {
		l.out.w.WriteHeader(http.StatusNoContent) // a browser doesn't reconnect after that
		return nil
	}
	if l.query.Whole == 0 {
		if err := l.checkStart(ctx); err != nil {
			return err
		}
	}
	// Many libraries would interpret an empty line here as the end of an event without data. So
	// this line belongs to the first event.
	l.sendText(fmt.Sprintf("retry: %d\n", retryTime().Milliseconds()))
	if headOnly {
		return nil
	}
	l.confirmed = time.Time{} // catching up is a wait for new events, too
	more, err := l.sendUpTo(ctx, newest)
	if more {
		l.sendPosition("live")
	}
	for more {
		l.beat()
		more, err = l.sendUpTo(ctx, l.await(ctx))
	}
	return err
}

// checkStart is startAfterGap for a client that starts with the events that retention has left.
func (l *liveStream) checkStart(ctx context.Context) error {
	return startAfterGap(l.out.w.Header(), &l.query, func() (bool, error) {
		q := l.query
		q.Before = q.After + 1 // selects nothing, but is still checked
		_, err := l.server.firstMatch(ctx, q)
		return false, err
	})
}

// confirm is Server.position with the time limit of any other read.
func (l *liveStream) confirm(ctx context.Context) (newest uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.server.cfg.RequestTimeout)
	defer cancel()
	newest, err = l.server.position(ctx, l.consistency)
	l.confirmed = time.Now()
	return newest, err
}

// await waits for new events until the next heartbeat is due. It returns the id of the newest event.
func (l *liveStream) await(ctx context.Context) uint64 {
	sleep, cancel := context.WithTimeout(ctx, heartbeat-time.Since(l.sent))
	defer cancel()
	last, err := l.server.log.Await(sleep, l.query, l.query.After)
	if err != nil {
		l.abort(ctx, err)
	}
	l.confirmed = time.Time{}
	return last
}

// beat shows that the stream is alive if nothing else was sent for a heartbeat.
func (l *liveStream) beat() {
	switch {
	case time.Since(l.sent) < heartbeat:
	case l.query.After > l.told:
		l.sendPosition("position")
	default:
		l.sendText(":\n") // without an empty line, which many libraries interpret as the end of an event
	}
}

// sendPosition sends an event that moves the client's position. It has a name and data, because
// libraries handle an id without them differently. The data also contains the id of the log,
// because browsers don't show the response's headers to a page.
func (l *liveStream) sendPosition(name string) {
	l.told = l.query.After
	log := ""
	if id := l.out.w.Header()[logHeader]; id != nil {
		log = fmt.Sprintf(`,"log":%q`, id[0])
	}
	l.sendText(fmt.Sprintf("event: %s\nid: %d\ndata: {\"last_id\":%[2]d%s}\n\n", name, l.told, log))
}

// sendUpTo sends the events up to the id last. more is false at the end of the stream. The error is
// an [oncelog.ErrUnavailable] if the node can't confirm that it's up to date.
func (l *liveStream) sendUpTo(ctx context.Context, last uint64) (more bool, err error) {
	if l.query.Before > 0 {
		last = min(last, l.query.Before-1)
	}
	// Once the stream has caught up, it begins a new read. Otherwise, it would wait behind large totals for all its life.
	ctx = l.server.log.AsOneRead(ctx)
	for ctx.Err() == nil && l.left > 0 && last > l.query.After {
		if time.Since(l.confirmed) >= confirmedFor {
			if _, err := l.confirm(ctx); errors.Is(err, oncelog.ErrUnavailable) {
				return false, err
			} else if err != nil {
				l.abort(ctx, err)
			}
		}
		l.sendEvents(ctx, l.query.After+min(last-l.query.After, stride))
		l.beat()
	}
	if ctx.Err() != nil || l.left == 0 {
		return false, nil
	}
	if l.complete() && l.query.After > l.told {
		l.sendPosition("position")
	}
	return !l.complete(), nil
}

// complete reports whether the client has all events up to the end of its query.
func (l *liveStream) complete() bool {
	return l.query.Before > 0 && l.query.After >= l.query.Before-1
}

// sendEvents sends the events up to the id last, and moves the position there. A filtered stream may
// stop earlier, so that a long search doesn't delay rare matches and heartbeats. A slow client's stream
// may also stop earlier, because it has to confirm again.
func (l *liveStream) sendEvents(ctx context.Context, last uint64) {
	sc := l.server.getScratch()
	defer l.server.putScratch(sc)
	l.out.buf = sc.out[:0]
	q := l.query
	q.Before = last + 1
	q.Limit = l.left
	q.Whole = max(q.Whole, q.After+1)
	search, cancel := ctx, func() {}
	if q.IsFiltered() {
		search, cancel = context.WithTimeout(ctx, conns.AttendInterval)
	}
	defer cancel()
	for record, err := range l.server.log.Events(search, q, oncelog.Stale) {
		if reached, late := reachedBy(err); late {
			last = min(last, reached.ID)
			break
		}
		if trimmed := (*oncelog.TrimmedError)(nil); errors.As(err, &trimmed) {
			l.appendGap(trimmed)
			last = l.query.After // the next call reads the remaining events
			break
		}
		if err != nil {
			l.abort(ctx, err)
		}
		l.append(&record)
		l.out.sendIfFull()
		if len(l.out.buf) == 0 && time.Since(l.confirmed) >= confirmedFor {
			last = record.ID
			break
		}
	}
	if l.left > 0 { // else the client's next request may get more events up to last
		l.query.After = last
	}
	if l.told > q.After || len(l.out.buf) > 0 {
		l.out.flush() // even if the buffer is empty, because net/http has one, too
	}
	sc.out = l.out.buf
	l.out.buf = nil
}

// appendGap tells the client that retention has removed events that it hasn't read.
func (l *liveStream) appendGap(e *oncelog.TrimmedError) {
	l.query.Whole = e.First // events that are missing before First aren't another gap
	l.out.buf = append(l.out.buf, "event: gap\ndata: "...)
	l.out.buf = wire.AppendGap(l.out.buf, e)
	l.out.buf = append(l.out.buf, "\n\n"...)
	l.sent = time.Now()
}

func (l *liveStream) append(r *oncelog.Record) {
	l.out.buf = append(l.out.buf, "id: "...)
	l.out.buf = strconv.AppendUint(l.out.buf, r.ID, 10)
	l.out.buf = append(l.out.buf, "\ndata: "...)
	l.out.buf = wire.AppendRecord(l.out.buf, r)
	l.out.buf = append(l.out.buf, "\n\n"...)
	l.query.After, l.told = r.ID, r.ID
	l.left--
	l.sent = time.Now()
}

func (l *liveStream) sendText(text string) {
	l.out.buf = append(l.out.buf, text...)
	l.out.flush()
	l.out.buf = nil
	l.sent = time.Now()
}

// abort closes the connection, so that the client continues at another node.
func (l *liveStream) abort(ctx context.Context, err error) {
	if ctx.Err() == nil && !errors.Is(err, oncelog.ErrUnavailable) {
		l.server.cfg.Logger.LogAttrs(ctx, slog.LevelWarn, "a live stream was cut", slog.Any("error", err))
	}
	panic(http.ErrAbortHandler)
}
