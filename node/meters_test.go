package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

var tokensMeter = oncelog.Meter{
	Name: "tokens", Topics: []string{"usage"}, Where: []string{"status!=500"}, Sum: "tokens", By: []string{"customer"},
	Window: "month", Zone: "Europe/Berlin",
}

// usageWindowEnd ends the window of a usageEvent in tokensMeter.
var usageWindowEnd = time.Date(2026, 3, 31, 22, 0, 0, 0, time.UTC)

func usageEvent(id, customer string, tokens int, limit json.Number) oncelog.Event {
	e := oncelog.Event{
		Topic: "usage", EventID: id, Timestamp: time.Date(2026, 3, 10, 0, 0, 0, 0, time.UTC), Source: "api",
		Payload: fmt.Appendf(nil, `{"customer":%q,"tokens":%d}`, customer, tokens),
	}
	if limit != "" {
		e.Limits = oncelog.Limits{"tokens": limit}
	}
	return e
}

// usageJSON returns an event of March 2026. rest has further members, each after a comma.
func usageJSON(id, payload, rest string) string {
	return fmt.Sprintf(`{"topic":"usage","event_id":%q,"timestamp":"2026-03-10T00:00:00Z","source":"api","payload":%s%s}`, id, payload, rest)
}

// caller sends requests to one node.
type caller struct {
	t *testing.T
	n *Node
}

// want sends a request, and checks its status and that its response contains each of the parts. A line of
// request after the first is a header.
func (c caller) want(request, body string, status int, parts ...string) string {
	c.t.Helper()
	got, text := c.send(request, body)
	require.Equal(c.t, status, got, "%s: %s", request, text)
	for _, part := range parts {
		require.Contains(c.t, text, part, request)
	}
	return text
}

