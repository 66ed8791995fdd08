package httpapi_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

func usageLog() *fakeScanner {
	return newScanner(`{"c":"acme","t":"0.1","u":1}`, `{"c":"acme","t":0.2,"u":2}`, `{"c":"globex","t":"n/a","u":1}`, `{"t":-5e2}`)
}

// totalsIn returns the rows and the permalink of a response.
func totalsIn(t *testing.T, text string) (rows, permalink string) {
	t.Helper()
	var totals struct {
		Rows      json.RawMessage
		Permalink string
	}
	require.NoError(t, json.Unmarshal([]byte(text), &totals))
	require.NotEmpty(t, totals.Permalink, text)
	return string(totals.Rows), "/aggregate" + totals.Permalink
}

func TestTotalsInJSON(t *testing.T) {
	t.Parallel()
	log := usageLog()
	require.JSONEq(t, `{"log":"new","through":4,"count":4,"rows":[
		{"window":"2025-12-19T00:00:00+01:00","by":{"c":"acme"},"count":2,"sum":{"t":"0.3"},"max":{"t":"0.2"},"distinct":{"u":2}},
		{"window":"2025-12-19T00:00:00+01:00","by":{"c":"globex"},"count":1,"sum":{"t":"0"},"max":{"t":null},"distinct":{"u":1}},
		{"window":"2025-12-19T00:00:00+01:00","by":{"c":null},"count":1,"sum":{"t":"-500"},"max":{"t":"-500"},"distinct":{"u":0}}],
		"skipped":[{"field":"t","count":1,"first_id":3},{"field":"u","count":1,"first_id":4}],"other_groups":0,"removed":0,"erased":0,"warnings":[],
		"permalink":"?before=5&by=c&distinct=u&expect=4&log=new&max=t&since=2025-11-30T23%3A00%3A00Z&sum=t&window=day&zone=Europe%2FBerlin"}`,
		log.get(t, "/aggregate?by=c&sum=t&max=t&distinct=u&window=day&zone=Europe/Berlin&since=2025-12-01").Body.String())
	for parameters, want := range map[string]string{
		"":                          `"through":4,"count":4,"rows":[{"count":4}],"skipped":[],`,
		"before=3":                  `"through":2,"count":2,`,
		"before=99&after=3":         `"through":4,"count":1,`,
		"after=last":                `"through":4,"count":0,"rows":[{"count":0}]`,
		"after=7&consistency=stale": `"through":7,"count":0,`,
		"by=c&topic=none":           `"rows":[]`,
		"by=c&top=1":                `"rows":[{"by":{"c":"acme"},"count":2}],"skipped":[],"other_groups":2,`,
		"sum=u&sum=u&sum=payload.u": `"sum":{"u":"4","payload.u":"4"}`,
	} {
		require.Contains(t, log.get(t, "/aggregate?"+parameters).Body.String(), want, parameters)
	}
}

func TestTotalsInCSV(t *testing.T) {
	t.Parallel()
	log := newScanner(`{"ç":"=1+1","t":-1}`, `{"ç":"-5","t":2}`, `{"ç":"a,\"b\""}`, `{"ç":""}`, `{"t":3}`, `{"ç":"\tx"}`, `{"ç":"@a"}`)
	w := log.get(t, "/aggregate?by=%C3%A7&min=t&last=%C3%A7&window=year", "Accept: text/csv")
	require.Equal(t, strings.ReplaceAll(`window,ç,count,min(t),last(ç)
YEAR,"",1,,""
YEAR,"'	x",1,,"'	x"
YEAR,-5,1,2,-5
YEAR,'=1+1,1,-1,'=1+1
YEAR,'@a,1,,'@a
YEAR,"a,""b""",1,,"a,""b"""
YEAR,,1,3,
`, "YEAR", "2025-01-01T00:00:00Z"), w.Body.String())
	for name, want := range map[string]string{
		"Content-Type": "text/csv; charset=utf-8", "Oncelog-Through": "7", "Oncelog-Removed": "0", "Oncelog-Erased": "0",
		"Oncelog-Skipped":   `[{"field":"t","count":4,"first_id":3},{"field":"\u00e7","count":1,"first_id":5}]`,
		"Oncelog-Permalink": "?before=8&by=%C3%A7&expect=7&last=%C3%A7&log=new&min=t&window=year",
	} {
		require.Equal(t, want, w.Header().Get(name), name)
	}
}

