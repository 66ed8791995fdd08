package main

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
)

// send returns the status and the body of a response, such as "200 {…}".
func send(t *testing.T, h *http.Client, method, url, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	res, err := h.Do(req)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return strings.TrimSpace(res.Status[:3] + " " + string(text))
}

// testShop is a shop whose mails take 3 s.
type testShop struct {
	*clustertest.Cluster
	t     *testing.T
	mails atomic.Int64
}

func startShop(t *testing.T) *testShop {
	t.Helper()
	s := &testShop{t: t}
	mail := func(context.Context, oncelog.Event) error {
		s.mails.Add(1)
		time.Sleep(3 * time.Second)
		return nil
	}
	s.Cluster = clustertest.Start(t, clustertest.WithService(shop{mail, slog.New(slog.DiscardHandler)}.serve))
	return s
}

func (s *testShop) put(n *clustertest.Node, id, cart string) string {
	return send(s.t, s.HTTPClient(), http.MethodPut, "http://"+s.ServiceAddr(n)+"/orders/"+id, cart)
}

func (s *testShop) get(n *clustertest.Node, path string) string {
	return send(s.t, s.HTTPClient(), http.MethodGet, "http://"+s.ServiceAddr(n)+path, "")
}

func TestAnOrderOutlivesItsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t)
		first := s.Leader()
		require.Equal(t, "204", s.put(first, "A1", `{"tea":2}`))
		s.Crash(first)
		require.Contains(t, s.get(s.Follower(), "/orders/A1"), `200 {"cart":{"tea":2}`)
		s.Restart(first)
		require.Contains(t, s.get(first, "/orders/A1"), `200 {"cart":{"tea":2}`)

		s.Isolate(first)
		require.Equal(t, "204", s.put(s.Leader(), "A2", `{"tea":1}`))
		require.Regexp(t, "^503", s.get(first, "/orders/A2"), "it can't know that there is no such order")
		require.Regexp(t, "^503", s.get(first, "/ready"))
		s.Heal()
		time.Sleep(30 * time.Second)
		require.Equal(t, `200 {"cart":{"tea":1},"confirmed":true}`, s.get(first, "/orders/A2"))
		require.Len(t, s.Events("confirmed"), 2)
	})
}

func TestTheShopRejectsWrongRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t)
		n := s.Follower()
		require.Regexp(t, "^400", s.put(n, "A1", `{"tea":`))
		require.Regexp(t, "^404", s.get(n, "/orders/A1"))
		require.Equal(t, "204", s.put(n, "A1", `{"tea":2}`))
		require.Equal(t, "204", s.put(s.Leader(), "A1", `{"tea":2}`), "a retry")
		require.Regexp(t, "^409", s.put(n, "A1", `{"tea":3}`))
		for _, path := range []string{"/events", "/oncelog/events"} {
			require.Regexp(t, "^404", s.get(n, path), "customers must not reach oncelog's own API")
		}
	})
}

func TestAReplicaWaitsMinutesForItsMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t)
		for _, n := range s.Nodes() {
			s.Crash(n)
		}
		lonely, second := s.Nodes()[0], s.Nodes()[1]
		s.Restart(lonely)
		time.Sleep(3 * time.Minute)
		s.Restart(second)
		s.Crash(second)
		time.Sleep(3 * time.Minute)
		s.Restart(second)
		require.Equal(t, "204", s.put(lonely, "A1", `{"tea":2}`))
		time.Sleep(10 * time.Second)
		require.Equal(t, `200 {"cart":{"tea":2},"confirmed":true}`, s.get(lonely, "/orders/A1"))
		require.EqualValues(t, 1, s.mails.Load())
	})
}

func TestAStoppingWorkerReturnsItsLostAcknowledgment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, clustertest.WithNodes(1))
		events := c.Client()
		_, err := events.Publish(t.Context(), oncelog.Event{Topic: "order", EventID: "A1", Source: "shop", Timestamp: time.Now(), Payload: []byte("{}")})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		mail := func(context.Context, oncelog.Event) error {
			defer stop()
			return c.Nodes()[0].Crash()
		}
		require.ErrorContains(t, shop{mail, slog.New(slog.DiscardHandler)}.confirmOrders(ctx, events), "wasn't acknowledged")
	})
}
