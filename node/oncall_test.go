package node

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/datadir"
)

// watched is a node with tokens, an inbox, a schema and a balance. Its requests come from 192.0.2.1.
type watched struct {
	*Node
	t      *testing.T
	root   *client.Client
	output *testlog.Buffer
	signer *inbox.Signer
}

func startWatched(t *testing.T) *watched {
	t.Helper()
	w, c, ctx := &watched{t: t, output: new(testlog.Buffer)}, securedNode(t), t.Context()
	c.Logger = slog.New(slog.NewTextHandler(w.output, nil))
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_"+strings.Repeat("A", 32)), 0o600))
	c.Inboxes = []inbox.Inbox{{Name: "in", Scheme: inbox.Standard, SecretFile: secret, Topic: "hook"}}
	var err error
	w.signer, err = inbox.NewSigner(secret)
	require.NoError(t, err)
	w.Node, w.root = embed(t, c)
	_, err = w.schemas.SetSchema(ctx, oncelog.Schema{Topic: "order", Document: []byte(`{"additionalProperties":false}`)})
	require.NoError(t, err)
	_, err = w.root.CreateMeter(ctx, oncelog.Meter{
		Name: "wallet", Topics: []string{"usage"}, Sum: "usd", By: []string{"customer", "model"}, Grants: "grant",
	})
	require.NoError(t, err)
	awaitMeter(t, w.Node, "wallet")
	return w
}

func (w *watched) token(s access.Settings) string {
	w.t.Helper()
	token, err := w.root.CreateToken(w.t.Context(), s)
	require.NoError(w.t, err)
	return token.Text
}

// request returns a request like that of [caller.send].
func (w *watched) request(token, request, body string) *http.Request {
	lines := strings.Split(request, "\n")
	method, path, _ := strings.Cut(lines[0], " ")
	r := httptest.NewRequestWithContext(w.t.Context(), method, "https://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+token)
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	return r
}

func (w *watched) serve(r *http.Request) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	w.Handler().ServeHTTP(response, r)
	return response
}