func TestALinkChoosesTheFormat(t *testing.T) {
	t.Parallel()
	log := usageLog()
	link, asked := log.get(t, "/aggregate?by=c&sum=t&format=csv", "Accept: application/json"), log.get(t, "/aggregate?by=c&sum=t", "Accept: text/csv")
	require.Equal(t, asked.Body.String(), link.Body.String())
	asked.Header().Set("Content-Disposition", "attachment; filename=totals.csv")
	require.Equal(t, asked.Header(), link.Header(), "even the permalink is the same")
	require.Contains(t, log.get(t, "/aggregate?format=json", "Accept: text/html").Body.String(), `"count":4`)

	failed := log.get(t, "/aggregate?format=csv&expect=1")
	require.Equal(t, http.StatusGone, failed.Code)
	require.Empty(t, failed.Header().Get("Content-Disposition"), "a browser must show the error, not save it")
	require.Equal(t, "window,customer,count,sum(tokens)\n0001-01-01T00:00:00Z,acme,1,5\n", call(t, new(fakeLog), "GET", "/meters/tokens/totals?format=csv", "").Body.String())
}

func TestAPermalinkKeepsItsDay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := usageLog()
		const target = "/aggregate?window=1d&since=yesterday&until=today&zone=America/New_York&empty=true&topic=none"
		rows, permalink := totalsIn(t, log.get(t, target).Body.String())
		require.JSONEq(t, `[{"window":"1999-12-30T00:00:00-05:00","count":0}]`, rows)
		time.Sleep(72 * time.Hour)
		again, same := totalsIn(t, log.get(t, permalink).Body.String())
		require.Equal(t, []string{rows, permalink}, []string{again, same})
	})
}

// Without until, the empty windows reach the present. A permalink still returns the same rows.
func TestAPermalinkKeepsItsEmptyWindows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := usageLog()
		const target = "/aggregate?window=1d&since=2d&empty=true&topic=none"
		rows, permalink := totalsIn(t, log.get(t, target).Body.String())
		require.JSONEq(t, `[{"window":"1999-12-30T00:00:00Z","count":0},{"window":"1999-12-31T00:00:00Z","count":0}]`, rows)
		time.Sleep(72 * time.Hour)
		again, same := totalsIn(t, log.get(t, permalink).Body.String())
		require.Equal(t, []string{rows, permalink}, []string{again, same})
		require.Contains(t, log.get(t, "/aggregate?window=1y&since=1d&empty=true").Body.String(), `"count":4,"rows"`, "later events still count")
	})
}

func TestInvalidAggregations(t *testing.T) {
	t.Parallel()
	for parameters, want := range map[string]string{
		"limit=1": "unknown parameter", "top=0&by=c": "top must be", "top=1": "by", "expect=-1": "expect must be", "window=": "window",
		"window=7m": "window", "window=day&window=day": "2 times", "zone=Local": "zone", "sum=": "sum", "by=timestamp": "payload.timestamp",
		"window=5h": "6h", "window=1.5d": "1d", "window=367d": "366", "window=90m": "6h", "window=-6h": "6h", "format=xlsx": "json or csv", "format=": "json or csv",
		"empty=true": "needs a window", "window=day&empty=1": "true or false", "window=day&empty_until=now": "needs empty",
		strings.Repeat("sum=t&", 33): "32", strings.Repeat("by=c&", 9): "8", strings.Repeat("search=a&", 101): "100",
	} {
		w := usageLog().get(t, "/aggregate?"+parameters)
		require.Equal(t, http.StatusBadRequest, w.Code, parameters)
		require.Contains(t, w.Body.String(), want, parameters)
	}
}

