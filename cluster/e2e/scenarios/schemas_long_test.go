//go:build long

package scenarios

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node/backup"
)

var tokensSchema = oncelog.Schema{Topic: "usage", Document: []byte(`{"properties":{"tokens":{"type":"integer","minimum":0},"data":{"$ref":"#"}}}`)}

func usageEvent(id, tokens string) oncelog.Event {
	return oncelog.Event{Topic: "usage", EventID: id, Source: "test", Timestamp: time.Unix(1, 0).UTC(), Payload: []byte(`{"tokens":` + tokens + `}`)}
}

func usageLine(id, tokens string) string {
	return fmt.Sprintf(`{"topic":"usage","event_id":%q,"timestamp":"2026-01-01T00:00:00Z","source":"test","payload":{"tokens":%s}}`, id, tokens)
}

// postTo sends a request, and retries after a 503. It returns the status and the body of the response.
func postTo(t *testing.T, n *cluster.Node, path, body string, headers ...string) (response string) {
	t.Helper()
	for begun := time.Now(); response == "" || strings.HasPrefix(response, "503") && time.Since(begun) < rig.Patience; {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.URL()+path, strings.NewReader(body))
		require.NoError(t, err)
		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			r.Header.Set(name, value)
		}
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		response = fmt.Sprintf("%d %s", res.StatusCode, text)
	}
	return response
}

func TestASchemaGuardsEveryWayIn(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, nodetest.Program(t), cluster.Options{Config: inboxes(t)})
	const lots, detail = `"lots"`, `","detail":"must be an integer"}]`
	cloudEvent := func(id string) string {
		return `{"specversion":"1.0","type":"usage","source":"s","id":"` + id + `","data":{"tokens":"lots"}}`
	}
	ways := []struct {
		path    string
		body    func(id string) string
		header  string
		pointer string
	}{
		{"/publish", func(id string) string { return usageLine(id, lots) }, "Prefer: none", "/payload/tokens"},
		{"/publish", func(id string) string { return usageLine(id, lots) }, "Prefer: respond-async", "/payload/tokens"},
		{"/publish/batch", func(id string) string { return "[" + usageLine("good "+id, "1") + "," + usageLine(id, lots) + "]" }, "Prefer: none", "/1/payload/tokens"},
		{"/publish/batch", func(id string) string { return "[" + usageLine(id, lots) + "]" }, "Prefer: respond-async", "/0/payload/tokens"},
		{"/publish/batch", func(id string) string { return usageLine(id, lots) }, "Content-Type: application/x-ndjson", "/payload/tokens"},
		{"/publish", cloudEvent, "Content-Type: application/cloudevents+json", "/data/tokens"},
		{"/publish/batch", func(id string) string { return "[" + cloudEvent(id) + "]" }, "Content-Type: application/cloudevents-batch+json", "/0/data/tokens"},
	}
	postTo(t, c.Nodes()[0], "/publish/batch", "["+usageLine("old", lots)+","+usageLine("good old", "1")+","+usageLine("s old", lots)+"]")
	rig.SetSchema(t, c, tokensSchema)
	rig.SetSchema(t, c, oncelog.Schema{Topic: "*", Document: []byte("false")})

	for _, n := range c.Nodes() {
		for _, w := range ways {
			require.Regexp(t, `^422 .*"errors":\[\{"pointer":"`+w.pointer+detail, postTo(t, n, w.path, w.body("new"), w.header))
			require.Regexp(t, `^(200 .*"duplicate"|202|204)`, postTo(t, n, w.path, w.body("old"), w.header))
		}
		binary := []string{"Ce-Specversion: 1.0", "Ce-Type: usage", "Ce-Source: s", "Ce-Id: new", "Content-Type: application/json"}
		require.Contains(t, postTo(t, n, "/publish", `{"tokens":"lots"}`, binary...), "/data/tokens"+detail)
		_, err := n.Client().Publish(t.Context(), numbered("misspelled"))
		require.EqualError(t, err, "not an event: /payload is not allowed by the schema")
	}
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 3, stats[0].Unique, "no new event was stored")

	// A stream and the client's joined requests keep the valid events among many invalid ones.
	var lines strings.Builder
	var calls sync.WaitGroup
	for i := range 300 {
		tokens := []string{"1", lots}[i%2]
		lines.WriteString(usageLine(fmt.Sprint("line ", i), tokens) + "\n")
		calls.Go(func() {
			_, err := c.Nodes()[1].Client().Publish(t.Context(), usageEvent(fmt.Sprint("call ", i), tokens))
			if tokens == lots {
				assert.EqualError(t, err, "not an event: /payload/tokens must be an integer")
			} else {
				assert.NoError(t, err)
			}
		})
	}
	calls.Wait()
	response := postTo(t, c.Nodes()[2], "/publish/batch", lines.String(), "Content-Type: application/x-ndjson")
	require.Equal(t, 150, strings.Count(response, `"status":"invalid"`))
	require.Equal(t, 150, strings.Count(response, `"id":`))

	// A shipper's record is rejected, and the next one is stored. A retry of a stored record succeeds.
	logs := func(ids ...string) (otlp, bulk string) {
		const record = `{"eventName":"logs","timeUnixNano":"1","attributes":[{"key":"log.record.uid","value":{"stringValue":"otlp %s"}}],"body":{"stringValue":%[1]q}},`
		for _, id := range ids {
			otlp += fmt.Sprintf(record, id)
			bulk += fmt.Sprintf(`{"create":{"_index":"logs","_id":%q}}`+"\n"+`{"body":%[1]q}`+"\n", id)
		}
		otlp = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + strings.TrimSuffix(otlp, ",") + `]}]}]}`
		const asJSON = "Content-Type: application/json"
		return postTo(t, c.Nodes()[0], "/v1/logs", otlp, asJSON), postTo(t, c.Nodes()[0], "/elasticsearch/_bulk", bulk, asJSON)
	}
	rig.SetSchema(t, c, oncelog.Schema{Topic: "logs", Document: []byte("true")})
	logs("old")
	rig.SetSchema(t, c, oncelog.Schema{Topic: "logs", Document: []byte(`{"properties":{"body":{"const":"good"}}}`)})
	otlp, bulk := logs("old", "bad", "good")
	require.Regexp(t, `^200 .*"rejectedLogRecords":"?1\b.*payload/body must be`, otlp)
	require.Regexp(t, `^200 .*"status":(200|201|409).*"status":400.*payload/body must be.*"status":201`, bulk)
	require.Equal(t, 1, strings.Count(bulk, "payload/body"))

	ctx, cancel := context.WithTimeout(t.Context(), rig.Patience)
	defer cancel()
	require.NoError(t, deliver(ctx, c.Nodes()[0].URL()+"/inbox/github", func() (http.Header, string) { return webhookSenders["github"](1) }), "an inbox is exempt")

	rig.SetSchema(t, c, oncelog.Schema{Topic: "usage", Document: []byte(`{"properties":{"tokens":{"$ref":"#/$defs/a"}},"$defs":{"a":{"minimum":0,
		"anyOf":[{"properties":{"a":{"$ref":"#/$defs/a"}},"required":["x"]},{"properties":{"a":{"$ref":"#/$defs/a"}},"required":["y"]}]}}}`)})
	require.Regexp(t, `^422 .*at most 400 digits`, postTo(t, c.Nodes()[0], "/publish", usageLine("huge", "1e9999999")))
	require.Regexp(t, `^422 .*too many steps`, postTo(t, c.Nodes()[0], "/publish", usageLine("deep", strings.Repeat(`{"a":`, 60)+"{}"+strings.Repeat("}", 60))))
	output, err := os.ReadFile(c.Nodes()[0].LogPath())
	require.NoError(t, err)
	require.Regexp(t, `schema set.*audit.*usage`, string(output))
}

