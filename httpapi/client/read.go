package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Events returns the events that match a query. If the connection to a node breaks, the client
// continues at the next node, without repeating or skipping an event. An error ends the sequence.
// The list of a period fails if retention has removed some of its events; see [oncelog.Query.Partial].
// After an [*oncelog.TrimmedError], query its Rest to get the remaining events.
//
// A query with Where or Search may take any time to find its next event, as long as the node stays
// responsive: use the deadline of ctx to limit that. So may a query with Since or Until that sorts by
// id. To learn about likely mistakes in a query, use [OnWarning].
func (c *Client) Events(
	ctx context.Context, q oncelog.Query, consistency oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		r := &eventReader{client: c, query: q, consistency: consistency, yield: yield}
		if err := r.readList(ctx); err != nil {
			yield(oncelog.Record{}, err)
		}
	}
}

// isRangeByID reports whether q lists a time range by id, without a filter. In a large log, a node may have to
// search for long before it knows the first event.
func isRangeByID(q *oncelog.Query) bool {
	hasRange := !q.Since.IsZero() || !q.Until.IsZero()
	return hasRange && !q.Order.IsByTime() && !q.IsFiltered()
}

// Event returns the event at a position. The error is an [oncelog.ErrNotFound] if the log has no
// such event, an [oncelog.ErrTrimmed] if retention removed it, and an [oncelog.ErrErased] if it was
// erased.
func (c *Client) Event(ctx context.Context, id uint64) (oncelog.Record, error) {
	r := request{method: http.MethodGet, path: "/events/" + strconv.FormatUint(id, 10)}
	return ask(ctx, c, r, withDecoder(c, (*wire.Decoder).Record))
}

// EventByKey returns the event with the given topic and event_id. It returns the same errors as
// [Client.Event], except that an erased event is an [oncelog.ErrNotFound]. If the topic's keys
// expire, see [oncelog.TrimmedError.KeyHorizon].
func (c *Client) EventByKey(ctx context.Context, key oncelog.Key) (oncelog.Record, error) {
	q := oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID, Limit: 1}
	for key.EventID != "" { // else the query would select any event of the topic
		for record, err := range c.Events(ctx, q, oncelog.Linearizable) {
			return record, err
		}
		if q.Whole > 0 {
			break
		}
		// The log has no such event, or retention removed it. With Whole, the next query returns an
		// error if it was removed.
		q.Whole = 1
	}
	return oncelog.Record{}, oncelog.ErrNotFound
}

// followSilence is how long a live stream may be silent. A node sends something every 15 s.
const followSilence = 45 * time.Second

// Follow yields the events that match a query, oldest first, and then waits for new ones. The
// sequence ends without an error when ctx ends. If a node fails, the client continues at the next
// one, without repeating or skipping an event. To get only new events, set q.After to
// [oncelog.Newest].
//
// If retention removes events before you have read them, the sequence ends with an
// [*oncelog.TrimmedError]. To continue with the remaining events, follow its Rest.
func (c *Client) Follow(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		r := &eventReader{client: c, query: q, follows: true, yield: yield}
		live := request{accept: "text/event-stream", silence: followSilence, endless: true}
		if err := r.read(ctx, live, r.takeMessages); err != nil && ctx.Err() == nil {
			yield(oncelog.Record{}, err)
		}
	}
}

// eventReader yields the events of one query, from several nodes if needed.
type eventReader struct {
	client *Client
	// query selects the events that haven't been read yet.
	query       oncelog.Query
	consistency oncelog.Consistency
	// follows is set if the responses are live streams.
	follows bool
	yield   func(oncelog.Record, error) bool
	// progress is set once the current response has moved the query forward, with an event or a
	// position.
	progress bool
	// limitReached is set once the query's limit is reached.
	limitReached bool
	// omitsLimit is set if the client applies the limit itself, instead of sending it to the node.
	omitsLimit bool
	// continues is set if a page has ended early or timed out, and the query needs another request.
	continues bool
	// link is the header Link of the latest response.
	link string
	// responded is set once a node has accepted the query.
	responded bool
	// retryAfter is how long the node asked the client to wait before its next request.
	retryAfter time.Duration
	// waited is how much of the time for the first response is already used up.
	waited time.Duration
}