func TestAPermalinkGivesTheSameRowsOrAnError(t *testing.T) {
	t.Parallel()
	log := usageLog()
	rows, permalink := totalsIn(t, log.get(t, "/aggregate?sum=t&after=1&whole=1&where=u").Body.String())
	_, second := totalsIn(t, log.get(t, permalink).Body.String())
	require.Equal(t, permalink, second)

	publishTo(t, log.fakeLog, "order")
	log.remove(1)
	again, _ := totalsIn(t, log.get(t, permalink).Body.String())
	require.Equal(t, rows, again, "neither later events nor other removals matter")

	w := log.get(t, permalink+"&topic=order")
	require.Equal(t, http.StatusGone, w.Code)
	require.Contains(t, w.Body.String(), `"code":"unexpected_count"`)
	log.remove(2)
	w = log.get(t, permalink)
	require.Equal(t, http.StatusGone, w.Code)
	require.Contains(t, w.Body.String(), `"code":"trimmed"`)

	require.Contains(t, log.get(t, "/aggregate?after=1").Body.String(), `"removed":2`)
	require.Equal(t, http.StatusGone, log.get(t, "/aggregate?after=1&whole=2").Code)
}

// The log shares 4 events with the log old, and has grown again.
func TestTotalsOfARestoredLog(t *testing.T) {
	t.Parallel()
	log := newScanner(numbered(9)...)
	for parameters, want := range map[string]int{
		"log=old&before=5&expect=4": 200, "log=old&before=6&expect=5": 409, "log=old&after=4": 200, "log=old&after=5": 409,
		"log=other&before=2": 409, "log=new&before=99": 200, "after=10": 409, "log=old&after=last": 200,
	} {
		require.Equal(t, want, log.get(t, "/aggregate?"+parameters).Code, parameters)
	}
	require.Contains(t, log.get(t, "/aggregate?log=old&before=7").Body.String(), "up to position 6, but it kept them only up to 4")
}

func TestTotalsAreLimitedToTheTokensTopics(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, usageLog())
	_, narrow := s.create(`{"name":"t","can":["read"],"topics":["o*"]}`)
	get := func(target, token string) (rows, permalink string) {
		_, text := s.do("GET", target, token, "")
		return totalsIn(t, text)
	}
	for target, want := range map[string]string{
		"/aggregate?by=topic": `[{"by":{"topic":"order"},"count":2}]`, "/aggregate?topics=l*": `[{"count":0}]`,
	} {
		rows, permalink := get(target, narrow)
		require.Equal(t, want, rows, target)
		rows, _ = get(permalink, rootToken)
		require.Equal(t, want, rows, "a wider token gets the same rows from %s", permalink)
	}
	_, all := get("/aggregate", rootToken)
	status, _ := s.do("GET", all, narrow, "")
	require.Equal(t, http.StatusGone, status)
}

func TestMissingColumnsReachTheClientWithoutAWarning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := usageLog()
		log.missingColumns = []string{"c", `"a=b"`}
		require.Contains(t, log.get(t, "/aggregate?by=c").Body.String(), `"missing_columns":["c","\"a=b\""],"warnings":[]`)
		c := servePipesOf(t, newServer(t, log.fakeLog, log.serves)).goClient()
		totals, err := c.Aggregate(t.Context(), oncelog.Aggregation{By: []string{"c"}}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, log.missingColumns, totals.MissingColumns)
	})
}

