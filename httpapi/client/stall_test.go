package client_test

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// after responds after some time, unless the client has disconnected.
func after(d time.Duration, answer step) step {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(d):
			answer(w, r)
		case <-r.Context().Done():
		}
	}
}

// withoutQuorum responds like a node that is cut off: it waits for a leader as long as it may.
func withoutQuorum(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	wait, err := time.ParseDuration(r.Header.Get("Request-Timeout") + "s")
	if err != nil {
		wait = 10 * time.Second
	}
	switch r.URL.Path {
	case "/livez":
	case "/readyz":
		after(time.Second, fails(oncelog.ErrUnavailable))(w, r)
	default:
		after(wait, fails(oncelog.ErrUnavailable))(w, r)
	}
}

// healthy passes all checks, and leaves the other requests to answer.
func healthy(answer step) step {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" && r.URL.Path != "/livez" {
			answer(w, r)
		}
	}
}

// serve returns the URL of a node that has one response for all requests, including checks.
func serve(t *testing.T, answer step) string {
	t.Helper()
	server, host := newServer(t, answer)
	server.Start()
	return host
}

// eachStall runs a test with a frozen node, and with a node that is cut off.
func eachStall(t *testing.T, test func(t *testing.T, stalled step)) {
	t.Helper()
	t.Parallel()
	for name, stalled := range map[string]step{"frozen": silent, "cut off": withoutQuorum} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, stalled) }) })
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestAStalledNodeDelaysOneCall(t *testing.T) {
	eachStall(t, func(t *testing.T, stalled step) {
		ctx := t.Context()
		for _, kind := range []struct {
			name   string
			answer step
			call   func(*client.Client) error
		}{
			{"publish", stores(1), func(c *client.Client) error { return errorOf(c.Publish(ctx, event("a"))) }},
			{"read", says(record(1)), func(c *client.Client) error { return errorOf(c.Event(ctx, 1)) }},
			{"follow", says(sse(1)), func(c *client.Client) error { return errorOf(follow(ctx, c, oncelog.Query{Limit: 1})) }},
			{"scan", says(someTotals), func(c *client.Client) error {
				return errorOf(c.Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable))
			}},
			{"short deadline", says(record(1)), func(c *client.Client) error {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				return errorOf(c.Event(ctx, 1))
			}},
			{"not repeatable", says(""), func(c *client.Client) error { return c.RemoveRetention(ctx, "a") }},
			{"ready", says(""), func(c *client.Client) error { return c.Ready(ctx) }},
		} {
			c := newClient(t, []string{serve(t, stalled), serve(t, healthy(kind.answer)), serve(t, healthy(kind.answer))})
			most := 2 * time.Second
			for i := range 20 {
				begun := time.Now()
				require.NoError(t, kind.call(c), kind.name)
				require.LessOrEqual(t, time.Since(begun), most, "%s, call %d", kind.name, i)
				most = 0
				time.Sleep(time.Duration(i) * time.Second)
			}
		}
	})
}

func TestAStreamLeavesAStalledNode(t *testing.T) {
	eachStall(t, func(t *testing.T, stalled step) {
		stalls := time.Now().Add(10 * time.Second)
		first := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/events" {
				says(sse(1))(w, r)
				_ = http.NewResponseController(w).Flush()
				silent(w, r)
			} else if time.Now().After(stalls) {
				stalled(w, r)
			}
		})
		c := newClient(t, []string{first, serve(t, healthy(says(sse(2))))})
		got, err := follow(t.Context(), c, oncelog.Query{Limit: 2})
		require.NoError(t, err)
		require.Len(t, got, 2)
		require.WithinRange(t, time.Now(), stalls, stalls.Add(2*time.Second))
	})
}

// No other node could continue it.
func TestABackupStaysWithItsNode(t *testing.T) {
	eachStall(t, func(t *testing.T, stalled step) {
		first := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/backup" {
				stalled(w, r)
				return
			}
			_ = http.NewResponseController(w).Flush()
			after(5*time.Second, says("all"))(w, r)
		})
		backup, _, err := newClient(t, []string{first, serve(t, says(""))}).Backup(t.Context(), oncelog.Stale)
		require.NoError(t, err)
		require.NoError(t, errorOf(io.ReadAll(backup)))
		require.NoError(t, backup.Close())
	})
}

func TestLeavingAStalledNodeIsAnUnknownOutcome(t *testing.T) {
	eachStall(t, func(t *testing.T, stalled step) {
		c := newClient(t, []string{serve(t, stalled), serve(t, healthy(fails(oncelog.ErrNotApplied)))})
		_, err := c.Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.NotErrorIs(t, err, oncelog.ErrNotApplied)
	})
}

func TestAStalledNodeIsUsedAgainOnceItIsReady(t *testing.T) {
	eachStall(t, func(t *testing.T, stalled step) {
		heals := time.Now().Add(time.Minute)
		first := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if time.Now().Before(heals) {
				stalled(w, r)
				return
			}
			healthy(stores(1))(w, r)
		})
		c := newClient(t, []string{first, serve(t, healthy(stores(2)))})
		require.Equal(t, []uint64{2, 2, 2}, publishTimes(t, c, event("a"), 3))
		time.Sleep(time.Minute)
		publishTimes(t, c, event("a"), 1)
		synctest.Wait()
		require.ElementsMatch(t, []uint64{1, 2}, publishTimes(t, c, event("a"), 2))
	})
}

func TestSlowCallsAreNotRepeatedAndShareTheirChecks(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]step{
		"the nodes are ready": says(""), "they are far away": after(1500*time.Millisecond, says("")),
		"none is ready": withoutQuorum, "a proxy hides the check": status(http.StatusNotFound),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var checks atomic.Int64
				scans := func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/readyz" {
						checks.Add(1)
						check(w, r)
						return
					}
					after(8*time.Second, says(someTotals))(w, r)
				}
				c := newClient(t, []string{serve(t, scans), serve(t, scans)})
				var calls sync.WaitGroup
				for range 50 {
					calls.Go(func() { require.NoError(t, errorOf(c.Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Stale))) })
					time.Sleep(10 * time.Millisecond)
				}
				calls.Wait()
				require.Zero(t, c.Resent())
				require.Less(t, checks.Load(), int64(50))
			})
		})
	}
}
