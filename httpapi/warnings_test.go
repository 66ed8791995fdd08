package httpapi_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestEveryFormOfResponseHasTheWarnings(t *testing.T) {
	t.Parallel()
	log := newScanner(`{"c":"é"}`)
	const warning = `[{"code":"doubtful","parameter":"zone","value":"EST","detail":` +
		`"this zone has no daylight saving time; name a place, such as America/New_York"}]`
	require.Contains(t, log.get(t, "/aggregate?zone=EST").Body.String(), `"warnings":`+warning)
	for target, accept := range map[string]string{
		"/aggregate?":      "text/csv",
		"/events?":         "application/json",
		"/events?wait=1&":  "application/x-ndjson",
		"/events?limit=1&": "text/event-stream",
	} {
		h := log.get(t, target+"zone=EST", "Accept: "+accept).Header()
		require.JSONEq(t, warning, h.Get(wire.WarningsHeader), target)
		require.NotContains(t, log.get(t, target+"where=c", "Accept: "+accept).Header(), wire.WarningsHeader, target)
	}
}

func TestWarningsFitTheHeadersOfAProxy(t *testing.T) {
	t.Parallel()
	var many []string
	for n := range oncelog.MaxFunctions {
		many = append(many, "'"+strings.Repeat("é", n)+"'")
	}
	for _, fields := range [][]string{many, {"'" + strings.Repeat("😀", 3000) + "'"}} {
		h := newScanner(`{}`).get(t, "/aggregate?format=csv&after=1&"+url.Values{"max": fields}.Encode()).Header()
		require.Regexp(t, `^[ -~]+$`, h.Get(wire.WarningsHeader), "a header must be ASCII")
		require.NotEmpty(t, wire.WarningsOf(h))
		require.LessOrEqual(t, len(h.Get(wire.WarningsHeader)), 2000)
	}
}

func TestPermalinksKeepTheirMeaningOfBrackets(t *testing.T) {
	t.Parallel()
	log := newScanner(`{"n":1,"tags":["a"]}`, `{"n":2,"tags[]":"a"}`, `{"n":4}`)
	rows, permalink := totalsIn(t, log.get(t, "/aggregate?sum=n&where=tags[]=a").Body.String())
	require.JSONEq(t, `[{"count":2,"sum":{"n":"3"}}]`, rows)
	again, _ := totalsIn(t, log.get(t, permalink).Body.String())
	require.Equal(t, rows, again)

	// Version 0.2.0 wrote these.
	for permalink, want := range map[string]string{
		"/aggregate?before=4&expect=1&log=new&sum=n&where=tags%5B%5D%3Da":    `[{"count":1,"sum":{"n":"2"}}]`,
		"/aggregate?before=4&expect=2&log=new&sum=n&where=tags%5B%5D%21%3Da": `[{"count":2,"sum":{"n":"5"}}]`,
		"/aggregate?before=4&by=tags%5B0%5D&expect=3&log=new":                `[{"by":{"tags[0]":null},"count":3}]`,
	} {
		for range 2 { // the response's own permalink has the same meaning
			rows, permalink = totalsIn(t, log.get(t, permalink).Body.String())
			require.JSONEq(t, want, rows, permalink)
		}
	}
	require.Equal(t, http.StatusBadRequest, log.get(t, "/events?lists=false").Code)
}

func TestOnlyTotalsWarnOfADayWithoutItsLastSecond(t *testing.T) {
	t.Parallel()
	log := newScanner(`{}`)
	for parameters, next := range map[string]string{
		"until=2026-03-31T23:59:59":                                       "2026-04-01",
		"until=2026-03-31T23:59:59.999Z":                                  "2026-04-01",
		"until=2026-03-31T21:59:59Z&zone=Europe/Berlin":                   "2026-04-01",
		"until=2026-03-31T23:59:59Z&zone=Europe/Berlin":                   "2026-04-01T02:00:00+02:00",
		"since=2026-03-01T00:00:00-05:00&until=2026-03-31T23:59:59-04:00": "2026-04-01T04:00:00Z",
	} {
		require.Contains(t, log.get(t, "/aggregate?"+parameters).Body.String(), "write "+next+`"`, parameters)
		// Released commands stop an erasure at any warning about its events.
		require.NotContains(t, log.get(t, "/events?"+parameters).Header(), wire.WarningsHeader, parameters)
	}
	for _, parameters := range []string{"until=2026-04-01", "until=2026-03-31T12:59:59", "until=2026-03-31T23:59:58", "since=2026-03-31"} {
		require.NotContains(t, log.get(t, "/aggregate?"+parameters).Body.String(), "exclusive", parameters)
	}
}
