// Package cloudevents checks the API's CloudEvents with the Go SDK. It's a separate module, so that
// oncelog doesn't depend on the SDK.
package cloudevents

import (
	"context"
	"net/http"
	"testing"
	"time"

	sdk "github.com/cloudevents/sdk-go/v2"
	"github.com/cloudevents/sdk-go/v2/binding"
	sdkhttp "github.com/cloudevents/sdk-go/v2/protocol/http"
	"github.com/cloudevents/sdk-go/v2/types"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
)

// Sends events with the SDK in each mode, to one node after another. The SDK must read the same
// events from every node.
func TestEventsComeBackAsTheyWentIn(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t)
	targets := c.URLs()
	var sent []sdk.Event
	for i, mode := range []func(context.Context) context.Context{binding.WithForceStructured, binding.WithForceBinary} {
		for j, e := range examples(t) {
			e.SetID(e.ID() + []string{" structured", " binary"}[i])
			e.SetExtension("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
			require.Equal(t, "stored", send(t, targets[j%3], mode, e))
			e.SetExtension("traceparent", "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01")
			require.Equal(t, "duplicate", send(t, targets[(j+1)%3], mode, e), "a retry has another trace")
			e.SetExtension("traceparent", nil)
			sent = append(sent, e)
		}
	}
	batch := examples(t)
	r, err := sdkhttp.NewHTTPRequestFromEvents(t.Context(), targets[2]+"/publish/batch", batch)
	require.NoError(t, err)
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
	sent = append(sent, batch...)

	for _, target := range targets {
		received := read(t, target)
		require.Len(t, received, len(sent))
		for i, e := range received {
			requireEqual(t, sent[i], e)
		}
	}
}

// The log must recognize an event that is resent in another mode. Only binary mode turns numbers
// and booleans into strings.
func TestModesDoNotMatter(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t)
	for _, e := range examples(t) {
		e.SetExtension("count", nil)
		e.SetExtension("urgent", nil)
		require.Equal(t, "stored", send(t, c.URLs()[0], binding.WithForceStructured, e))
		require.Equal(t, "duplicate", send(t, c.URLs()[1], binding.WithForceBinary, e), e.ID())
	}
}

// examples returns an event for each kind of data.
func examples(t *testing.T) (events []sdk.Event) {
	t.Helper()
	for id, c := range map[string]struct {
		contentType string
		data        any
	}{
		"object": {sdk.ApplicationJSON, map[string]any{"total": 5, "name": "größe \u2028"}},
		"number": {sdk.ApplicationJSON, 17}, "array": {sdk.ApplicationJSON, []int{1, 2}}, "string": {sdk.ApplicationJSON, "a"},
		"null": {sdk.ApplicationJSON, nil},
		"text": {sdk.TextPlain, "\"a\"\nb"}, "xml": {sdk.ApplicationXML, 7}, "bytes": {"application/octet-stream", []byte{0, 0xff, '"'}},
		"text in bytes": {"text/plain; charset=latin1", []byte{'a', 0xfc}},
	} {
		e := sdk.NewEvent()
		e.SetID(id)
		e.SetSource("https://shop.example/my%20orders?a=b")
		e.SetType("order")
		e.SetTime(time.Date(2026, 3, 1, 10, 15, 30, 123456789, time.UTC))
		e.SetSubject("eu/größe")
		e.SetExtension("count", 7)
		e.SetExtension("urgent", true)
		require.NoError(t, e.SetData(c.contentType, c.data))
		events = append(events, e)
	}
	return events
}

// requireEqual compares two events. In binary mode, all attributes are strings.
func requireEqual(t *testing.T, want, got sdk.Event) {
	t.Helper()
	require.NoError(t, got.Validate())
	require.Equal(t, want.Data(), got.Data(), want.ID())
	for name, value := range want.Extensions() {
		text, err := types.Format(value)
		require.NoError(t, err)
		other, err := types.Format(got.Extensions()[name])
		require.NoError(t, err)
		require.Equal(t, text, other)
	}
	require.Len(t, got.Extensions(), len(want.Extensions()))
	for _, attribute := range []func(sdk.Event) string{
		sdk.Event.ID, sdk.Event.Source, sdk.Event.Type, sdk.Event.Subject, sdk.Event.DataContentType,
		func(e sdk.Event) string { return e.Time().Format(time.RFC3339Nano) },
	} {
		require.Equal(t, attribute(want), attribute(got))
	}
}

// The SDK must be able to read all events, including those that weren't published as CloudEvents.
func TestOtherEventsAreCloudEventsToo(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t)
	all := c.Client()
	now := time.Now().UTC()
	sources := []string{"shop", "my shop", "10.0.0.1:8080", "größe", "50%", "[x]", "//a:b"}
	for _, source := range sources {
		_, err := all.Publish(t.Context(), oncelog.Event{
			Topic: "order", EventID: source, Source: source, Timestamp: now, Payload: []byte(`{"specversion":"1.0","total":5}`),
		})
		require.NoError(t, err)
	}
	received := read(t, c.URLs()[0])
	require.Len(t, received, len(sources))
	for i, e := range received {
		require.NoError(t, e.Validate())
		require.Equal(t, sources[i], e.ID())
		require.Equal(t, "order", e.Type())
		require.Equal(t, now, e.Time())
		require.JSONEq(t, `{"specversion":"1.0","total":5}`, string(e.Data()))
	}
}

// send sends an event to a node, and returns its status, such as "stored".
func send(t *testing.T, target string, mode func(context.Context) context.Context, e sdk.Event) string {
	t.Helper()
	var status statusReader
	client, err := sdk.NewClientHTTP(sdk.WithTarget(target+"/publish"), sdkhttp.WithRoundTripper(&status))
	require.NoError(t, err)
	result := client.Send(mode(t.Context()), e)
	require.True(t, sdk.IsACK(result), "%v", result)
	return string(status)
}

// statusReader sends requests, and keeps the event's status from the last response.
type statusReader string

func (s *statusReader) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		*s = statusReader(res.Header.Get("Oncelog-Status"))
	}
	return res, err
}

func read(t *testing.T, target string) []sdk.Event {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target+"/events", http.NoBody)
	require.NoError(t, err)
	r.Header.Set("Accept", sdk.ApplicationCloudEventsBatchJSON)
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	events, err := sdkhttp.NewEventsFromHTTPResponse(res)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	return events
}