// readList yields the events that the log has now. That can take several requests.
func (r *eventReader) readList(ctx context.Context) error {
	// Only an array shows where it ends. Some proxies end a broken response cleanly, so with one
	// event per line, half of a list would look like all of it.
	get := request{accept: "application/json", searches: r.query.IsFiltered() || isRangeByID(&r.query)}
	for more := true; more; more = r.continues {
		r.continues = false
		if err := r.read(ctx, get, r.takeArray); err != nil {
			return err
		}
	}
	return nil
}

// read requests the remaining events from one node after the other. It ends when take returns nil:
// the query is complete, or yield has stopped the iteration.
func (r *eventReader) read(
	ctx context.Context, call request, take func(context.Context, *http.Response, *lines) error,
) error {
	c := r.client
	ctx, cancel := r.limitSearch(ctx, call)
	defer cancel()
	err := c.persist(ctx, call, func(b *backoff) error {
		if r.complete() {
			return nil
		}
		b.extend(-r.waited)
		r.waited = 0
		call.method = http.MethodGet
		call.path = r.path()
		call.log = r.query.Log
		call.waitsSince = b.since
		call.detour = &b.detour
		res, err := c.send(ctx, call)
		// The same request would time out again. Without a limit, the node sends signs of life while it searches.
		if c.retry && r.mayBeLatePage(err) {
			r.omitsLimit = true
			r.continues = true
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		r.remember(res.Header)
		r.reportWarnings(ctx, res.Header)
		stream := c.lines.Get().(*lines)
		defer c.lines.Put(stream)
		stream.reset(res.Body)
		r.progress = false
		r.retryAfter = 0
		begun := time.Now()
		err = take(ctx, res, stream)
		if r.progress {
			*b = c.newBackoff()
			b.since = b.since.Add(-stream.waited)
		} else if call.searches {
			b.extend(time.Since(begun) - stream.waited)
		}
		b.retryAfter = max(b.retryAfter, r.retryAfter)
		return err
	})
	if trimmed, ok := errors.AsType[*oncelog.TrimmedError](err); ok {
		rest := r.query
		rest.Whole = trimmed.First
		trimmed.Rest = &rest
	}
	return err
}

// path returns the path and the parameters of the next request.
func (r *eventReader) path() string {
	q := r.query
	if r.omitsLimit {
		q.Limit = 0
	}
	parameters := wire.QueryParameters(&q, r.consistency)
	// With this parameter, a node knows that the read has begun, and no longer rejects it because of a field.
	if r.responded && q.Log != "" {
		parameters.Set("log", q.Log)
	}
	return withParameters("/events", parameters)
}

// mayBeLatePage reports whether err may mean that a page timed out before the node had found its time range.
func (r *eventReader) mayBeLatePage(err error) bool {
	isPage := r.query.Limit > 0 && !r.omitsLimit && !r.follows
	problem, ok := errors.AsType[*wire.Problem](err)
	return ok && problem.Code == wire.CodeUnavailable && isPage && isRangeByID(&r.query)
}

// limitSearch returns a context that ends after [WithTimeout] without an event. A node that
// searches for long shows that it's working, so nothing else would end its response. A filter
// or a time range is expected to take long, so it has no such limit.
func (r *eventReader) limitSearch(ctx context.Context, call request) (context.Context, context.CancelFunc) {
	if call.endless || call.searches || !r.client.hasTimeout {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(r.client.timeout, func() {
		cancel(&endedError{context.DeadlineExceeded, r.client.expired})
	})
	yield := r.yield
	r.yield = func(record oncelog.Record, err error) bool {
		timer.Stop() // the caller can take its time
		defer timer.Reset(r.client.timeout)
		return yield(record, err)
	}
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// complete reports whether no more events can match the query.
func (r *eventReader) complete() bool {
	return r.limitReached || r.query.HasNoTopics() || r.follows && r.query.Before > 0 && r.query.After+1 >= r.query.Before
}

// remember records what retention had already removed when the response began. Otherwise another
// node would report that as a gap. It also binds the rest of the query to the log that responded
// first. A node with another log rejects it then, even if it's the same node after a restore.
func (r *eventReader) remember(h http.Header) {
	if whole, err := strconv.ParseUint(h.Get("Oncelog-Whole"), 10, 64); err == nil {
		r.query.Whole = max(r.query.Whole, whole)
	}
	r.query.Log = cmp.Or(h.Get(logHeader), r.query.Log)
}

// takeArray reads a response that is a JSON array of events.
func (r *eventReader) takeArray(ctx context.Context, res *http.Response, stream *lines) error {
	r.link = res.Header.Get("Link")
	stream.scanner.Split(new(arraySplitter).split)
	for {
		element, err := stream.next()
		switch {
		case errors.Is(err, io.EOF):
			return r.turnPage()
		case errors.Is(err, wire.ErrAnswer):
			return fmt.Errorf("client: %w", err)
		case err != nil:
			return incompleteAnswer(ctx, err) // makes the client request the remaining events
		}
		if more, err := r.take(element, &stream.decoder); !more {
			return err
		}
	}
}

// turnPage moves the query to the next page if a filtered page has run out of time. It takes only
// the place from the link, because the next page may come from another node.
func (r *eventReader) turnPage() error {
	// With Newest, the link leads to events that don't exist yet.
	if !r.query.IsFiltered() || r.query.Limit == 0 || r.query.After == oncelog.Newest {
		return nil
	}
	next, err := nextParameters(r.link)
	switch {
	case next == nil:
		return err
	case r.query.Order == oncelog.ByID:
		r.query.After, err = strconv.ParseUint(next.Get("after"), 10, 64)
	default:
		r.query.Before, err = strconv.ParseUint(next.Get("before"), 10, 64)
	}
	if err == nil && r.query.Order.IsByTime() {
		r.query.From, err = wire.ParseCursor(next.Get("cursor"))
	}
	if err != nil {
		return fmt.Errorf("client: %w: its Link: %w", wire.ErrAnswer, err)
	}
	r.continues = true
	return nil
}

// nextParameters returns the parameters in a Link header, or nil unless it leads to a next page.
func nextParameters(header string) (url.Values, error) {
	link, isNext := strings.CutSuffix(header, `>; rel="next"`)
	if !isNext {
		return nil, nil
	}
	_, parameters, _ := strings.Cut(link, "?")
	next, err := url.ParseQuery(parameters)
	if err != nil {
		return nil, fmt.Errorf("client: %w: its Link: %w", wire.ErrAnswer, err)
	}
	return next, nil
}

// takeMessages reads a live stream.
func (r *eventReader) takeMessages(ctx context.Context, res *http.Response, stream *lines) error {
	if res.StatusCode == http.StatusNoContent {
		return nil
	}
	for m := new(message); !r.complete(); {
		if err := m.read(stream); errors.Is(err, wire.ErrAnswer) {
			return err
		} else if err != nil {
			return incompleteAnswer(ctx, err)
		}
		r.retryAfter = max(r.retryAfter, m.retry)
		switch {
		case m.event == "gap":
			trimmed, err := wire.DecodeGap(m.data)
			if err != nil {
				return fmt.Errorf("client: %w", err)
			}
			return trimmed
		case m.event == "" && len(m.data) > 0:
			if more, err := r.take(m.data, &stream.decoder); !more {
				return err
			}
		case m.id > 0 || m.event == "live": // an empty log is live at 0
			// The node has sent all matching events up to this id.
			r.query.After = m.id
			r.progress = true
		}
	}
	return nil
}

// take yields an event, given as JSON. It reports whether the iteration continues.
func (r *eventReader) take(text []byte, d *wire.Decoder) (more bool, err error) {
	record, err := d.Record(text)
	if err != nil {
		return false, fmt.Errorf("client: %w", err)
	}
	r.advance(&record)
	more = r.yield(record, nil)
	if r.omitsLimit && r.limitReached {
		return false, nil // the node would keep sending
	}
	return more, nil
}

// advance makes the query continue after an event.
func (r *eventReader) advance(last *oncelog.Record) {
	r.progress = true
	switch r.query.Order {
	case oncelog.ByID:
		r.query.After = last.ID
	case oncelog.ByIDDescending:
		r.query.Before = last.ID
	case oncelog.ByTime, oncelog.ByTimeDescending:
		r.query.From = oncelog.Moment{Timestamp: last.Timestamp, ID: last.ID}
	}
	if r.query.Limit > 0 {
		r.query.Limit--
		r.limitReached = r.query.Limit == 0
	}
}

// pathOf returns the path and the parameters of a query.
func pathOf(q *oncelog.Query, consistency oncelog.Consistency) string {
	return withParameters("/events", wire.QueryParameters(q, consistency))
}

func withParameters(path string, parameters url.Values) string {
	return strings.TrimSuffix(path+"?"+parameters.Encode(), "?")
}
