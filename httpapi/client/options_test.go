package client_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// The earlier of the two limits ends a call.
func TestWithTimeout(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ timeout, deadline, want time.Duration }{
		"no deadline":     {3 * time.Second, time.Hour, 3 * time.Second},
		"earlier context": {3 * time.Second, time.Second, time.Second},
		"long timeout":    {5 * time.Minute, time.Hour, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for _, answer := range []step{silent, fails(oncelog.ErrNotApplied)} {
					a, b := newNode(t, answer), newNode(t, answer)
					c := newClient(t, []string{a.URL, b.URL}, client.WithTimeout(test.timeout))
					for _, call := range []func(context.Context) error{
						func(ctx context.Context) error { _, err := c.Publish(ctx, event("a")); return err },
						func(ctx context.Context) error { _, err := c.Stats(ctx, oncelog.Stale); return err },
						func(ctx context.Context) (err error) {
							for _, err = range c.Events(ctx, oncelog.Query{}, oncelog.Stale) {
							}
							return err
						},
					} {
						ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
						start := time.Now()
						require.ErrorIs(t, call(ctx), context.DeadlineExceeded)
						require.Equal(t, test.want, time.Since(start))
						cancel()
					}
				}
			})
		})
	}
	_, err := client.New([]string{"http://x"}, client.WithTimeout(0))
	require.ErrorContains(t, err, "timeout of 0s")
}

func TestWithTimeoutSaysHowLongNobodyAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, []string{newNode(t, silent).URL}, client.WithTimeout(3*time.Second))
		_, err := c.Stats(t.Context(), oncelog.Stale)
		require.ErrorContains(t, err, "no answer for 3s")
	})
}

// A node that searches for long sends spaces, which show that it works.
func TestWithTimeoutEndsALongSearch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = io.WriteString(w, " ")
				_ = http.NewResponseController(w).Flush()
				time.Sleep(time.Second)
			}
		})
		c := newClient(t, []string{n.URL}, client.WithTimeout(10*time.Second))
		start := time.Now()
		for _, err := range c.Events(t.Context(), oncelog.Query{Source: "nobody"}, oncelog.Stale) {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "no answer for 10s")
		}
		require.Equal(t, 10*time.Second, time.Since(start))
	})
}

// A stream may last as long as it wants, and a program may take its time for each event. Only the
// wait for the next event is limited, and a node that hangs leaves time for another one.
func TestWithTimeoutLimitsTheWaitForAnEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slowly := func(w http.ResponseWriter, r *http.Request) {
			for id := range uint64(5) {
				time.Sleep(3 * time.Second)
				_, _ = io.WriteString(w, listed(id+1))
				_ = http.NewResponseController(w).Flush()
			}
			silent(w, r)
		}
		hangs, next := newNode(t, slowly, silent), newNode(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, unfinished(6))
			_ = http.NewResponseController(w).Flush()
			silent(w, r)
		}, silent)
		c := newClient(t, []string{hangs.URL, next.URL}, client.WithTimeout(10*time.Second))
		count := 0
		var last time.Time
		for _, err := range c.Events(t.Context(), oncelog.Query{Limit: 7}, oncelog.Stale) {
			if count++; count > 6 {
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.LessOrEqual(t, time.Since(last), 10*time.Second)
				break
			}
			require.NoError(t, err)
			time.Sleep(time.Minute)
			last = time.Now()
		}
		require.Equal(t, 7, count)
	})
}

func TestWithLogger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/livez" {
				stores(1)(w, r)
			}
		})
		host := strings.TrimPrefix(n.URL, "http://")
		l, _ := hosts.LoadAndDelete(host)
		c := newClient(t, []string{n.URL, newNode(t, stores(1)).URL}, client.WithLogger(logger))
		publish := func() {
			time.Sleep(time.Second)
			_, err := c.Publish(t.Context(), event("a"))
			require.NoError(t, err)
		}
		for range 6 {
			publish()
		}
		hosts.Store(host, l)
		for range 6 {
			publish()
		}
		require.Equal(t, 1, strings.Count(text.String(), "level=WARN"), text.String())
		require.Contains(t, text.String(), `level=WARN msg="a node does not respond" node=`+n.URL+` error="dial`)
		require.Equal(t, 1, strings.Count(text.String(), `level=INFO msg="a node responds again" node=`+n.URL))
		require.Equal(t, int(c.Resent()), strings.Count(text.String(), `level=DEBUG msg="retrying a request"`))
	})
}
