package httpapi

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// params are the parameters of a URL. All of them are known, and only the repeatable ones can occur
// more than once. Most methods read one parameter, so that [cmp.Or] can list them, and return the first error.
type params struct {
	values url.Values
	// now is what times such as "today" refer to. Only [Server.timedParams] sets it.
	now time.Time
}

var repeatable = []string{
	"topic", "topics", "where", "search", "sum", "min", "max", "avg", "distinct", "last", "p50", "p90", "p95", "p99", "by",
}

func newParams(r *http.Request, known ...string) (params, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return params{}, badRequest("cannot parse the query: %v", err)
	}
	for name, all := range values {
		if !slices.Contains(known, name) {
			return params{}, badRequest("unknown parameter %q%s", name, parameterHint(r, name, all[0], known))
		}
		if len(all) > 1 && !slices.Contains(repeatable, name) {
			return params{}, badRequest("the parameter %s is given %d times", name, len(all))
		}
	}
	return params{values: values}, nil
}

// timedParams is newParams for parameters that include times.
func (s *Server) timedParams(r *http.Request, known ...string) (params, error) {
	p, err := newParams(r, known...)
	p.now = s.cfg.Clock()
	return p, err
}

// query parses the parameters of GET /events, most of which GET /aggregate has too.
func (p params) query() (q oncelog.Query, c oncelog.Consistency, err error) {
	q.Topics = p.values["topic"]
	q.Where = p.values["where"]
	q.Search = p.values["search"]
	for _, topic := range q.Topics {
		if err := checkName("topic", topic); err != nil {
			return q, c, err
		}
	}
	err = cmp.Or(
		p.lists(&q), p.patterns(&q), p.name("event_id", &q.EventID), p.name("source", &q.Source),
		p.ids(&q), p.partial(&q), p.times(&q), p.order(&q), p.cursor(&q), p.count("limit", &q.Limit),
	)
	if err != nil {
		return q, c, err
	}
	c, err = p.consistency()
	return q, c, err
}

// lists reads [wire.ListsParameter]. Conditions look into lists without it too, except in a permalink:
// one that lacks it is from a version in which brackets were only part of a name.
func (p params) lists(q *oncelog.Query) error {
	value, given := p.value(wire.ListsParameter)
	if given && value != "true" {
		return badRequest("%s must be true, not %q", wire.ListsParameter, value)
	}
	if !given && p.values.Has("expect") && p.values.Has("before") && p.values.Has("log") {
		q.Where = query.WithoutLists(q.Where)
	}
	return nil
}

// value returns the value of a parameter, and whether the request has it.
func (p params) value(name string) (string, bool) {
	all := p.values[name]
	if len(all) == 0 {
		return "", false
	}
	return all[0], true
}

func (p params) name(name string, dst *string) error {
	value, given := p.value(name)
	if !given {
		return nil
	}
	*dst = value
	return checkName(name, value)
}

// checkName returns an error if no event can have the value.
func checkName(name, value string) error {
	if value == "" || len(value) > oncelog.MaxNameBytes || !utf8.ValidString(value) {
		return badRequest("%s must be 1 to %d bytes of UTF-8", name, oncelog.MaxNameBytes)
	}
	return nil
}

