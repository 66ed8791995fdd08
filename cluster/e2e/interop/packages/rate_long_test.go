//go:build long

package packages

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/security"
)

func TestTheRateLetsGrantedWorkBeBilled(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	secrets, err := security.Read(file)
	require.NoError(t, err)
	n, authority := ownNodes(t, cluster.Options{SecretFile: file}), writeFile(t, string(secrets.APIAuthorities()))
	// Each node has its own count, so the limited clients only use the first one.
	connect := func(token string, options ...client.Option) *client.Client {
		log, err := client.New(n.Targets()[:1], append(options,
			client.WithPatience(patience/2), // a retry of the batch in useUpRate would have to wait for minutes
			client.WithAuthority(secrets.APIAuthorities()), client.WithToken(token), client.WithTimeout(patience/2))...)
		require.NoError(t, err)
		t.Cleanup(log.Close)
		return log
	}
	const holds = 20
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			s := newScene(t, d, n)
			token, err := n.log.CreateToken(t.Context(), access.Settings{
				Name: s.name, Can: []access.Right{access.Publish, access.Read}, Rate: 2 * holds,
			})
			require.NoError(t, err)
			s.log = s.driver.call("client", obj{"ONCELOG_TOKEN": token.Text},
				with{"targets": n.Targets()[0], "ca_file": authority, "timeout": (patience / 2).Seconds()}).object()
			var granted []object
			for i := range holds {
				granted = append(granted, s.hold(10, text("r%d", i)).object())
			}
			useUpRate(t, connect(token.Text))

			// The other events come first, so they take every request that the client may have in progress.
			var settled []func() outcome
			for range 20 {
				s.log.begin("publish", s.name, obj{})
			}
			for _, hold := range granted[1:] {
				s.log.begin("publish", s.name, obj{})
				settled = append(settled, hold.begin("settle", obj{"tokens": 3}))
			}
			for _, wait := range settled {
				wait().stores()
			}
			granted[0].call("release").ok()
			granted[1].call("settle", obj{"tokens": 3}).returns(`{"status":"duplicate"}`)
			s.requireRow(3*(holds-1), 0)
			require.Empty(t, n.events(t, s.name))
		})
	}
	t.Run("Go", func(t *testing.T) {
		token, err := n.log.CreateToken(t.Context(), access.Settings{Name: "go", Can: []access.Right{access.Publish}, Rate: 2 * holds})
		require.NoError(t, err)
		log := connect(token.Text)
		useUpRate(t, log)
		var settlements []oncelog.Event
		for i := range holds {
			settlements = append(settlements, holdElsewhere(t, n, i))
		}
		var settling, others sync.WaitGroup
		t.Cleanup(others.Wait)
		for i, e := range settlements {
			others.Go(func() { _, _ = log.Publish(t.Context(), goEvent("go", i)) })
			settling.Go(func() {
				_, err := log.Publish(t.Context(), e)
				assert.NoError(t, err)
			})
		}
		settling.Wait()
		require.Empty(t, n.events(t, "go"))
		requireNoWayAround(t, connect(token.Text, client.WithoutRetries()), settlements[0], holdElsewhere(t, n, holds))
		requireBatchesStayTogether(t, connect(token.Text, client.WithoutRetries()), settlements[0])
	})
}

// requireNoWayAround checks that a client above its rate can write nothing but the event of an open hold.
func requireNoWayAround(t *testing.T, log *client.Client, settled, held oncelog.Event) {
	t.Helper()
	other, invalid := goEvent("go", 0), held
	invalid.Limits = oncelog.Limits{"unknown": "1"}
	for _, c := range []struct {
		events  []oncelog.Event
		status  int
		pointer string
	}{
		{[]oncelog.Event{other}, 429, ""},
		{[]oncelog.Event{held, other}, 429, "/1"},
		{[]oncelog.Event{other, settled}, 429, "/0"},
		{[]oncelog.Event{held, held}, 429, "/1"},
		{[]oncelog.Event{settled, invalid}, 422, "/1/limits/unknown"},
	} {
		_, err := log.PublishBatch(t.Context(), c.events)
		var p *wire.Problem
		require.ErrorAs(t, err, &p)
		require.Equal(t, c.status, p.Status)
		require.Len(t, p.Errors, 1)
		require.Equal(t, c.pointer, p.Errors[0].Pointer)
	}
	receipts, err := log.PublishBatch(t.Context(), []oncelog.Event{settled, held})
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, receipts[0].Status)
	require.Equal(t, held.Key(), receipts[1].Key)
	require.Greater(t, receipts[1].ID, receipts[0].ID)
}

// requireBatchesStayTogether checks that clients only send retries separately once all holds have ended.
func requireBatchesStayTogether(t *testing.T, log *client.Client, settled oncelog.Event) {
	t.Helper()
	events := []oncelog.Event{goEvent("go", 0), goEvent("go", 1), settled}
	var p *wire.Problem
	_, err := log.PublishBatch(t.Context(), events[:2])
	require.ErrorAs(t, err, &p)
	require.Empty(t, p.Errors)
	_, err = log.PublishBatch(t.Context(), events)
	require.ErrorAs(t, err, &p)
	require.Equal(t, wire.CodeNotReady, p.Code)
	require.Len(t, p.Errors, 1)
	require.Equal(t, "/2", p.Errors[0].Pointer)
	_, err = log.Publish(t.Context(), settled)
	require.NoError(t, err)
}

// holdElsewhere places a hold through the second node, and returns its settlement.
func holdElsewhere(t *testing.T, n nodes, id int) oncelog.Event {
	t.Helper()
	e := goEvent("usage", id)
	_, err := n.Nodes()[1].Client().Hold(t.Context(), oncelog.NewHold(e, oncelog.Limits{"tokens": "5000"}))
	require.NoError(t, err)
	return e
}

func goEvent(topic string, id int) oncelog.Event {
	return oncelog.Event{
		Topic: topic, EventID: text("go%d", id), Timestamp: time.Now(), Source: "go",
		Payload: json.RawMessage(`{"customer":"go","tokens":1}`),
	}
}

// useUpRate blocks a token for minutes, as a large batch of holds would.
func useUpRate(t *testing.T, log *client.Client) {
	t.Helper()
	_, err := log.PublishBatch(t.Context(), slices.Repeat([]oncelog.Event{goEvent("burst", 0)}, oncelog.MaxBatchEvents))
	require.NoError(t, err)
}