// send is want without the checks.
func (c caller) send(request, body string) (status int, _ string) {
	c.t.Helper()
	lines := strings.Split(request, "\n")
	method, path, _ := strings.Cut(lines[0], " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.n.Addr()+path, strings.NewReader(body))
	require.NoError(c.t, err)
	r.Header.Set("Content-Type", "application/json")
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	response, err := httpClientOf(c.n).Do(r)
	require.NoError(c.t, err)
	text, err := io.ReadAll(response.Body)
	require.NoError(c.t, err)
	require.NoError(c.t, response.Body.Close())
	return response.StatusCode, string(text)
}

func awaitMeter(t *testing.T, n *Node, name string) {
	t.Helper()
	require.Eventually(t, func() bool {
		m, err := n.meters.Meter(t.Context(), name, oncelog.Linearizable)
		return err == nil && m.Ready
	}, time.Minute, 10*time.Millisecond)
}

// The requests go to a follower, so the limits and the totals also travel between nodes.
func TestMetersThroughTheAPI(t *testing.T) {
	t.Parallel()
	c := caller{t, aFollower(startCluster(t))}
	c.want("POST /publish", usageJSON("early", `{"customer":"acme","tokens":60}`, ""), 200)
	c.defineMeter()
	c.runIntoLimit()
	c.makeMistakes()
	c.readTotals()

	c.want("DELETE /meters/tokens/totals", "", 400, "exactly one value")
	c.want("DELETE /meters/tokens/totals?where=customer=a&where=customer=b", "", 400, "exactly one value")
	c.want("DELETE /meters/tokens/totals?where=customer='acme'", "", 400)
	c.want("DELETE /meters/tokens?where=customer=acme", "", 400, "/totals")
	c.want("DELETE /meters/tokens/totals?where=customer=acme", "", 200, `{"forgotten":1,"pending":["n1","n2","n3"]}`)
	c.want("POST /publish", usageJSON("fresh", `{"customer":"acme","tokens":100}`, `,"limits":{"tokens":100}`), 200, `"totals":{"tokens":"100"}`)
	c.want("DELETE /meters/tokens", "", 204)
	c.want("GET /meters/tokens/totals", "", 404)
	require.Equal(t, "[]", c.want("GET /meters", "", 200))
	c.want("POST /publish", usageJSON("r2", `{}`, `,"limits":{"tokens":1000}`), 402, "refused earlier")
	c.want("GET /events?topic=usage&event_id=r2", "", 200, "[]")
}

func (c caller) defineMeter() {
	const definition = `{"topics":["usage"],"where":["status!=500"],"sum":"tokens","by":["customer"],"window":"month","zone":"Europe/Berlin"}`
	c.want("PUT /meters/tokens", definition, 201, `{"name":"tokens",`+definition[1:len(definition)-1]+`,"ready":`)
	c.want("PUT /meters/tokens", definition, 200)
	c.want("PUT /meters/tokens", `{"topics":["usage"]}`, 409, `"code":"fixed"`)
	for body, pointer := range map[string]string{
		`{}`: "/topics", `{"topics":["a*b"]}`: "/topics/0", `{"topics":["a"],"window":"7m"}`: "/window",
		`{"topics":["a"],"zone":"Mars"}`: "/zone", `{"topics":["a"],"where":["a~b"]}`: "/where",
		`{"topics":["a"],"where":["a='b'"]}`: "/where", `{"topics":["a"],"by":["a","payload.a"]}`: "/by",
		`{"topics":["a"],"by":["a","b","c","d","e"]}`: "/by", `{"topics":["a"],"sum":""}`: "/sum", `{"topics":["a"],"avg":"a"}`: "/avg",
	} {
		c.want("PUT /meters/other", body, 422, `"pointer":"`+pointer+`"`)
	}
	awaitMeter(c.t, c.n, "tokens")
}

func (c caller) runIntoLimit() {
	const forty, limit = `{"customer":"acme","tokens":40}`, `,"limits":{"tokens":"100"}`
	c.want("POST /publish", usageJSON("r1", forty, limit), 200, `"status":"stored"`, `"id":2,"totals":{"tokens":"100"},"left":{"tokens":"0"},"window_ends":{"tokens":"2026-03-31T22:00:00Z"}}`)
	c.want("POST /publish", usageJSON("r1", forty, `,"limits":{"tokens":0}`), 200, `"conflict":false,"totals":{"tokens":"100"},"left":{"tokens":"-100"},"window_ends":{"tokens":"2026-03-31T22:00:00Z"}}`)
	refusal := []string{`"code":"over_limit"`, `"outcome":"not_applied"`, `"retryable":false`, `"meter":"tokens","totals":{"tokens":"100"}`}
	c.want("POST /publish", usageJSON("r2", forty, limit), 402, refusal...)
	c.want("POST /publish", usageJSON("r2", forty, `,"limits":{"tokens":1e9}`), 402, refusal...)
	require.NotContains(c.t, c.want("POST /publish", usageJSON("r2", forty, ""), 402), `"totals"`)
	const cloudEvent = "POST /publish\nContent-Type: application/cloudevents+json"
	c.want(cloudEvent, `{"specversion":"1.0","type":"other","id":"1","source":"api"}`, 204)

	batch := []string{usageJSON("r3", forty, limit), usageJSON("refund", `{"customer":"acme","tokens":-40}`, limit), usageJSON("r4", forty, limit)}
	c.want("POST /publish/batch", "["+strings.Join(batch, ",")+"]", 200, `{"received":3,"stored":2,"duplicates":0,"refused":1,`,
		`{"status":"refused","topic":"usage","event_id":"r3","meter":"tokens","totals":{"tokens":"100"},"left":{"tokens":"0"},"resets":"2026-03-31T22:00:00Z","window_ends":{"tokens":"2026-03-31T22:00:00Z"},"retry_at":"2026-03-31T22:00:00Z"}`, `"totals":{"tokens":"60"}`)
	c.want("GET /meters/tokens", "", 200, `"ready":true`, `"refused":2,"skipped":[],"removed":0,"erased":0`)
	c.want("GET /stats", "", 200, `"total_received_queued":6`)
	c.want("GET /metrics", "", 200, `oncelog_meter_refused_events_total{meter="tokens"} 2`, `oncelog_meter_rows{meter="tokens"} 1`)
}

// A mistake never switches a limit off, and never changes the outcome of a known key.
func (c caller) makeMistakes() {
	const good, limit = `{"customer":"bolt","tokens":1}`, `,"limits":{"tokens":5}`
	for _, mistake := range [][2]string{
		{good, `,"limits":{"tokns":5}`},
		{good, `,"limits":{"tokens":"lots"}`},
		{good, `,"limits":{"tokens":null}`},
		{good, `,"limits":{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"tokens":5}`},
		{`{"customer":"bolt","tokens":1,"status":500}`, limit},
		{`{"customer":"bolt","tokens":"one"}`, limit},
		{`{"tokens":1}`, limit},
		{`{"customer":"` + strings.Repeat("x", 256) + `","tokens":1}`, limit},
	} {
		c.want("POST /publish", usageJSON("new", mistake[0], mistake[1]), 422, `"pointer":"/limits`)
		c.want("POST /publish", usageJSON("r1", mistake[0], mistake[1]), 200, `"status":"duplicate"`)
		c.want("POST /publish", usageJSON("r2", mistake[0], mistake[1]), 402)
	}
	c.want("POST /publish", usageJSON("new", good, `,"limits":null`), 422)
	c.want("POST /publish", strings.Replace(usageJSON("new", good, limit), "usage", "other", 1), 422, "topic")
	c.want("POST /_bulk\nContent-Type: application/x-ndjson", `{"create":{"_index":"usage","_id":"r2"}}`+"\n{}\n", 200, `"status":400`, "refused")
	c.want("POST /publish\nPrefer: respond-async", usageJSON("new", good, limit), 422, "respond-async")
	wrong, right := usageJSON("wrong", `{}`, limit), usageJSON("new", good, limit)
	c.want("POST /publish/batch", "["+right+","+wrong+"]", 422, `"pointer":"/1/limits/tokens"`)
	c.want("POST /publish/batch\nContent-Type: application/x-ndjson", wrong+"\n"+right+"\n", 200, `"status":"invalid","line":1`, `"status":"stored"`)
	c.want("POST /publish", usageJSON("none", `{"customer":"bolt"}`, `,"limits":{}`), 200)
}

func (c caller) readTotals() {
	const acme = `{"window":"2026-03-01T00:00:00+01:00","by":{"customer":"acme"},"count":4,"sum":{"tokens":"100"}}`
	all := c.want("GET /meters/tokens/totals", "", 200, `"through":7,"count":6,"rows":[`+acme+`,{`, `"skipped":[{"field":"tokens","count":1,"first_id":7}]`)
	require.NotContains(c.t, all, "permalink")
	for _, query := range []string{
		"where=customer=acme&where=customer=nobody", "top=1", "where=customer=acme&at=2026-03-31T23:30",
		"where=customer=acme&since=2026-03-01&until=2026-04-01",
	} {
		c.want("GET /meters/tokens/totals?"+query, "", 200, `"rows":[`+acme+`]`)
	}
	const march = `"rows":[{"window":"2026-03-01T00:00:00+01:00","count":`
	c.want("GET /meters/tokens/totals?grouped=false", "", 200, march+`6,"sum":{"tokens":"101"}}]`)
	c.want("GET /meters/tokens/totals?grouped=false&where=customer=acme&since=2026-03-01&until=2026-05-01&empty=true", "", 200,
		march+`4,"sum":{"tokens":"100"}},{"window":"2026-04-01T00:00:00+02:00","count":0,"sum":{"tokens":"0"}}]`)
	c.want("GET /meters/tokens/totals?grouped=false&window=year&format=csv", "", 200, "window,count,sum(tokens)\n2026-01-01T00:00:00+01:00,6,101\n")
	c.want("GET /meters/tokens/totals?grouped=false&held=true", "", 200, march+`6,"sum":{"tokens":"101"},"held":{"tokens":"0"}}]`)
	c.want("GET /meters/tokens/totals?grouped=true", "", 200, acme)
	for _, query := range []string{"grouped=false&top=1", "grouped=no"} {
		c.want("GET /meters/tokens/totals?"+query, "", 400, "grouped")
	}
	c.want("GET /meters/tokens/totals?at=2026-04-01T00:30", "", 200, `"rows":[]`)
	c.want("GET /meters/tokens/totals?where=customer=acme&until=2026-03-01", "", 200, `"rows":[]`)
	c.want("GET /meters/tokens/totals?since=2026-03-17", "", 400, "2026-03-01T00:00:00+01:00 or 2026-04-01T00:00:00+02:00")
	c.want("GET /meters/tokens/totals?where=customer!=acme", "", 400, "/aggregate")
	c.want("GET /meters/tokens/totals?where=customer=acme\nAccept: text/csv", "", 200, "window,customer,count,sum(tokens)\n2026-03-01T00:00:00+01:00,acme,4,100\n")
}

// The client joins the events of all callers, some of whom have a wrong limit, or must wait for a meter.
func TestCallersOfOneClientRaceForAnAllowance(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "n1"))
	awaitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := client.New([]string{"http://" + n.Addr()})
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Publish(ctx, usageEvent("early", "acme", 30, ""))
	require.NoError(t, err)
	_, err = c.CreateMeter(ctx, tokensMeter)
	require.NoError(t, err)

	var granted atomic.Int64
	var callers sync.WaitGroup
	for i := range 40 {
		callers.Go(func() {
			if i%8 == 0 {
				_, err := c.Publish(ctx, usageEvent(fmt.Sprint(i), "acme", 10, "lots"))
				assert.ErrorIs(t, err, oncelog.ErrInvalid)
				return
			}
			receipt, err := c.Publish(ctx, usageEvent(fmt.Sprint(i), "acme", 10, "100"))
			if err == nil {
				granted.Add(10)
			} else if assert.ErrorIs(t, err, oncelog.ErrOverLimit) {
				assert.Equal(t, []string{"refused", "tokens", "100"}, []string{receipt.Status.String(), receipt.Meter, receipt.Totals.Of("tokens")})
			}
		})
	}
	callers.Wait()
	require.Equal(t, int64(70), granted.Load())

	_, err = n.Publish(ctx, usageEvent("embedded", "acme", 1, "100"))
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	status, err := c.AwaitMeter(ctx, "tokens", nil)
	require.NoError(t, err)
	require.Equal(t, oncelog.MeterStatus{Meter: tokensMeter, Ready: true, Earlier: 1, Examined: 1, Refused: 29, Rows: new(uint64(1))}, status)
	remote, err := c.MeterTotals(ctx, "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(t, err)
	local, err := n.local().MeterTotals(ctx, "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(t, err)
	scan, err := c.Aggregate(ctx, tokensMeter.Aggregation(), oncelog.Linearizable)
	require.NoError(t, err)
	for _, totals := range []oncelog.Totals{remote, local} {
		require.Equal(t, []any{scan.Log, scan.Through, scan.Count}, []any{totals.Log, totals.Through, totals.Count})
		require.Len(t, totals.Rows, 1)
		require.Equal(t, []any{scan.Rows[0].WindowText(), scan.Rows[0].By, scan.Rows[0].Values},
			[]any{totals.Rows[0].WindowText(), totals.Rows[0].By, totals.Rows[0].Values})
	}
	forgotten, err := c.ForgetRows(ctx, "tokens", []string{"customer=acme"})
	require.NoError(t, err)
	require.Equal(t, oncelog.Forgotten{Rows: 1, Pending: []string{"n1"}}, forgotten)
	require.NoError(t, c.RemoveMeter(ctx, "tokens"))
	require.ErrorIs(t, c.RemoveMeter(ctx, "tokens"), oncelog.ErrNotFound)
}
