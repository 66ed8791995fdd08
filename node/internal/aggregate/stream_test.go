package aggregate

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/apitest"
)

// servedRunner is as much of a node as GET /events needs.
type servedRunner struct {
	apitest.Log
	runner *Runner
	// newest is the last event that readers can see. When a reader waits, onWait lets more of them arrive.
	newest uint64
	onWait func()
}

func (s *servedRunner) Events(ctx context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return s.runner.Events(ctx, q)
}

func (s *servedRunner) Await(ctx context.Context, _ oncelog.Query, _ uint64) (uint64, error) {
	if ctx.Err() == nil {
		s.onWait()
	}
	return s.newest, nil
}

func (s *servedRunner) AsOneRead(ctx context.Context) context.Context { return s.runner.AsOneRead(ctx) }

// search returns how long a search takes that finds nothing before a position.
func (s *servedRunner) search(t *testing.T, accept, parameters string, before uint64) time.Duration {
	api, err := httpapi.New(httpapi.Config{Log: s, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	target := fmt.Sprintf("http://localhost/events?where=n=-1&after=1&before=%d%s", before, parameters)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, http.NoBody)
	r.Header.Set("Accept", accept)
	r.Header.Set("Last-Event-ID", "1") // This skips the search for warnings.
	w, start := httptest.NewRecorder(), time.Now()
	api.Handler().ServeHTTP(w, r)
	require.Equal(t, http.StatusOK, w.Code, w.Body.String())
	return time.Since(start)
}

// On a virtual clock, a search only takes time if it waits in the blocked queue of long lists.
func TestAStreamOrALongPollIsOneRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The API searches this many events at a time. They take fewer steps than a small read has.
		const stride = 1 << 16
		r := newTestRunner(t)
		write(t, r.store, 4*stride-testEvents, 1000, func(i int) oncelog.Event {
			return oncelog.Event{
				Topic: "usage", EventID: fmt.Sprint("more", i), Source: "test", Timestamp: time.Unix(int64(i), 0),
				Payload: fmt.Appendf(nil, `{"n":"%050d"}`, i),
			}
		})
		r.cores = newCores(1, func() uint64 { return 0 })
		s := &servedRunner{runner: r, newest: 3 * stride}
		kinds := map[string]string{"application/json": "&wait=5", "text/event-stream": ""}
		blockTurns(t, &r.cores.large)
		for accept, parameters := range kinds {
			assert.Zero(t, s.search(t, accept, parameters, 3*stride), "a long search as %s next to large totals", accept)
		}

		blockTurns(t, &r.cores.lists)
		for accept, parameters := range kinds {
			assert.Zero(t, s.search(t, accept, parameters, stride), "a short search as %s", accept)
			assert.Positive(t, s.search(t, accept, parameters, 3*stride), "a long search as %s", accept)
		}

		var caughtUp time.Time
		s.onWait = func() {
			caughtUp = time.Now()
			s.newest = min(s.newest+stride, r.store.LastID())
		}
		s.search(t, "text/event-stream", "", 4*stride)
		require.Zero(t, time.Since(caughtUp), "a stream that has caught up is small again")
		s.newest = 1
		require.Zero(t, s.search(t, "application/json", "&wait=5", 4*stride), "a long poll that is up to date stays small")
	})
}
