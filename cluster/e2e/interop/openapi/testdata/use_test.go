// Package api needs client.go, which ../client_test.go generates.
package api

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestClient(t *testing.T) {
	c, ctx := must(NewClientWithResponses(os.Getenv("NODE_URL"))), t.Context()
	rpm := MeterDefinition{Topics: []string{"call"}, Sum: new("tokens"), By: &[]string{"customer"}, Window: new("minute"), Keep: new("2h")}
	require.Eventually(t, func() bool {
		return must(c.CreateMeterWithResponse(ctx, "tokens", nil, rpm)).StatusCode() < http.StatusMultipleChoices
	}, time.Minute, 50*time.Millisecond)

	now, limits := time.Now(), map[string]any{"tokens": 100}
	call := func(id string, tokens int) Event {
		payload := map[string]any{"customer": "acme", "tokens": tokens}
		return Event{Topic: "call", EventId: id, Source: "test", Timestamp: now, Payload: payload, Limits: &limits}
	}
	require.Equal(t, ReceiptStatusStored, must(c.PublishWithResponse(ctx, nil, call("1", 10))).JSON200.Status)
	batch := must(c.PublishBatchWithResponse(ctx, nil, []Event{call("1", 10), call("2", 20)}))
	results := *must(batch.JSON200.AsBatchReceipt()).Results
	require.Equal(t, []ReceiptStatus{ReceiptStatusDuplicate, ReceiptStatusStored}, []ReceiptStatus{results[0].Status, results[1].Status})

	hold := Hold{Topic: "call", EventId: "3", Source: "test", Timestamp: now, Payload: call("3", 60).Payload, Limits: limits, Holder: "me", Ttl: 600}
	require.Equal(t, RowsLeft{"tokens": "10"}, must(c.HoldWithResponse(ctx, nil, hold)).JSON200.Left)
	refused := must(c.PublishWithResponse(ctx, nil, call("4", 11))).ApplicationproblemJSON402
	require.Equal(t, "tokens", *refused.Meter)

	var after After
	require.NoError(t, after.FromAfter0(1))
	events := *must(c.GetEventsWithResponse(ctx, &GetEventsParams{Topic: &[]string{"call"}, After: &after})).JSON200
	require.Len(t, events, 1)
	require.Equal(t, int64(2), events[0].Id)
	require.Equal(t, map[string]any{"customer": "acme", "tokens": 20.0}, events[0].Payload)

	scan := must(c.AggregateWithResponse(ctx, &AggregateParams{Sum: &[]string{"tokens"}, Where: &[]string{"customer=acme"}})).JSON200
	require.Equal(t, map[string]string{"tokens": "30"}, *scan.Rows[0].Sum)
	row := must(c.GetMeterTotalsWithResponse(ctx, "tokens", &GetMeterTotalsParams{Held: new(true)})).JSON200.Rows[0]
	require.Equal(t, scan.Rows[0].Sum, row.Sum)
	require.Equal(t, map[string]string{"tokens": "60"}, *row.Held)

	// These responses have the most fields, and large numbers.
	require.Equal(t, int64(2), must(c.GetStatsWithResponse(ctx, nil)).JSON200.UniqueProcessedDb)
	require.Len(t, must(c.GetClusterWithResponse(ctx, nil)).JSON200.Nodes, 1)
}