// patterns reads the parameter topics, whose values can be the beginning of topic names.
func (p params) patterns(q *oncelog.Query) error {
	q.Allowed = p.values["topics"]
	if len(q.Allowed) > access.MaxTopics {
		return badRequest("topics is given %d times; %d are allowed", len(q.Allowed), access.MaxTopics)
	}
	for _, pattern := range q.Allowed {
		if beginning, open := strings.CutSuffix(pattern, "*"); beginning != "" || !open {
			if err := checkName("topics", beginning); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p params) ids(q *oncelog.Query) (err error) {
	if value, given := p.value("after"); given {
		if q.After, err = strconv.ParseUint(value, 10, 64); err != nil {
			return badRequest("after must be an id or last, not %q", value)
		}
		q.Whole = q.After + 1
	}
	if value, given := p.value("whole"); given {
		whole, err := strconv.ParseUint(value, 10, 64)
		if err != nil || whole == 0 {
			return badRequest("whole must be that of a Link or an answer, not %q", value)
		}
		q.Whole = max(q.Whole, whole)
	}
	if value, given := p.value("before"); given {
		// In a Query, 0 means no bound.
		if q.Before, err = strconv.ParseUint(value, 10, 64); err != nil || q.Before == 0 {
			return badRequest("before must be an id of 1 or more, not %q", value)
		}
	}
	return nil
}

// partial must be called after ids.
func (p params) partial(q *oncelog.Query) error {
	err := p.flag("partial", &q.Partial)
	if q.Partial {
		q.Whole = wire.WholeOfPartial
	}
	return err
}

// times reads since, until and zone. It replaces them with absolute times, so that the links to later
// pages select the same span.
func (p params) times(q *oncelog.Query) error {
	zone, err := query.LoadZone(p.values.Get("zone"))
	if err != nil {
		return err
	}
	p.values.Del("zone")
	return p.period(zone, &q.Since, &q.Until)
}

// period reads since and until, and replaces them with the absolute times.
func (p params) period(zone *time.Location, since, until *time.Time) error {
	sinceText, untilText := p.values.Get("since"), p.values.Get("until")
	if err := cmp.Or(p.time("since", zone, p.now, since), p.time("until", zone, p.now, until)); err != nil {
		return err
	}
	if end := query.EndOfRange(*since, *until, asTimeText(sinceText), asTimeText(untilText)); !end.Equal(*until) {
		*until = end
		p.values.Set("until", end.Format(time.RFC3339Nano))
	}
	return nil
}

// time reads a parameter with a time, and replaces it with the absolute time.
func (p params) time(name string, zone *time.Location, now time.Time, dst *time.Time) (err error) {
	value, given := p.value(name)
	if !given {
		return nil
	}
	if *dst, err = query.ParseTime(asTimeText(value), zone, now); err != nil {
		return badRequest("%s %q %v", name, value, err)
	}
	p.values.Set(name, dst.Format(time.RFC3339Nano))
	return nil
}

// plusOffset matches a time with an offset whose + wasn't escaped as %2B. In a query, + means a
// space.
var plusOffset = regexp.MustCompile(`^(\d.*:.*) (\d\d:?\d\d)$`)

func asTimeText(value string) string { return plusOffset.ReplaceAllString(value, "$1+$2") }

func (p params) order(q *oncelog.Query) error {
	value, given := p.value("order")
	orders := []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending}
	for _, order := range orders {
		if !given || value == order.String() {
			q.Order = order
			return nil
		}
	}
	return badRequest("order must be id, -id, timestamp or -timestamp, not %q", value)
}

// cursor must be called after order.
func (p params) cursor(q *oncelog.Query) (err error) {
	value, given := p.value("cursor")
	switch {
	case !given:
		return nil
	case !q.Order.IsByTime():
		return badRequest("cursor is for the orders timestamp and -timestamp, not %v; "+
			"in that order, pages continue with after or before", q.Order)
	}
	if q.From, err = wire.ParseCursor(value); err != nil {
		return badRequest("cursor must be that of a Link header: %v", err)
	}
	return nil
}

// count reads a parameter with a positive number.
func (p params) count(name string, dst *int) (err error) {
	if value, given := p.value(name); given {
		if *dst, err = strconv.Atoi(value); err != nil || *dst < 1 {
			return badRequest("%s must be a whole number of 1 or more, not %q", name, value)
		}
	}
	return nil
}

// maxPreview is the size of the longest preview of a payload.
const maxPreview = 64 << 10

// preview returns how many bytes of each payload the client wants to see, or 0 if it wants whole
// events. Previews are only available for lines, so that a JSON array always has the same fields.
func (p params) preview(media string) (size int, err error) {
	value, given := p.value("preview")
	if !given {
		return 0, nil
	}
	if media != mediaLines {
		return 0, badRequest("preview needs the header Accept: %s", mediaLines)
	}
	if size, err = strconv.Atoi(value); err != nil || size < 1 || size > maxPreview {
		return 0, badRequest("preview must be a number of bytes from 1 to %d, not %q", maxPreview, value)
	}
	return size, nil
}

// onlyConsistency returns the consistency of a request that has no other parameters.
func onlyConsistency(r *http.Request) (oncelog.Consistency, error) {
	p, err := newParams(r, "consistency")
	if err != nil {
		return 0, err
	}
	return p.consistency()
}

func (p params) consistency() (oncelog.Consistency, error) {
	value, given := p.value("consistency")
	for _, c := range []oncelog.Consistency{oncelog.Linearizable, oncelog.Stale} {
		if !given || value == c.String() {
			return c, nil
		}
	}
	return 0, badRequest("consistency must be linearizable or stale, not %q", value)
}

// timeout returns the time limit of a request: the value of its Request-Timeout header, but at most
// the server's own limit.
func (s *Server) timeout(h http.Header) (time.Duration, error) {
	timeout, err := requestedTimeout(h)
	return min(timeout, s.cfg.RequestTimeout), err
}

// endless is a timeout that never passes.
const endless = time.Duration(math.MaxInt64 / 2)

// requestedTimeout returns the value of the header Request-Timeout, which is centuries without it.
func requestedTimeout(h http.Header) (time.Duration, error) {
	value := h.Get("Request-Timeout")
	if value == "" {
		return endless, nil
	}
	seconds, err := strconv.ParseFloat(value, 64)
	if err != nil || !(seconds > 0) {
		return 0, badRequest("Request-Timeout must be a number of seconds above 0, not %q", value)
	}
	return time.Duration(min(seconds, endless.Seconds()) * float64(time.Second)), nil
}