func TestASchemaHoldsThroughFailuresAndARestore(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	first, old, bad := c.Nodes()[0], usageEvent("old", `"lots"`), usageEvent("new", `"lots"`)
	_, err := first.Client().Publish(t.Context(), old)
	require.NoError(t, err)
	rig.SetSchema(t, c, tokensSchema)

	// A node that has crashed must know the schema before it has heard from a leader. Without a
	// majority, it can't tell a new event from a retry.
	require.NoError(t, c.Kill())
	require.NoError(t, first.Start())
	require.NoError(t, c.Await(t.Context(), "a 503 because of the schema", func(ctx context.Context) error {
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, first.URL()+"/publish", strings.NewReader(usageLine("new", `"lots"`)))
		r.Header.Set("Request-Timeout", "1")
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		text, err := io.ReadAll(res.Body)
		require.Regexp(t, `^\{"status":503.*doesn't match its schema.*"outcome":"not_applied"`, string(text))
		return err
	}))
	require.NoError(t, c.Nodes()[1].Start())
	requireGuarded := func(n *cluster.Node) {
		t.Helper()
		_, err := n.Client().Publish(t.Context(), bad)
		require.ErrorIs(t, err, oncelog.ErrInvalid)
		receipt, err := n.Client().Publish(t.Context(), old)
		require.NoError(t, err)
		require.Equal(t, oncelog.Receipt{Key: old.Key(), Status: oncelog.Duplicate, ID: 1}, receipt)
	}
	requireGuarded(first)

	content, _, err := first.Client().Backup(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "events.backup")
	info, _, err := backup.Save(t.Context(), path, content)
	require.NoError(t, err)
	require.NoError(t, content.Close())

	pending, err := first.Client().RemoveSchema(t.Context(), "usage")
	require.NoError(t, err)
	require.Contains(t, pending, c.Nodes()[2].Name(), "the node that is down")
	_, err = first.Client().Publish(t.Context(), bad)
	require.NoError(t, err)
	require.NoError(t, c.Stop(t.Context()))

	for _, n := range restore(t, path, info).Nodes() {
		requireGuarded(n)
	}
}
