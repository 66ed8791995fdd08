package node

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// embed starts a node without an HTTP listener, and returns it with its client.
func embed(t *testing.T, c Config) (*Node, *client.Client) {
	t.Helper()
	c.DisableHTTP = true
	n := start(t, c)
	require.NoError(t, n.WaitReady(t.Context()))
	log, err := n.Client()
	require.NoError(t, err)
	t.Cleanup(log.Close)
	return n, log
}

func securedNode(t *testing.T) Config {
	t.Helper()
	c := testNode(t, "alone")
	c.Security.SecretFile = filepath.Join(t.TempDir(), "secret")
	_, err := security.Create(c.Security.SecretFile)
	require.NoError(t, err)
	return c
}

var reader = access.Settings{Name: "reader", Can: []access.Right{access.Read}, Topics: []string{"*"}}

func TestTheClientOfAnEmbeddedNode(t *testing.T) {
	t.Parallel()
	c, ctx := securedNode(t), t.Context()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	c.HTTPAddr = taken.Addr().String()
	n, log := embed(t, c)
	require.Empty(t, n.Addr())

	_, err = log.PublishBatch(ctx, bulky(0, 50))
	require.NoError(t, err)
	for record, err := range log.Follow(ctx, oncelog.Query{}) {
		require.NoError(t, err)
		if record.ID == 20 {
			break
		}
	}
	backup, size, err := log.Backup(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	copied, err := io.Copy(io.Discard, backup)
	require.NoError(t, errors.Join(err, backup.Close()))
	require.Equal(t, size, copied)

	token, err := log.CreateToken(ctx, reader)
	require.NoError(t, err, "it has all rights")
	var dials atomic.Int64
	limited, err := n.Client(client.WithToken(token.Text), client.WithTransport(func(own *http.Transport) http.RoundTripper {
		dial := own.DialContext
		own.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials.Add(1)
			return dial(ctx, network, addr)
		}
		return own
	}))
	require.NoError(t, err)
	defer limited.Close()
	_, err = limited.PublishBatch(ctx, bulky(0, 50))
	require.ErrorIs(t, err, oncelog.ErrForbidden)
	require.Positive(t, dials.Load())

	_, err = n.Client(client.WithHTTPClient(new(http.Client)))
	require.ErrorContains(t, err, "use WithTransport instead")
}

func TestTheHandlerChecksRequestsLikeTheListener(t *testing.T) {
	t.Parallel()
	n, log := embed(t, securedNode(t))
	token, err := log.CreateToken(t.Context(), reader)
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.Handle("/log/", http.StripPrefix("/log", n.Handler()))
	plain, encrypted := httptest.NewServer(mux), httptest.NewTLSServer(mux)
	defer plain.Close()
	defer encrypted.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	get := func(s *httptest.Server, path, token string) *http.Response {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL+"/log"+path, nil)
		require.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("Accept", "text/event-stream")
		res, err := s.Client().Do(r)
		require.NoError(t, err)
		t.Cleanup(func() { _ = res.Body.Close() })
		return res
	}
	home, err := encrypted.Client().Get(encrypted.URL + "/log/")
	require.NoError(t, err)
	help, err := io.ReadAll(home.Body)
	require.NoError(t, errors.Join(err, home.Body.Close()))
	require.Contains(t, string(help), encrypted.URL+"/log/publish")
	require.Equal(t, http.StatusBadRequest, get(plain, "/events", token.Text).StatusCode)
	require.Equal(t, http.StatusUnauthorized, get(encrypted, "/events", "").StatusCode)
	require.Equal(t, http.StatusForbidden, get(encrypted, "/backup", token.Text).StatusCode)

	stream := get(encrypted, "/events", token.Text)
	require.Equal(t, http.StatusOK, stream.StatusCode)
	_, err = log.RevokeToken(ctx, token.ID)
	require.NoError(t, err)
	_, err = log.Publish(ctx, someEvent("too late"))
	require.NoError(t, err)
	text, err := io.ReadAll(stream.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.NotContains(t, string(text), "too late")
}

func TestTheCollectorSharesARegistry(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collectors.NewGoCollector())
	for range 2 {
		n, _ := embed(t, c)
		registry.MustRegister(n.Collector())
		families, err := registry.Gather()
		require.NoError(t, err)
		var names []string
		for _, f := range families {
			require.Regexp(t, "^(go|oncelog)_", f.GetName())
			names = append(names, f.GetName())
		}
		require.Subset(t, names, []string{"oncelog_store_events", "oncelog_publish_events_total", "oncelog_http_requests_total"})
		require.NoError(t, n.Close())
	}
}

func TestWaitReadySaysWhyNot(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	c.BootstrapExpect = 3
	n, err := New(c)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err = n.WaitReady(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "not in a cluster yet")

	go n.fail(assert.AnError)
	require.ErrorIs(t, n.WaitReady(t.Context()), assert.AnError)
	require.ErrorIs(t, n.Close(), assert.AnError)
}

