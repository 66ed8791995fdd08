package scenarios

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

// A token that one node has created must be valid on all nodes, even after they restart. When it's
// revoked, its streams must end on all nodes, and no node may accept it.
func TestTokensHoldOnAllNodes(t *testing.T) {
	t.Parallel()
	c := securedProcesses(t)
	root, err := c.Client()
	require.NoError(t, err)
	defer root.Close()
	secrets, err := security.Read(rig.Spec(c.Nodes()[0]).Security.SecretFile)
	require.NoError(t, err)
	created, err := root.CreateToken(t.Context(), access.Settings{Name: "shop", Can: []access.Right{access.Publish, access.Read}, Topics: oncelog.TopicPatterns{"order*"}})
	require.NoError(t, err)
	shops := make(map[*cluster.Node]*client.Client)
	for _, n := range c.Nodes() {
		shops[n], err = client.New([]string{n.URL()}, client.WithAuthority(secrets.APIAuthorities()), client.WithToken(created.Text))
		require.NoError(t, err)
		defer shops[n].Close()
		// A slow node may not know the token yet. It's then listed as pending.
		if !slices.Contains(created.Pending, n.Name()) {
			requireReads(t, shops[n])
		}
	}
	for _, n := range c.Nodes() {
		require.NoError(t, n.Stop(t.Context()))
		require.NoError(t, n.Start())
		require.NoError(t, c.WaitReady(t.Context()))
	}
	event := func(topic, id string) oncelog.Event {
		return oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte("{}")}
	}
	_, err = root.Publish(t.Context(), event("payment", "1"))
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM(secrets.APIAuthorities()))
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: security.APIName}}
	defer transport.CloseIdleConnections()
	var streams []io.ReadCloser
	open := func(method, url, accept string, body io.Reader) {
		r, err := http.NewRequestWithContext(ctx, method, url, body)
		require.NoError(t, err)
		r.Header = http.Header{"Accept": {accept}, "Authorization": {"Bearer " + created.Text}, "Content-Type": {"application/x-ndjson"}}
		res, err := (&http.Client{Transport: transport}).Do(r)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, res.StatusCode)
		streams = append(streams, res.Body)
	}
	for i, n := range c.Nodes() {
		shop := shops[n]
		_, err = shop.Publish(t.Context(), event("orders", fmt.Sprint(i)))
		require.NoError(t, err)
		_, err = shop.Publish(t.Context(), event("payment", "2"))
		require.ErrorContains(t, err, `the token "shop" may not publish to "payment"`)
		count := 0
		for e, err := range shop.Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
			require.NoError(t, err)
			require.Equal(t, "orders", e.Topic)
			count++
		}
		require.Equal(t, 2*i+1, count, "the one above and the lines below, of each node so far")

		lines, body := io.Pipe()
		defer func() { _ = body.Close() }()
		go func() {
			_, _ = fmt.Fprintf(body, `{"topic":"orders","event_id":"line %d","timestamp":"2026-01-01T00:00:00Z","source":"test","payload":{}}`+"\n", i)
		}()
		open(http.MethodPost, n.URL()+"/publish/batch", "*/*", lines)
		open(http.MethodGet, n.URL()+"/events", "text/event-stream", nil)
	}

	began := time.Now()
	pending, err := root.RevokeToken(t.Context(), created.ID)
	require.NoError(t, err)
	requireRefused := func(n *cluster.Node) {
		_, err := shops[n].Publish(t.Context(), event("orders", "3"))
		require.ErrorContains(t, err, "the token is not known here, or no longer")
	}
	for _, n := range c.Nodes() {
		if !slices.Contains(pending, n.Name()) {
			requireRefused(n)
		}
	}
	for _, s := range streams {
		_, _ = io.Copy(io.Discard, s)
		require.NoError(t, s.Close())
	}
	require.NoError(t, ctx.Err(), "a stream goes on")
	t.Logf("all streams had ended after %s", time.Since(began))
	for _, n := range c.Nodes() {
		requireRefused(n)
	}
	require.NoError(t, c.Check(t.Context()))
}

// requireReads requires that a client may read from its node.
func requireReads(t *testing.T, c *client.Client) {
	t.Helper()
	for _, err := range c.Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
		require.NoError(t, err)
	}
}