// rejectionsBy describes the entries of one sender, sorted.
func (w *watched) rejectionsBy(name string) string {
	var texts []string
	for _, r := range w.status().Rejections {
		if r.By == name {
			require.Equal(w.t, "192.0.2.1", r.From)
			texts = append(texts, fmt.Sprintf("%s/%s %d", r.Topic, r.Reason, r.Count))
		}
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

// requireNoTrace checks everything that no erasure reaches.
func (w *watched) requireNoTrace(name string) {
	w.t.Helper()
	admin := w.token(access.Settings{Name: "admin", Can: []access.Right{access.Admin}})
	for _, path := range []string{"/cluster", "/metrics", "/audit"} {
		response := w.serve(w.request(admin, "GET "+path, ""))
		require.Equal(w.t, http.StatusOK, response.Code, path)
		require.NotContains(w.t, response.Body.String(), name, path)
	}
	identity, err := os.ReadFile(filepath.Join(w.config.DataDir, datadir.IdentityFile))
	require.NoError(w.t, err)
	require.NotContains(w.t, string(identity), name)
	for line := range strings.Lines(w.output.String()) {
		// These two older lines describe the fault, and so they can quote a field that no event has.
		if !strings.Contains(line, `"an event was rejected"`) && !strings.Contains(line, `"a request with logs was rejected"`) {
			require.NotContains(w.t, line, name)
		}
	}
}

// aliceEvent returns an event that has her name wherever it can. more continues its members.
func aliceEvent(topic, payload, more string) string {
	return fmt.Sprintf(`{"topic":%q,"event_id":"alice%x","timestamp":"2026-03-10T00:00:00Z","source":"alice","payload":%s%s}`,
		topic, payload+more, payload, more)
}

func TestEachWayOfPublishingListsItsRejection(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	const (
		lines   = "POST /publish/batch\nContent-Type: application/x-ndjson"
		cloud   = `{"specversion":"1.0","id":"alice","source":"alice","type":"order"}`
		binary  = "POST /publish\nCe-Specversion: 1.0\nCe-Id: alice\nCe-Type: order"
		usage   = `{"customer":"alice","model":"m","usd":1}`
		holder  = `,"holder":"alice"`
		records = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"alice"}},{"body":{"stringValue":"alice!"}}]}]}]}`
	)
	good, mismatch := aliceEvent("other", `{}`, ""), aliceEvent("order", `{"alice":1}`, "")
	invalid, forbidden := aliceEvent("usage", `{}`, `,"alice":1`), aliceEvent("secret", `{}`, "")
	noMeter, overLimit := aliceEvent("usage", usage, `,"limits":{"gone":1}`), aliceEvent("usage", usage, `,"limits":{"wallet":0}`)
	hold := func(event string) string { return strings.TrimSuffix(event, "}") + holder + "}" }
	array := func(events ...string) string { return "[" + strings.Join(events, ",") + "]" }
	action := func(topic, document string) string {
		return fmt.Sprintf("{\"create\":{\"_index\":%q}}\n%s\n", topic, document)
	}
	var zipped strings.Builder
	zipper := gzip.NewWriter(&zipped)
	_, err := zipper.Write([]byte(good + "\n"))
	require.NoError(t, errors.Join(err, zipper.Close()))
	broken := zipped.String() + "this isn't gzip"
	for i, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"POST /publish", good, 200, ""},
		{"POST /publish", overLimit, 402, ""},
		{"POST /holds", hold(aliceEvent("usage", usage, `,"limits":{"wallet":0.5}`)), 402, ""},
		{"POST /holds", hold(strings.Replace(good, `{}`, usage+`,"limits":{"wallet":9}`, 1)), 409, ""},
		{"GET /events?where=alice", "", 403, ""},
		{"DELETE /holds", "", 400, ""},

		{"POST /publish", mismatch, 422, "order/schema 1"},
		{"POST /publish", invalid, 422, "usage/invalid_event 1"},
		{"POST /publish", aliceEvent("alice\n", `{}`, ""), 422, "/invalid_event 1"},
		{"POST /publish", strings.Replace(noMeter, `"alice7`, `"alice8`, 1), 422, "usage/limits 1"},
		{"POST /publish", aliceEvent("grant", usage, ""), 422, "grant/grant 1"},
		{"POST /publish", forbidden, 403, "secret/forbidden 1"},
		{"POST /publish", "alice", 400, "/not_json 1"},
		{"POST /publish", `{"topic":"usage","payload":{"a":"` + strings.Repeat("x", 1<<20) + `"}}`, 413, "usage/too_large 1"},
		{"POST /publish\nContent-Type: text/alice", good, 415, "/unsupported_media_type 1"},
		{"POST /publish\nPrefer: respond-async", mismatch, 422, "order/schema 1"},

		{"POST /publish/batch", array(good, mismatch, mismatch), 422, "order/schema 1"},
		{"POST /publish/batch", array(good, invalid, aliceEvent("later", "1", "")), 422, "usage/invalid_event 1"},
		{"POST /publish/batch", array(good, forbidden), 403, "secret/forbidden 1"},
		{"POST /publish/batch\nPrefer: respond-async", array(good, noMeter), 422, "usage/limits 1"},

		{
			lines, strings.Join([]string{good, mismatch, "alice", mismatch, invalid, forbidden, noMeter, overLimit}, "\n"), 200,
			"/not_json 1, order/schema 2, secret/forbidden 1, usage/invalid_event 1, usage/limits 1",
		},
		{lines, mismatch, 422, "order/schema 1"},
		{lines + "\nPrefer: return=summary", mismatch + "\n" + mismatch, 422, "order/schema 2"},
		{lines + "\nContent-Encoding: gzip", "alice", 400, "/bad_request 1"},
		{lines + "\nContent-Encoding: gzip", broken, 400, "/bad_request 1"},
		{lines + "\nContent-Encoding: gzip\nPrefer: return=summary", broken, 400, "/bad_request 1"},

		{"POST /publish\nContent-Type: application/cloudevents+json", cloud, 422, "order/schema 1"},
		{"POST /publish\nContent-Type: application/cloudevents+json", `{"type":"usage"}`, 422, "usage/invalid_event 1"},
		{binary + "\nCe-Source: alice", `{}`, 422, "order/schema 1"},
		{binary, `{}`, 422, "order/invalid_event 1"},
		{"POST /publish/batch\nContent-Type: application/cloudevents-batch+json", array(cloud), 422, "order/schema 1"},

		{"POST /holds", hold(noMeter), 422, "usage/limits 1"},
		{"POST /holds", noMeter, 422, "usage/invalid_event 1"},
		{"POST /holds/batch", array(hold(good), hold(mismatch)), 422, "order/schema 1"},
		{"POST /holds/batch", array(hold(good), noMeter), 422, "usage/invalid_event 1"},

		{"POST /v1/logs?topic=order", records, 200, "order/schema 2"},
		{"POST /v1/logs", "alice", 400, "/bad_request 1"},
		{"POST /elasticsearch/logs/_doc", `{}`, 404, "/not_found 1"},
		{"POST /v1/logs/v1/logs", records, 404, "/not_found 1"},
		{
			"POST /_bulk", action("order", `{"alice":1}`) + action("other", "{}") + action("secret", "{}") + action("other", "1") +
				action(strings.Repeat("alice", 60), "{}"),
			200, "/invalid_event 1, order/schema 1, other/invalid_event 1, secret/forbidden 1",
		},
	} {
		name := fmt.Sprint("shop", i)
		token := w.token(access.Settings{Name: name, Can: []access.Right{access.Publish}, Topics: []string{"o*", "usage", "grant"}})
		response := w.serve(w.request(token, c.request, c.body))
		require.Equal(t, c.status, response.Code, "%d, %s: %.300s", i, c.request, response.Body)
		require.Equal(t, c.want, w.rejectionsBy(name), "%d, %s: %.300s", i, c.request, response.Body)
	}

	limited := w.token(access.Settings{Name: "limited", Can: []access.Right{access.Publish}, Rate: 1})
	w.serve(w.request(limited, "POST /publish/batch", array(slices.Repeat([]string{good}, 1000)...)))
	for request, body := range map[string]string{"POST /publish/batch": array(forbidden, good), "POST /v1/logs?topic=secret": records} {
		require.Equal(t, 429, w.serve(w.request(limited, request, body)).Code)
	}
	// Next to a settlement, the code is not_ready.
	settlement := aliceEvent("usage", usage, `,"limits":{"wallet":7}`)
	shop := w.token(access.Settings{Name: "shop", Can: []access.Right{access.Publish}})
	require.Equal(t, 200, w.serve(w.request(shop, "POST /holds", hold(settlement))).Code)
	require.Contains(t, w.serve(w.request(limited, "POST /publish/batch", array(forbidden, settlement))).Body.String(), "not_ready")
	require.Equal(t, "secret/rate_limited 3", w.rejectionsBy("limited"))
	require.InDelta(t, 3, metric(t, w.Node, "oncelog_recent_rejections", "limited"), 0)

	huge := `{"a":"` + strings.Repeat("alice", 1<<18) + `"}`
	webhook := w.request("", "POST /inbox/in", huge)
	w.signer.Sign(webhook.Header, "alice", time.Now(), []byte(huge))
	require.Equal(t, 413, w.serve(webhook).Code)
	require.Equal(t, "hook/too_large 1", w.rejectionsBy("anybody"))
	require.Contains(t, w.output.String(), `msg="events were rejected" component=api by=shop6 from=192.0.2.1 topic=order reason=schema`)
	w.requireNoTrace("alice")
}

func TestAStreamWithManyTopicsAddsFewSeriesAndLines(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	shop := w.token(access.Settings{Name: "shop", Can: []access.Right{access.Publish}})
	var lines strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&lines, "{\"topic\":\"%d\"}\n", i)
	}
	begin := time.Now()
	response := w.serve(w.request(shop, "POST /publish/batch\nContent-Type: application/x-ndjson\nPrefer: return=summary", lines.String()))
	require.Contains(t, response.Body.String(), `"invalid":20000`)
	require.InDelta(t, 10, metric(t, w.Node, "oncelog_recent_rejections", ""), 0)
	require.InDelta(t, 1, metric(t, w.Node, "oncelog_recent_rejections", "19999"), 0)
	require.LessOrEqual(t, strings.Count(w.output.String(), "events were rejected"), 20*(1+int(time.Since(begin).Minutes())))
}

func TestRequestsWithoutATokenPushNoRejectionOut(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	shop := w.token(access.Settings{Name: "shop", Can: []access.Right{access.Publish}})
	event := aliceEvent("usage", "1", "")
	for _, r := range []*http.Request{
		w.request("", "POST /publish", event), w.request("wrong", "POST /holds", event), w.request("", "POST /inbox/in", event),
	} {
		require.Equal(t, 401, w.serve(r).Code)
	}
	require.Equal(t, "/unauthenticated 3", w.rejectionsBy("anybody"))

	for i := range 10 {
		require.Equal(t, 422, w.serve(w.request(shop, "POST /publish", aliceEvent(fmt.Sprint(i), "1", ""))).Code)
	}
	before := w.status().Rejections
	plain := w.request("", "POST /publish", event)
	plain.TLS = nil
	for _, r := range []*http.Request{
		plain, w.request("", "POST /publish", event), w.request("", "POST /publish\nOrigin: https://example.com", event),
		w.request("", "POST /inbox/other", event), w.request("", "PUT /inbox/in", event),
		w.request("", "POST /inbox/in\nContent-Type: text/plain", event),
	} {
		require.Equal(t, 4, w.serve(r).Code/100)
	}
	require.Equal(t, before, w.status().Rejections)

	// The lists name all topics.
	some := w.token(access.Settings{Name: "some", Can: []access.Right{access.Read, access.Publish}, Topics: []string{"order"}})
	for _, path := range []string{"/cluster", "/cluster\nAccept: text/event-stream", "/metrics", "/audit"} {
		require.Equal(t, 403, w.serve(w.request(some, "GET "+path, "")).Code, path)
	}
}

func TestSkippedUsageIsListedUntilItsMeterIsRemoved(t *testing.T) {
	t.Parallel()
	w, ctx := startWatched(t), t.Context()
	publish := func(topic, payload string) uint64 {
		e := eventWith(fmt.Sprintf("%.200s", "alice"+payload), payload)
		e.Topic = topic
		receipt, err := w.publishWebhook(ctx, e)
		require.NoError(t, err)
		return receipt.ID
	}
	listed := func() (texts []string) {
		view, err := w.root.Cluster(ctx)
		require.NoError(t, err)
		for _, s := range view.SkippedUsage {
			event, err := w.local().Event(ctx, s.Position)
			require.NoError(t, err)
			require.WithinDuration(t, event.ProcessedAt, s.At, time.Millisecond)
			texts = append(texts, fmt.Sprint(s.Meter, " ", s.Reason, " ", s.Position))
		}
		return texts
	}
	publish("call", `{"alice":"is only seen by a backfill"}`)
	_, err := w.root.CreateMeter(ctx, oncelog.Meter{
		Name: "calls", Topics: []string{"call"}, Where: []string{"free!=true"}, Sum: "n", Window: "hour", Keep: "1h",
	})
	require.NoError(t, err)
	_, err = w.root.CreateMeter(ctx, oncelog.Meter{Name: "count", Topics: []string{"call"}, Also: oncelog.MeterFunctions{Max: []string{"ms"}}})
	require.NoError(t, err)
	awaitMeter(t, w.Node, "calls")
	publish("call", `{"alice":"has an expired window"}`)
	publish("usage", `{"customer":"alice","usd":1}`)
	publish("grant", `{"customer":"alice","model":"m","usd":1,"expires":"never"}`)
	require.Empty(t, listed())

	publish("usage", `{"customer":"alice","cost":1}`)
	publish("usage", `{"account":"alice","usd":1}`)
	publish("usage", `{"customer":"alice","usd":1,"model":"`+strings.Repeat("alice", 52)+`"}`)
	last := publish("usage", `{"customer":"alice","usd":"much"}`)
	publish("usage", `{"customer":"alice","cost":1}`) // a duplicate
	require.Equal(t, []string{"wallet no_amount 8", "wallet overlong 7", "wallet no_group 6"}, listed())
	require.InDelta(t, 8, metric(t, w.Node, "oncelog_meter_skipped_position", "no_amount"), 0)
	require.Equal(t, 1, strings.Count(w.output.String(), "reason=no_amount"))
	require.Contains(t, w.output.String(), `"a meter couldn't measure an event" component=meters meter=wallet reason=no_amount position=5`)

	_, err = w.root.ChangeMeter(ctx, "wallet", oncelog.MeterChange{Aliases: []string{"usd=cost"}})
	require.NoError(t, err)
	publish("usage", `{"customer":"alice","cost":2}`)
	require.Equal(t, "wallet no_amount 8", listed()[0], "an alias is an amount")

	_, err = w.root.ForgetRows(ctx, "wallet", []string{"customer=alice"})
	require.NoError(t, err)
	_, err = w.root.Erase(ctx, oncelog.Erasure{IDs: []uint64{last}})
	require.NoError(t, err)
	w.requireNoTrace("alice")

	require.NoError(t, w.root.RemoveMeter(ctx, "wallet"))
	_, err = w.root.CreateMeter(ctx, oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "usd"})
	require.NoError(t, err)
	awaitMeter(t, w.Node, "wallet")
	require.Empty(t, listed())
}

// stalledClient reads nothing until it leaves.
type stalledClient struct {
	*httptest.ResponseRecorder
	left <-chan struct{}
}

func (c stalledClient) Write([]byte) (int, error) {
	<-c.left
	return 0, net.ErrClosed
}

func TestSlowQueriesNameTheirToken(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	_, err := w.Publish(t.Context(), eventWith("alice", `{}`))
	require.NoError(t, err)
	reports := w.token(access.Settings{Name: "reports", Can: []access.Right{access.Read}})
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	var clients sync.WaitGroup
	// The first four don't count.
	for _, request := range []string{
		"/events", "/events?where=source!=alice&wait=1", "/events?search=alice\nAccept: text/event-stream", "/meters",
		"/aggregate?where=customer=alice", "/events?search=alice", "/meters/wallet/totals?where=customer=alice",
		"/meters/wallet/statement", "/meters/wallet/history?where=customer=alice&where=model=m",
	} {
		clients.Go(func() {
			defer func() { _ = recover() }() // as in net/http
			w.Handler().ServeHTTP(stalledClient{httptest.NewRecorder(), ctx.Done()}, w.request(reports, "GET "+request, "").WithContext(ctx))
		})
	}
	listed := func(running bool) (paths []string) {
		view, err := w.root.Cluster(t.Context())
		require.NoError(t, err)
		for _, q := range view.Nodes[0].SlowQueries {
			require.Equal(t, "reports from 192.0.2.1", q.By+" from "+q.From)
			require.GreaterOrEqual(t, q.Seconds, 2.0)
			if q.Running == running {
				paths = append(paths, q.Path)
			}
		}
		return slices.Sorted(slices.Values(paths))
	}
	want := []string{"/aggregate", "/events", "/meters/{name}/history", "/meters/{name}/statement", "/meters/{name}/totals"}
	testenv.Eventually(t, func() bool { return slices.Equal(want, listed(true)) }, time.Minute, 50*time.Millisecond)
	require.Zero(t, metric(t, w.Node, "oncelog_http_slow_queries_total", ""))

	leave()
	clients.Wait()
	testenv.Eventually(t, func() bool { return slices.Equal(want, listed(false)) }, time.Minute, 50*time.Millisecond)
	for _, path := range want {
		require.InDelta(t, 1, metric(t, w.Node, "oncelog_http_slow_queries_total", path), 0, path)
	}
	require.InDelta(t, len(want), metric(t, w.Node, "oncelog_http_slow_queries_total", ""), 0)
	require.Contains(t, w.output.String(), `msg="a query was slow" component=api by=reports from=192.0.2.1 path=/`)
	w.requireNoTrace("alice")
}

func changesOf(a oncelog.Audit) (texts []string) {
	for _, c := range a.Changes {
		texts = append(texts, strings.TrimSpace(fmt.Sprint(c.Node, " ", c.By, " ", c.Action, " ", c.Subject)))
	}
	return texts
}

func TestTheAuditListsChangesButNoRoutineWork(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	ci, err := w.root.CreateToken(t.Context(), access.Settings{Name: "ci", Can: []access.Right{access.Admin}})
	require.NoError(t, err)
	want := []string{"alone root token created " + ci.ID, "alone root meter created wallet"}
	for _, c := range [][3]string{
		{"PUT /schemas?topic=a", `{}`, ""},
		{"PUT /retention", `{"topic":"a","max_events":1}`, "retention set a"},
		{"PUT /schemas?topic=a", `{"required":["alice"]}`, "schema set a"},
		{"DELETE /schemas?topic=a", "", "schema removed a"},
		{"DELETE /retention?topic=a", "", "retention removed a"},
		{"PUT /consumers/mailer", `{"where":["name=alice"]}`, "consumer made mailer"},
		{"PUT /consumers/mailer", `{"where":[]}`, "the consumer gets other events mailer"},
		{"POST /consumers/mailer/seek", `{"after":0}`, "consumer moved mailer"},
		{"DELETE /consumers/mailer", "", "consumer removed mailer"},
		{"PUT /meters/calls", `{"topics":["a"],"where":["name=alice"],"window":"day"}`, "meter created calls"},
		{"PATCH /meters/calls", `{"where":["name!=alice"]}`, "meter changed calls"},
		{"PATCH /meters/calls", `{"where":["name!=alice"],"protected":false}`, ""},
		{"PATCH /meters/calls", `{"protected":true}`, "meter protected calls"},
		{"PATCH /meters/calls", `{"protected":false}`, "meter no longer protected calls"},
		{"PUT /meters/calls/keep", `{"keep":"9d"}`, "keep of a meter set calls"},
		{"PUT /meters/wallet/thresholds", `{"notices":"n","balance":[1]}`, "thresholds of a meter set wallet"},
		{"DELETE /meters/wallet/thresholds", "", "thresholds of a meter removed wallet"},
		{"DELETE /meters/wallet/totals?where=customer=alice", "", "rows of a meter forgotten wallet"},
		{"DELETE /meters/wallet", "", "meter removed wallet"},
		{"POST /erasures", `{"refused":true}`, "events erased"},
		{"GET /backup", "", ""},
		{"POST /backup/reports", `{"outcome":"saved"}`, ""},
		{"POST /export/reports", `{"name":"hourly","outcome":"saved"}`, ""},
		{"DELETE /tokens/" + ci.ID, "", "token revoked " + ci.ID},
	} {
		response := w.serve(w.request(ci.Text, c[0], c[1]))
		require.Equal(t, 2, response.Code/100, "%s: %.300s", c[0], response.Body)
		if c[2] != "" {
			want = slices.Insert(want, 0, "alone ci "+c[2])
		}
	}
	require.Equal(t, 401, w.serve(w.request(ci.Text, "DELETE /meters/calls", "")).Code)
	audit, err := w.root.Audit(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, changesOf(audit))
	require.Equal(t, "192.0.2.1", audit.Changes[0].From)
	w.requireNoTrace("alice")

	// A directory in its way keeps the file from being replaced. The node would stop if it still had to record itself.
	awaitRecorded(t, w.Node)
	obstacle := filepath.Join(w.config.DataDir, datadir.IdentityFile+".new")
	require.NoError(t, os.MkdirAll(filepath.Join(obstacle, "full"), 0o700))
	for i := range 120 {
		w.Node.service().NoteChange(oncelog.AuditedChange{Subject: fmt.Sprint(i)})
	}
	require.NoError(t, w.root.RemoveMeter(t.Context(), "calls"))
	require.NoError(t, os.RemoveAll(obstacle))
	require.Contains(t, w.output.String(), "a change couldn't be saved")
	audit, err = w.root.Audit(t.Context())
	require.NoError(t, err)
	require.Len(t, audit.Changes, 100)
	require.Equal(t, "alone root meter removed calls", changesOf(audit)[0])
	require.Subset(t, changesOf(audit), want, "a busy sender only pushes its own changes out")
}

func TestTheAuditListsAttemptsWithAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		config, disk := testNode(t, "alone"), new(logFaults)
		config.disk = disk.over
		c := caller{t, start(t, config)}
		defer disk.open()
		awaitReady(t, c.n)
		c.want("POST /publish", usageJSON("first", `{"name":"alice"}`, ""), 200)
		var want []string
		for _, attempt := range [][4]string{
			{"PUT /meters/m", `{"topics":["usage"],"by":["name"],"window":"day"}`, "meter created", "m"},
			{"PATCH /meters/m", `{"where":["name!=alice"]}`, "meter changed", "m"},
			{"PATCH /meters/m", `{"protected":true}`, "meter protected", "m"},
			{"PATCH /meters/m", `{"protected":false}`, "meter no longer protected", "m"},
			{"PUT /meters/m/keep", `{"keep":"9d"}`, "keep of a meter set", "m"},
			{"PUT /meters/m/thresholds", `{"notices":"n","total":[1]}`, "thresholds of a meter set", "m"},
			{"DELETE /meters/m/thresholds", "", "thresholds of a meter removed", "m"},
			{"DELETE /meters/m/totals?where=name=alice", "", "rows of a meter forgotten", "m"},
			{"DELETE /meters/m", "", "meter removed", "m"},
			{"PUT /schemas?topic=a", `{}`, "schema set", "a"},
			{"DELETE /schemas?topic=a", "", "schema removed", "a"},
			{"PUT /retention", `{"topic":"a","max_events":1}`, "retention set", "a"},
			{"DELETE /retention?topic=a", "", "retention removed", "a"},
			{"PUT /consumers/c", `{}`, "consumer made or changed", "c"},
			{"POST /consumers/c/seek", `{"after":1}`, "consumer moved", "c"},
			{"DELETE /consumers/c", "", "consumer removed", "c"},
			{"POST /erasures", `{"ids":[1]}`, "events erased", ""},
		} {
			disk.shut()
			c.want(attempt[0]+"\nRequest-Timeout: 0.2", attempt[1], 503, `"outcome":"unknown"`)
			disk.open()
			time.Sleep(5 * time.Second)
			want = slices.Insert(want, 0, strings.TrimSpace("alone anybody "+attempt[2]+" (outcome unknown) "+attempt[3]))
		}
		c.want("DELETE /meters/m", "", 404)
		audit, err := c.n.service().Audit(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, changesOf(audit))
	})
}