func errorOf[T any](_ T, err error) error { return err }

func TestNothingWaitsForAClosedNode(t *testing.T) {
	t.Parallel()
	n, log := embed(t, testNode(t, "alone"))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	defer cancel()
	consumer, err := log.Consumer(ctx, "worker", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	ran, worked, followed := make(chan error, 1), make(chan error, 1), make(chan error, 1)
	go func() { ran <- n.Run(ctx) }()
	go func() { worked <- consumer.Run(ctx, func(context.Context, client.Delivery) error { return nil }) }()
	go func() {
		defer close(followed)
		for _, err := range log.Follow(ctx, oncelog.Query{}) {
			followed <- err
		}
	}()

	require.NoError(t, n.Close())
	require.NoError(t, <-ran)
	event := someEvent("a")
	limited := event
	limited.Limits = oncelog.Limits{"m": "1"}
	for call, err := range map[string]error{
		"worker":             <-worked,
		"Follow":             <-followed,
		"client's Publish":   errorOf(log.Publish(ctx, event)),
		"client's Stats":     errorOf(log.Stats(ctx, oncelog.Linearizable)),
		"WaitReady":          n.WaitReady(ctx),
		"Ready":              n.Ready(ctx),
		"Publish":            errorOf(n.Publish(ctx, limited)),
		"Hold":               errorOf(n.local().Hold(ctx, oncelog.Hold{Event: limited, Holder: "h"})),
		"Release":            n.service().Release(ctx, event.Key(), "h"),
		"Event":              errorOf(n.local().Event(ctx, 1)),
		"Stats":              errorOf(n.service().Stats(ctx, oncelog.Linearizable)),
		"Aggregate":          errorOf(n.local().Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable)),
		"Meters":             errorOf(n.meters.Meters(ctx, oncelog.Linearizable)),
		"ChangeMeter":        errorOf(n.local().ChangeMeter(ctx, "m", oncelog.MeterChange{})),
		"RemoveMeter":        n.meters.RemoveMeter(ctx, "m"),
		"Schemas":            errorOf(n.schemas.Schemas(ctx)),
		"Erasures":           errorOf(n.service().Erasures(ctx)),
		"SetRetention":       n.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "order", MaxEvents: 1}),
		"Cluster":            errorOf(n.service().Cluster(ctx)),
		"TransferLeadership": errorOf(n.service().TransferLeadership(ctx, "")),
		"Leave":              errorOf(n.Leave(ctx, "alone", false)),
		"Unfence":            errorOf(n.service().Unfence(ctx, false)),
		"Dismiss":            errorOf(n.service().Dismiss(ctx, nil)),
	} {
		require.ErrorIs(t, err, oncelog.ErrClosed, call)
	}
	require.ErrorIs(t, errorOf(n.Publish(ctx, event)), oncelog.ErrNotApplied)
	for _, path := range strings.Fields("/livez /healthz /readyz /events /consumers /cluster") {
		res := httptest.NewRecorder()
		n.Handler().ServeHTTP(res, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		require.Equal(t, http.StatusServiceUnavailable, res.Code, path)
	}
	require.NoError(t, ctx.Err())
}

func TestACrashFlushesNothingAndLosesNothing(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, _ := embed(t, c)
	_, err := n.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	require.NoError(t, n.Crash())

	awaitReleased(t, c.DataDir)
	s, err := store.Open(filepath.Join(c.DataDir, "store"), store.Options{})
	require.NoError(t, err)
	require.Zero(t, s.LastID())
	require.NoError(t, s.Close())

	n, _ = embed(t, c)
	record, err := n.local().Event(t.Context(), 1)
	require.NoError(t, err)
	require.Equal(t, "a", record.EventID)
}

func TestAMalformedPayloadIsInvalid(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		e := someEvent("a")
		e.Payload = []byte(`{"tea":`)
		ctx, batch := t.Context(), []oncelog.Event{someEvent("b"), e}
		for _, err := range []error{
			errorOf(n.Publish(ctx, e)), errorOf(n.service().PublishBatch(ctx, batch)),
			errorOf(log.Publish(ctx, e)), errorOf(log.PublishBatch(ctx, batch)),
		} {
			require.ErrorIs(t, err, oncelog.ErrInvalid)
			invalid, ok := errors.AsType[*oncelog.ValidationError](err)
			require.True(t, ok)
			require.Equal(t, "/payload", invalid.Fields[0].Pointer)
			require.ErrorIs(t, err, wire.ErrNotJSON)
			require.ErrorAs(t, err, new(*wire.SyntaxError))
			require.Equal(t, http.StatusBadRequest, wire.ProblemOf(err).Status)
		}
	})
}
