package node

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

func eventWith(id, payload string) oncelog.Event {
	e := someEvent(id)
	e.Payload = []byte(payload)
	return e
}

// A follower gets its response from the leader before it has applied the first attempt.
func TestARetryInAnotherSpellingIsNoConflict(t *testing.T) {
	t.Parallel()
	const first, respelled, other = `{"n":1,"url":"a/b"}`, `{"url":"a\/b","n":1.0}`, `{"url":"a/b","n":1.1}`
	nodes := startCluster(t)
	for i := range 30 {
		id, n := fmt.Sprint(i), nodes[i%len(nodes)]
		receipts, err := n.service().PublishBatch(t.Context(), []oncelog.Event{eventWith(id, first), eventWith(id, respelled), eventWith(id, other)})
		require.NoError(t, err)
		require.Equal(t, oncelog.Receipt{Key: receipts[0].Key, Status: oncelog.Duplicate, ID: receipts[0].ID}, receipts[1])
		require.True(t, receipts[2].Conflict)
	}
	c := caller{t, nodes[0].Node}
	line := `{"topic":"order","event_id":"0","timestamp":"2026-03-10T00:00:00Z","source":"perl","payload":` + respelled + "}"
	c.want("POST /publish", line, 200, `"conflict":false`)
	c.want("POST /publish/batch\nContent-Type: application/x-ndjson", line+"\n", 200, `"conflict":false`)
	require.Equal(t, 10, int(metric(t, nodes[0].Node, "oncelog_publish_events_total", "conflict")))
	require.Equal(t, 12, int(metric(t, nodes[0].Node, "oncelog_publish_events_total", "duplicate")))
}

func TestAConflictWithARemovedEventStays(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	// Retention removes whole blocks, so a large event keeps the other two apart.
	large := eventWith("large", fmt.Sprintf(`{"text":%q}`, bytesOf('x', 100<<10)))
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{eventWith("old", `{"n":1}`), large, eventWith("new", `{"n":2}`)})
	require.NoError(t, err)
	removeEvents(t, n, oncelog.RetentionRule{Topic: "order", MaxEvents: 1})
	_, err = n.local().Event(t.Context(), 1)
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
	receipts, err := n.service().PublishBatch(t.Context(), []oncelog.Event{
		eventWith("old", `{"n":1}`), eventWith("old", `{"n":2}`), eventWith("old", `{"n":1.0}`), eventWith("new", `{"n":2.0}`),
	})
	require.NoError(t, err)
	for i, want := range []bool{false, true, true, false} {
		require.Equal(t, want, receipts[i].Conflict, i)
	}
}

func TestConflictsAreReportedWithoutIDsOrPayloads(t *testing.T) {
	t.Parallel()
	config := testNode(t, "alone")
	var output testlog.Buffer
	config.Logger = slog.New(slog.NewTextHandler(&output, nil))
	n := start(t, config)
	awaitReady(t, n)
	c := caller{t, n}
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{
		someEvent("first"), eventWith("alice", `{"name":"alice","n":1}`), eventWith("alice", `{"n":1,"name":"alice"}`),
	})
	require.NoError(t, err)
	receipts, err := n.service().PublishWebhook(t.Context(), []oncelog.Event{eventWith("alice", `{"pending_webhooks":2}`)})
	require.NoError(t, err)
	require.True(t, receipts[0].Conflict)
	require.Nil(t, n.status().Conflicts, "neither of these is a mistake")

	// This publisher never sees a receipt.
	require.NoError(t, n.enqueue([]oncelog.Event{eventWith("alice", `{"name":"alice","n":2}`), eventWith("alice", `{"name":"alice","n":3}`)}))
	require.Eventually(t, func() bool {
		return metric(t, n, "oncelog_publish_events_total", "conflict") == 3
	}, time.Minute, time.Millisecond)
	require.Equal(t, 2, int(metric(t, n, "oncelog_publish_conflict_position", "order")))
	require.Contains(t, output.String(), `its event_id is in use with another payload" topic=order position=2`)
	testenv.Eventually(t, func() bool { return strings.Contains(c.want("GET /cluster", "", 200), `"count":2`) }, time.Minute, 10*time.Millisecond)
	view := c.want("GET /cluster", "", 200, `"conflicts":{"topics":[{"topic":"order","count":2,"at":`, `"position":2}]}`)
	require.NotContains(t, output.String()+view+c.want("GET /metrics", "", 200), "alice")
}