// The client returns the totals and the errors that the server has computed.
func TestTotalsInGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := usageLog()
		log.remove(1)
		server := newServer(t, log.fakeLog, log.serves, restored)
		c := servePipesOf(t, server).goClient()
		for _, a := range []oncelog.Aggregation{
			{},
			{Query: oncelog.Query{Allowed: oncelog.TopicPatterns{}}, By: []string{"c"}},
			{Query: oncelog.Query{After: oncelog.Newest}, Functions: []oncelog.Function{oncelog.Avg.Of("t")}},
			{
				Query: oncelog.Query{Where: []string{"t"}, Log: "old", After: 1, Before: 5}, Expect: new(uint64(3)), Window: "2s", Zone: "Asia/Kathmandu",
				Functions: []oncelog.Function{oncelog.Last.Of("c"), oncelog.Sum.Of("t"), oncelog.Distinct.Of("u"), oncelog.Sum.Of("t")}, By: []string{"c", "u"}, Top: 2,
			},
		} {
			want, err := server.Aggregate(t.Context(), a, oncelog.Linearizable)
			require.NoError(t, err)
			got, err := c.Aggregate(t.Context(), a, oncelog.Linearizable)
			require.NoError(t, err)
			for i := range min(len(want.Rows), len(got.Rows)) {
				require.Equal(t, want.Rows[i].Window.String(), got.Rows[i].Window.String())
				got.Rows[i].Window = want.Rows[i].Window
			}
			require.Equal(t, want, got)
		}
		for _, f := range []struct {
			oncelog.Aggregation
			want error
		}{
			{oncelog.Aggregation{Window: "7m"}, oncelog.ErrInvalidQuery},
			{oncelog.Aggregation{Query: oncelog.Query{Limit: 1}}, oncelog.ErrInvalidQuery},
			{oncelog.Aggregation{Functions: []oncelog.Function{{Kind: "topic", Field: "order"}}}, oncelog.ErrInvalidQuery},
			{oncelog.Aggregation{Query: oncelog.Query{Log: "other", After: 1}}, oncelog.ErrCursorAhead},
			{oncelog.Aggregation{Query: oncelog.Query{After: 1}, Expect: new(uint64(0))}, oncelog.ErrUnexpectedCount},
			{oncelog.Aggregation{Expect: new(uint64(4))}, oncelog.ErrUnexpectedCount},
			{oncelog.Aggregation{Expect: new(uint64(4))}, oncelog.ErrTrimmed},
		} {
			_, err := server.Aggregate(t.Context(), f.Aggregation, oncelog.Linearizable)
			require.ErrorIs(t, err, f.want)
			_, err = c.Aggregate(t.Context(), f.Aggregation, oncelog.Linearizable)
			require.ErrorIs(t, err, f.want)
		}
	})
}

// A scan of 5 minutes outlasts the timeouts of the server and of the client. Only
// Request-Timeout and the caller's context limit it.
func TestLongScans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newScanner(numbered(300)...)
		log.pace = time.Second
		server := servePipes(t, log.fakeLog, log.serves)
		for _, c := range []*client.Client{server.goClient(), server.goClient(client.WithTimeout(time.Second))} {
			totals, err := c.Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
			require.NoError(t, err)
			require.Equal(t, uint64(300), totals.Count)
			require.Zero(t, c.Resent())
		}

		begun := time.Now()
		res := doBy(t, server.client(), "GET", "http://x/aggregate", "", "Request-Timeout: 60")
		require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
		require.Contains(t, res.text, "within the Request-Timeout of 1m0s")
		require.InDelta(t, 60, time.Since(begun).Seconds(), 1)

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err := server.goClient().Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(3 * time.Second)
		require.Zero(t, log.scans.Load(), "the scan ends when its client leaves")

		log.noQuorum.Store(true)
		require.Equal(t, http.StatusServiceUnavailable, doBy(t, server.client(), "GET", "http://x/aggregate", "").StatusCode)
	})
}

// A client that has only closed its sending side gets its totals.
func TestScansOutlastAHalfClose(t *testing.T) {
	t.Parallel()
	log := newScanner(numbered(120)...)
	log.pace = 10 * time.Millisecond
	conn := dial(t, serve(t, log.fakeLog, log.serves))
	send(t, conn, "GET /aggregate HTTP/1.1\r\nHost: x\r\n\r\n")
	require.NoError(t, conn.(*net.TCPConn).CloseWrite())
	text, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Contains(t, string(text), `"count":120`)
}

func TestANodeThatStopsEndsItsScans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newScanner(numbered(300)...)
		log.pace = time.Second
		server := newServer(t, log.fakeLog, log.serves)
		conn := servePipesOf(t, server).dial()
		send(t, conn, "GET /aggregate HTTP/1.1\r\nHost: x\r\n\r\n")
		time.AfterFunc(time.Minute, func() { _ = server.Shutdown(t.Context()) })
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
		require.NoError(t, res.Body.Close())
	})
}

func TestAClientThatStopsReadingLosesItsRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newScanner(numbered(20_000)...)
		send(t, servePipes(t, log.fakeLog, log.serves).dial(), "GET /aggregate?by=n HTTP/1.1\r\nHost: x\r\n\r\n")
		time.Sleep(29 * time.Second)
		require.Equal(t, int64(1), log.scans.Load())
		time.Sleep(2 * time.Second)
		require.Zero(t, log.scans.Load())
	})
}
