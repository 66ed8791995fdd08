package httpapi_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const good = `{"topic":"order","event_id":"e1","timestamp":"2025-12-19T06:36:16.388Z","source":"postman","payload":{"v":1}}`

// call sends one request to a server's handler. Headers have the form "Name: value".
func call(t *testing.T, log *fakeLog, method, target, body string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	s, err := httpapi.New(httpapi.Config{Log: log, Consumers: log, Meters: log, Schemas: log, OnBackupReport: func(bool) error { return nil }, OnExportReport: func(string, bool) error { return nil }, Node: "n1", Names: []string{"example.com"}, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // some streams have no end
	defer cancel()
	r := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	requireDescribed(t, r, w)
	return w
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	asJSON := []string{"Content-Type: application/json"}
	live := []string{"Accept: text/event-stream"}
	zipped := compressed(t, "gzip", func(w io.Writer) { _, _ = io.WriteString(w, good) })
	for _, c := range []struct {
		name, method, target, body string
		headers                    []string
		status                     int
		want                       string // a part of the body
	}{
		{"event", "POST", "/publish", good, nil, 200, `{"status":"stored","topic":"order","event_id":"e1","id":3}`},
		{"event as JSON with a character set", "POST", "/publish", good, []string{"Content-Type: application/json; charset=UTF-8"}, 200, "stored"},
		{"event, queued", "POST", "/publish", good, []string{"Prefer: wait=1, respond-async"}, 202, `{"status":"queued","event_id":"e1"}`},
		{
			"batch", "POST", "/publish/batch", "[" + good + "," + good + "]", nil, 200,
			`{"received":2,"stored":1,"duplicates":1,"results":[{"status":"stored","topic":"order","event_id":"e1","id":3},` +
				`{"status":"duplicate","topic":"order","event_id":"e1","id":3,"conflict":false}]}`,
		},
		{"batch, minimal", "POST", "/publish/batch", "[" + good + "]", []string{"Prefer: return=minimal"}, 200, `{"received":1,"stored":1,"duplicates":0}`},
		{"batch, queued", "POST", "/publish/batch", "[" + good + "]", []string{"Prefer: respond-async"}, 202, `{"status":"queued","received":1}`},
		{"events", "GET", "/events", "", nil, 200, `[{"id":1,"topic":"order",`},
		{"events as lines", "GET", "/events?limit=1", "", []string{"Accept: application/x-ndjson"}, 200, "}\n"},
		{"previews", "GET", "/events?limit=1&preview=2", "", []string{"Accept: application/x-ndjson"}, 200, `"preview":"{\"","payload_bytes":7,`},
		{"previews in an array", "GET", "/events?preview=2", "", nil, 400, "preview needs the header Accept: application/x-ndjson"},
		{"a preview of nothing", "GET", "/events?preview=0", "", []string{"Accept: application/x-ndjson"}, 400, "preview must be"},
		{"no events", "GET", "/events?topic=none", "", nil, 200, "[]"},
		{"one event", "GET", "/events/2", "", nil, 200, `{"id":2,"topic":"login"`},
		{"topics", "GET", "/topics?consistency=stale", "", nil, 200, `[{"topic":"order","count":2,"first_id":1,"last_id":2,"retained":2,"bytes":100,"keys":2}]`},
		{"stats", "GET", "/stats", "", nil, 200, `"uptime_seconds":1.5,`},
		{"cluster", "GET", "/cluster", "", nil, 200, `"role":"leader"`},
		{"the cluster's times", "GET", "/cluster", "", nil, 200, `"verified_at":1000`},
		{"transfer", "POST", "/cluster/transfer-leadership", "", nil, 200, `{"leader":"n9"}`},
		{"transfer to", "POST", "/cluster/transfer-leadership", `{"to":"n3"}`, nil, 200, `{"leader":"n3"}`},
		{"leave", "POST", "/cluster/leave", `{"node":"n3"}`, asJSON, 200, `{"name":"n3","id":"id","voters":3,"failure_tolerance":1}`},
		{"leave by force", "POST", "/cluster/leave", `{"node":"n1","force":true}`, asJSON, 200, `"name":"n1"`},
		{"live", "GET", "/livez", "", nil, 200, ""},
		{"ready", "GET", "/readyz", "", nil, 200, ""},
		{"home", "GET", "/", "", []string{"Accept: */*"}, 200, "curl http://"},
		{"home in a browser", "GET", "/", "", []string{"Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}, 200, "<!doctype html>"},
		{"options", "OPTIONS", "/publish", "", nil, 204, ""},

		{"no JSON", "POST", "/publish", "{", nil, 400, `"code":"not_json"`},
		{"no body", "POST", "/publish", "", nil, 400, `"code":"not_json"`},
		{"lines as JSON", "POST", "/publish/batch", good + "\n" + good + "\n", nil, 400, "one event per line needs Content-Type: application/x-ndjson"},
		{"one line as JSON", "POST", "/publish/batch", good + "\n", nil, 422, "one event per line needs Content-Type: application/x-ndjson"},
		{"lines as CloudEvents", "POST", "/publish/batch", goodCloud + "\n" + goodCloud, []string{asCloudEvents}, 400, "must be an array of CloudEvents; a second object"},
		{"batch cut", "POST", "/publish/batch", "[" + good, nil, 400, `"code":"not_json"`},
		{"bad time-out", "POST", "/publish", good, []string{"Request-Timeout: -1"}, 400, `"code":"bad_request"`},
		{"time-out that is no number", "GET", "/stats", "", []string{"Request-Timeout: NaN"}, 400, `"code":"bad_request"`},
		{"gzip by its old name", "POST", "/publish", zipped, []string{"Content-Encoding: x-gzip"}, 200, "stored"},
		{"gzip and nothing", "POST", "/publish", zipped, []string{"Content-Encoding: identity, GZIP"}, 200, "stored"},
		{"gzip that is none", "POST", "/publish", good, []string{"Content-Encoding: gzip"}, 400, `"code":"bad_request"`},
		{"zstd that is none", "POST", "/publish", good, []string{"Content-Encoding: zstd"}, 400, `"code":"bad_request"`},
		{"unknown path", "GET", "/nothing", "", nil, 404, `"code":"not_found"`},
		{"address that ends in a slash", "POST", "//publish/", good, nil, 200, `"status":"stored"`},
		{"headers without a value", "POST", "/publish", good, []string{"Content-Type: ", "Accept: "}, 200, `"status":"stored"`},
		{"unknown path", "GET", "/event", "", nil, 404, `there is no path \"/event\"; /openapi.json lists them`},
		{"path below an event", "GET", "/events/1/x", "", nil, 404, `"code":"not_found"`},
		{"unknown event", "GET", "/events/99", "", nil, 404, `"code":"not_found"`},
		{"event 0", "GET", "/events/0", "", nil, 404, `"code":"not_found"`},
		{"event beyond all numbers", "GET", "/events/99999999999999999999999", "", nil, 404, `"code":"not_found"`},
		{"last event there could be", "GET", "/events/18446744073709551615", "", nil, 404, `"code":"not_found"`},
		{"event without a number", "GET", "/events/x1", "", nil, 400, `"code":"bad_request"`},
		{"method", "GET", "/publish", "", nil, 405, `"code":"method_not_allowed"`},
		{"publishing to the list", "POST", "/events", good, nil, 405, `POST /publish`},
		{"method on a read", "DELETE", "/events", "", nil, 405, `"code":"method_not_allowed"`},
		{"accept", "GET", "/stats", "", []string{"Accept: text/html"}, 406, `"code":"not_acceptable"`},
		{"accept not", "GET", "/stats", "", []string{"Accept: application/json;q=0, text/*"}, 406, `"code":"not_acceptable"`},
		{"wait without a number", "GET", "/events?wait=x", "", nil, 400, "from 1 to 30"},
		{"wait for too long", "GET", "/events?wait=31", "", nil, 400, "from 1 to 30"},
		{"wait in another order", "GET", "/events?wait=1&order=-id", "", nil, 400, "leave out order"},
		{"wait beyond the newest event", "GET", "/events?wait=1&after=3", "", nil, 409, `"code":"cursor_ahead","last_id":2}`},
		{"live stream that waits", "GET", "/events?wait=1", "", live, 400, "leave out order and wait"},
		{"live stream in another order", "GET", "/events?order=-id", "", live, 400, "leave out order and wait"},
		{"live stream after a word", "GET", "/events", "", append(live, "Last-Event-ID: x"), 400, "Last-Event-ID must be an id"},
		{"live stream beyond the newest event", "GET", "/events", "", append(live, "Last-Event-ID: 3"), 409, `"code":"cursor_ahead","last_id":2}`},
		{"live stream at its end", "GET", "/events?before=3", "", append(live, "Last-Event-ID: 2"), 204, ""},
		{"live stream of some events", "GET", "/events?limit=1", "", live, 200, "\nid: 1\ndata: {\"id\":1,\"topic\":\"order\","},
		{"content type", "POST", "/publish", good, []string{"Content-Type: text/plain"}, 415, `"code":"unsupported_media_type"`},
		{"content type of a form", "POST", "/publish", good, []string{"Content-Type: application/x-www-form-urlencoded"}, 415, ""},
		{"lines for one event", "POST", "/publish", good, []string{"Content-Type: application/x-ndjson"}, 415, ""},
		{"character set", "POST", "/publish", good, []string{"Content-Type: application/json; charset=latin1"}, 415, ""},
		{"encoding", "POST", "/publish", good, []string{"Content-Encoding: br"}, 415, `"code":"unsupported_encoding"`},
		{"encoding twice", "POST", "/publish", good, []string{"Content-Encoding: gzip, gzip"}, 415, `"code":"unsupported_encoding"`},
		{"body over its limit", "POST", "/publish/batch", "[" + strings.Repeat(" ", oncelog.MaxBodyBytes) + "]", nil, 413, `"code":"too_large"`},
		{"payload over its limit", "POST", "/publish", strings.Replace(good, "1}", `"`+strings.Repeat("x", 1<<20)+`"}`, 1), nil, 413, `"code":"too_large"`},
		{"too many events", "POST", "/publish/batch", "[" + strings.Repeat(good+",", 100_000) + good + "]", nil, 413, `"code":"too_large"`},
		{"no event", "POST", "/publish", "{}", nil, 422, `{"pointer":"/source","detail":"is required"}`},
		{"empty batch", "POST", "/publish/batch", "[]", nil, 422, `"code":"invalid_event"`},
		{"batch with a number in it", "POST", "/publish/batch", "[" + good + ",7]", nil, 422, `"pointer":"/1"`},
		{"leave of the last voter", "POST", "/cluster/leave", `{"node":"n1"}`, asJSON, 409, `"code":"refused"`},
		{"leave without a content type", "POST", "/cluster/leave", `{"node":"n3"}`, nil, 415, `"code":"unsupported_media_type"`},
		{"unfence of a log that has no fences", "POST", "/cluster/unfence", `{}`, asJSON, 409, `"code":"refused"`},
		{"unfence without a content type", "POST", "/cluster/unfence", ``, nil, 415, `"code":"unsupported_media_type"`},
		{"unfence with a mistyped field", "POST", "/cluster/unfence", `{"forse":true}`, asJSON, 422, `"pointer":"/forse"`},
		{"dismiss without a content type", "POST", "/cluster/dismiss", `{}`, nil, 415, `"code":"unsupported_media_type"`},
		{"dismiss of nothing", "POST", "/cluster/dismiss", `{}`, asJSON, 422, `"pointer":"/changes"`},
		{"dismiss in a log without fences", "POST", "/cluster/dismiss", `{"changes":["a"]}`, asJSON, 409, `"refused"`},
		{"export report", "POST", "/export/reports", `{"name":"hourly","outcome":"failed"}`, asJSON, 204, ``},
		{"export report without a name", "POST", "/export/reports", `{"outcome":"saved"}`, asJSON, 422, `"pointer":"/name"`},
		{"backup report", "POST", "/backup/reports", `{"outcome":"failed"}`, asJSON, 204, ``},
		{"backup report without a content type", "POST", "/backup/reports", `{"outcome":"saved"}`, nil, 415, `"code":"unsupported_media_type"`},
		{"backup report of another outcome", "POST", "/backup/reports", `{"outcome":"ok"}`, asJSON, 422, `"pointer":"/outcome"`},
		{"leave of nobody", "POST", "/cluster/leave", `{}`, asJSON, 422, `"pointer":"/node"`},
		{"leave without a body", "POST", "/cluster/leave", ``, asJSON, 400, `"code":"not_json"`},
		{"transfer to a number", "POST", "/cluster/transfer-leadership", `{"to":3}`, nil, 422, `"pointer":"/to"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			log := new(fakeLog).fill(2, `{"n":1}`)
			w := call(t, log, c.method, c.target, c.body, c.headers...)
			require.Equal(t, c.status, w.Code, w.Body.String())
			require.Contains(t, w.Body.String(), c.want)
			require.Regexp(t, "^no-(store|cache)$", w.Header().Get("Cache-Control"), "no proxy may keep it without asking")
			if c.status < 400 {
				return
			}
			require.Len(t, log.records, 2, "an error stores nothing")
			require.Equal(t, "application/problem+json", w.Header().Get("Content-Type"))
			p, err := wire.DecodeProblem(w.Body.Bytes())
			require.NoError(t, err)
			require.Equal(t, c.status, p.Status)
			require.NotEmpty(t, p.Detail)
			require.Equal(t, c.status == 405, w.Header().Get("Allow") != "")
		})
	}
}

func TestQueryErrors(t *testing.T) {
	t.Parallel()
	for _, query := range []string{
		"tpoic=a", "Topic=a", "limit=1&limit=2", "source=a&source=a", "limit=0", "limit=-1", "limit=1.5", "limit=x", "limit=",
		"after=-1", "after=x", "after=99999999999999999999", "before=0", "before=", "since=someday", "until=01/02/2025",
		"order=up", "order=", "cursor=5_5", "order=-id&cursor=5_5", "order=timestamp&cursor=5", "order=-timestamp&cursor=5_0", "consistency=eventual",
		"topic=", "event_id=", "source=", "topic=%ff", "topic=%zz", "a;b", "event_id=" + strings.Repeat("x", 256),
	} {
		w := call(t, new(fakeLog), "GET", "/events?"+query, "")
		require.Equal(t, 400, w.Code, query)
		require.Contains(t, w.Body.String(), `"code":"bad_request"`, query)
	}
	for _, target := range []string{"/stats?topic=a", "/topics?consistency=x", "/events/1?limit=1"} {
		require.Equal(t, 400, call(t, new(fakeLog), "GET", target, "").Code, target)
	}
}

func TestQueries(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(10, "{}")
	for query, want := range map[string]string{
		"":                                "1 2 3 4 5 6 7 8 9 10",
		"order=id&consistency=stale":      "1 2 3 4 5 6 7 8 9 10",
		"order=-id":                       "10 9 8 7 6 5 4 3 2 1",
		"order=-timestamp":                "10 9 8 7 6 5 4 3 2 1",
		"topic=login":                     "2 4 6 8 10",
		"topic=login&topic=order&limit=3": "1 2 3",
		"after=3&before=7":                "4 5 6",
		"source=other":                    "",
		"event_id=exx2ns":                 "3",
		"since=2025-12-19T00:00:07Z":      "8 9 10",
		"until=2025-12-19T01:00:02%2B01:00&limit=100": "1 2",
		"until=2025-12-19T01:00:02+01:00":             "1 2", // a + in a query is a space
		"since=1766102407&until=2025-12-20":           "8 9 10",
	} {
		w := call(t, log, "GET", "/events?"+query, "", "Accept: application/x-ndjson;q=0.5")
		require.Equal(t, 200, w.Code, query)
		require.Equal(t, "application/x-ndjson", w.Header().Get("Content-Type"))
		require.Equal(t, want, ids(t, w.Body.String()), query)
	}
}

// ids returns the ids of the events in an NDJSON response.
func ids(t *testing.T, lines string) string {
	t.Helper()
	var d wire.Decoder
	var all []string
	for line := range strings.Lines(lines) {
		r, err := d.Record([]byte(line))
		require.NoError(t, err)
		all = append(all, fmt.Sprint(r.ID))
	}
	return strings.Join(all, " ")
}

// TestPagesFollowEachOther follows the links from page to page. The events are so large that the
// server reads some pages in two passes.
func TestPagesFollowEachOther(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	log := new(fakeLog).fill(20, `{"x":"`+strings.Repeat("x", 200_000)+`"}`)
	for _, c := range []struct{ target, want string }{
		{"/events?limit=7&topic=order", "1 3 5 7 9 11 13 15 17 19"},
		{"/events?limit=9&order=-id&topic=order", "19 17 15 13 11 9 7 5 3 1"},
		{"/events?limit=10&topic=order", "1 3 5 7 9 11 13 15 17 19"},
		{"/events?limit=3", "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20"},
	} {
		var all []string
		for target := c.target; target != ""; {
			w := call(t, log, "GET", target, "", "Accept: application/x-ndjson")
			require.Equal(t, 200, w.Code)
			all = append(all, ids(t, w.Body.String()))
			target = nextPage(w.Header())
		}
		require.Equal(t, c.want, strings.Join(all, " "))
	}
	require.Contains(t, log.consistency, oncelog.Stale, "the second pass")
}

// TestPagesInTimeOrderAreASnapshot follows the links while events with earlier timestamps arrive.
// The events are so large that the server reads some pages in two passes.
func TestPagesInTimeOrderAreASnapshot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for order, want := range map[string]string{
		"timestamp":  "3 6 9 12 2 5 8 11 1 4 7 10",
		"-timestamp": "1 4 7 10 2 5 8 11 3 6 9 12",
	} {
		log := new(fakeLog)
		add := func(n int) {
			for range n {
				i := len(log.records) + 1
				log.add(&oncelog.Event{
					Topic: "order", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(0, int64(i*2%3)).UTC(),
					Payload: []byte(`{"x":"` + strings.Repeat("x", 300_000) + `"}`),
				})
			}
		}
		add(12)
		var all []string
		for target := "/events?limit=5&order=" + order; target != ""; add(1) {
			w := call(t, log, "GET", target, "", "Accept: application/x-ndjson")
			require.Equal(t, 200, w.Code)
			all = append(all, ids(t, w.Body.String()))
			target = nextPage(w.Header())
			if target != "" {
				require.Regexp(t, `^/events\?before=13&cursor=[0-2]_[0-9]+&limit=5&order=`+order+"$", target)
			}
		}
		require.Equal(t, want, strings.Join(all, " "))
		require.Equal(t, []oncelog.Consistency{oncelog.Linearizable, oncelog.Stale}, log.consistency[:2], "where the walk ends, then the page")
	}
	w := call(t, new(fakeLog), "GET", "/events?order=timestamp&limit=5", "")
	require.Equal(t, "[]", w.Body.String())
}

func TestErrorsOfTheLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err     error
		status  int
		code    wire.Code
		outcome string
	}{
		{oncelog.ErrQueueFull, 429, wire.CodeQueueFull, "not_applied"},
		{oncelog.ErrNotApplied, 503, wire.CodeNotApplied, "not_applied"},
		{oncelog.ErrOutcomeUnknown, 503, wire.CodeOutcomeUnknown, "unknown"},
		{oncelog.ErrClosed, 503, wire.CodeClosed, "unknown"},
		{oncelog.ErrDiskFull, 507, wire.CodeDiskFull, "not_applied"},
		{context.DeadlineExceeded, 503, wire.CodeOutcomeUnknown, "unknown"},
		{oncelog.ErrCorrupt, 500, wire.CodeInternal, "unknown"},
		{errors.New("open /secret"), 500, wire.CodeInternal, "unknown"},
	} {
		log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { return fmt.Errorf("fake: %w", c.err) }}
		for _, request := range [][3]string{
			{"/publish", good, "X: "},
			{"/publish/batch", "[" + good + "]", "X: "},
			{"/publish/batch", good, "Content-Type: application/x-ndjson"},
			{"/publish", good, "Prefer: respond-async"},
		} {
			w := call(t, log, "POST", request[0], request[1], request[2], "Request-Timeout: 0.01")
			require.Equal(t, c.status, w.Code, c.err)
			p, err := wire.DecodeProblem(w.Body.Bytes())
			require.NoError(t, err)
			require.Equal(t, c.code, p.Code)
			require.Equal(t, c.outcome, p.Outcome)
			require.True(t, p.Retryable)
			require.Equal(t, c.status == 429 || c.status == 503, w.Header().Get("Retry-After") != "")
			require.NotContains(t, p.Detail, "secret")
		}
	}
}

func TestReadsWithoutQuorum(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(1, "{}")
	log.operateErr = oncelog.ErrUnavailable
	log.eventsErr = func(context.Context, int) error { return oncelog.ErrUnavailable }
	for _, target := range []string{"/events", "/events?limit=1", "/events/1", "/stats", "/topics", "/cluster", "/readyz"} {
		w := call(t, log, "GET", target, "")
		require.Equal(t, 503, w.Code, target)
		require.Contains(t, w.Body.String(), `"outcome":"not_applied","retryable":true`)
		require.NotEmpty(t, w.Header().Get("Retry-After"))
	}
	require.Equal(t, 503, call(t, log, "POST", "/cluster/transfer-leadership", "").Code)
	require.Equal(t, 200, call(t, log, "GET", "/livez", "").Code)
}

func TestDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, requireDeadlines)
}

func requireDeadlines(t *testing.T) {
	t.Helper()
	var left time.Duration
	log := new(fakeLog).fill(1, "{}")
	log.publishErr = func(ctx context.Context, _ []oncelog.Event) error {
		deadline, _ := ctx.Deadline()
		left = time.Until(deadline)
		return nil
	}
	for value, want := range map[string]time.Duration{"": 10 * time.Second, "600": 10 * time.Second, "2.5": 2500 * time.Millisecond} {
		require.Equal(t, 200, call(t, log, "POST", "/publish", good, "Request-Timeout: "+value).Code)
		require.Equal(t, want, left)
	}
	reads := 0
	log.eventsErr = func(ctx context.Context, _ int) error {
		if reads++; reads == 1 {
			return nil // the newest event
		}
		<-ctx.Done()
		return ctx.Err()
	}
	w := call(t, log, "GET", "/events", "", "Request-Timeout: 0.01")
	require.Equal(t, 503, w.Code)
	require.Contains(t, w.Body.String(), `"code":"unavailable"`)
	require.Contains(t, w.Body.String(), "no event that matches was found within 10ms")
	require.NotContains(t, w.Body.String(), "quorum", "the node has caught up")
	require.Empty(t, w.Header().Get("Link"), "nothing was read")

	log.eventsErr = func(ctx context.Context, _ int) error {
		<-ctx.Done()
		return fmt.Errorf("%w: no leader is known", oncelog.ErrUnavailable)
	}
	w = call(t, log, "GET", "/events", "", "Request-Timeout: 0.01")
	require.Equal(t, 503, w.Code)
	require.Contains(t, w.Body.String(), "no quorum within the deadline: no leader is known")
}

func TestHeadIsGetWithoutABody(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog).fill(2000, `{"n":1}`))
	for _, path := range []string{
		"/", "/events", "/events?limit=2", "/events?topic=none", "/events?wait=1", "/events?limit=1999", "/events/1", "/events/77777", "/stats", "/topics",
		"/cluster", "/livez", "/readyz", "/retention", "/openapi.json", "/ui/app.js", "/nowhere", "/publish",
	} {
		const plain = "Accept-Encoding: identity"
		get, head := do(t, "GET", url+path, "", plain), do(t, "HEAD", url+path, "", plain)
		if head.ContentLength >= 0 {
			require.EqualValues(t, len(get.text), head.ContentLength, path)
		}
		require.Equal(t, get.StatusCode, head.StatusCode, path)
		require.Empty(t, head.text)
		for _, name := range []string{"Content-Type", "Link", "Vary"} {
			require.Equal(t, get.Header.Get(name), head.Header.Get(name), path+name)
		}
	}
}

// answer is a response with its body.
type answer struct {
	*http.Response
	text string
}

func do(t *testing.T, method, url, body string, headers ...string) answer {
	t.Helper()
	return doBy(t, http.DefaultClient, method, url, body, headers...)
}

func doBy(t *testing.T, client *http.Client, method, url, body string, headers ...string) answer {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	res, err := client.Do(r)
	require.NoError(t, err)
	defer func() { require.NoError(t, res.Body.Close()) }()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return answer{res, string(text)}
}

// The log fails after the first chunk was sent. The client must notice that the response is
// incomplete.
func TestIncompleteAnswersAreRecognized(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(5000, `{"n":1}`)
	log.eventsErr = func(_ context.Context, n int) error {
		if n == 4000 {
			return oncelog.ErrUnavailable
		}
		return nil
	}
	url := serve(t, log)
	for _, media := range []string{"application/json", "application/x-ndjson"} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", url+"/events", nil)
		require.NoError(t, err)
		r.Header.Set("Accept", media)
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		require.Equal(t, 200, res.StatusCode)
		_, err = io.ReadAll(res.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.NoError(t, res.Body.Close())
	}
}

func TestConfig(t *testing.T) {
	t.Parallel()
	logger := slog.New(slog.DiscardHandler)
	for _, cfg := range []httpapi.Config{
		{},
		{Log: new(fakeLog)},
		{Logger: logger},
		{Log: new(fakeLog), Logger: logger, StallTimeout: -1},
		{Log: new(fakeLog), Logger: logger, MaxConnections: -1},
		{Log: new(fakeLog), Logger: logger, Names: []string{"https://a"}},
	} {
		_, err := httpapi.New(cfg)
		require.Error(t, err)
	}
}

// The node's output has the reason for each internal error that a client gets.
func TestInternalErrorsAreFoundByTheirID(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ method, path, body, header string }{
		{"GET", "/stats", "", "Accept: */*"},
		{"GET", "/events", "", "Accept: text/event-stream"},
		{"POST", "/publish", good, asJSON},
		{"POST", "/publish/batch", good, asLines},
	} {
		var output bytes.Buffer
		fault := errors.New("open /secret: too many open files")
		log := new(fakeLog).fill(1, "{}")
		log.operateErr = fault
		log.eventsErr = func(context.Context, int) error { return fault }
		log.publishErr = func(context.Context, []oncelog.Event) error { return fault }
		s := newServer(t, log, func(c *httpapi.Config) { c.Logger = slog.New(slog.NewTextHandler(&output, nil)) })
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), c.method, c.path, strings.NewReader(c.body))
		name, value, _ := strings.Cut(c.header, ": ")
		r.Header.Set(name, value)
		s.Handler().ServeHTTP(w, r)
		found := regexp.MustCompile(`with instance=(\w{8})","code":"internal","instance":"(\w{8})"`).FindStringSubmatch(w.Body.String())
		require.Len(t, found, 3, "%s: %s", c.path, w.Body)
		require.Equal(t, found[1], found[2])
		require.Regexp(t, `instance=`+found[1]+` .*error="open /secret: too many open files"`, output.String())
		require.NotContains(t, w.Body.String(), "secret")
	}
}

// An error names what is invalid, and the Go client passes that on.
func TestErrorsNameWhatIsInvalid(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "/publish", "{}", "not an event: /topic is required"},
		{"POST", "/publish/batch", "[{}]", "not an event: /0/topic is required"},
		{"POST", "/publish/batch", "[]", "not a valid batch: must have at least one event"},
		{"POST", "/publish/batch", "{}", "not a valid batch: must be an array of events"},
		{"PUT", "/consumers/a", `{"lanes":999}`, "not a valid consumer: /lanes must be"},
		{"PUT", "/consumers/a", `{"key":"x"}`, "not a valid consumer: /key must be"},
		{"POST", "/consumers/a/claim", "{}", "not a valid claim: /member must have"},
		{"POST", "/consumers/a/ack", "{}", "not a valid acknowledgment: /claim must be"},
		{"POST", "/consumers/a/seek", "{}", "not a valid position: /after is required"},
		{"PUT", "/retention", "{}", "not a valid retention rule: must have"},
		{"POST", "/cluster/transfer-leadership", `{"to":7}`, "not a valid request: /to must be"},
		{"POST", "/cluster/leave", "{}", "not a valid request: /node must be"},
	} {
		w := call(t, new(fakeLog), c.method, c.path, c.body, asJSON)
		require.Equal(t, http.StatusUnprocessableEntity, w.Code)
		p, err := wire.DecodeProblem(w.Body.Bytes())
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(p.Detail, c.want), p.Detail)
		require.ErrorIs(t, p, oncelog.ErrInvalid)
		require.True(t, strings.HasPrefix(p.Unwrap().Error(), c.want), p.Unwrap().Error())
	}
}
