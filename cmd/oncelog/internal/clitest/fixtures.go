package clitest

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/health"
)

// InMemory is a transport that calls a handler. Unlike a connection, it works in virtual time.
type InMemory http.HandlerFunc

// RoundTrip implements [http.RoundTripper].
func (h InMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

// ClientOfHandler returns a client with a timeout of 10 s for a node that works in virtual time.
func ClientOfHandler(t *testing.T, node InMemory) *client.Client {
	t.Helper()
	log, err := client.New([]string{"http://n1.test"},
		client.WithHTTPClient(&http.Client{Transport: node}), client.WithTimeout(10*time.Second))
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	return log
}

// Delivery returns an event as a worker gets it on its second attempt.
func Delivery() client.Delivery {
	at := time.Date(2026, 1, 1, 10, 0, 0, 5, time.UTC)
	e := oncelog.Event{Topic: "order", EventID: "a b", Timestamp: at, Source: "shop", Payload: []byte(`{"name":"<é>"}`)}
	return client.Delivery{Record: oncelog.Record{ID: 54107, Event: e, ProcessedAt: at}, Lane: 3, Attempt: 2, Claim: 912}
}

// OneEvent is a valid event as JSON.
const OneEvent = `{"topic":"a","event_id":"1","timestamp":"2026-01-01T00:00:00Z","source":"t","payload":{}}`

// WoundedCluster is a cluster where n2 is down and n4 is catching up.
func WoundedCluster() *oncelog.Cluster {
	now := time.Date(2026, 1, 1, 14, 32, 10, 0, time.UTC)
	view := &oncelog.Cluster{ID: "c", Leader: "n3", Term: 3, Voters: 3, Nodes: []oncelog.Member{
		{Name: "n1", Role: oncelog.Follower, Status: oncelog.Alive, Level: true, HTTPAddr: "127.0.0.1:8080", AppliedIndex: 53_926, SeenAt: now},
		{Name: "n2", Role: oncelog.Follower, Status: oncelog.Failed, HTTPAddr: "127.0.0.1:8081", AppliedIndex: 53_412, SeenAt: now.Add(-4 * time.Second)},
		{Name: "n3", Role: oncelog.Leader, Status: oncelog.Alive, Level: true, HTTPAddr: "127.0.0.1:8082", AppliedIndex: 53_926, SeenAt: now},
		{Name: "n4", Role: oncelog.Nonvoter, Status: oncelog.Alive, HTTPAddr: "127.0.0.1:8083", AppliedIndex: 7, SeenAt: now},
	}}
	view.Health = health.Of(&oncelog.Frame{At: now, Cluster: *view})
	return view
}
