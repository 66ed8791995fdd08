package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// get sends a read to a server's handler, in a synctest bubble. It returns the response's body, the
// path of its link, and how long it took.
func get(t *testing.T, log *fakeLog, target string) (body, next string, took time.Duration) {
	t.Helper()
	begin := time.Now()
	w := httptest.NewRecorder()
	newServer(t, log).Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, http.NoBody))
	require.Equal(t, http.StatusOK, w.Code, w.Body.String())
	return w.Body.String(), nextPage(w.Header()), time.Since(begin)
}

// nextPage returns the path in the Link of a response from /events, or "".
func nextPage(h http.Header) string {
	link, _, found := strings.Cut(strings.TrimPrefix(h.Get("Link"), "<"), `>; rel="next"`)
	if !found {
		return ""
	}
	return "/events" + link
}

func TestWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		body, next, took := get(t, log, "/events?topic=order&limit=1&wait=20")
		require.Contains(t, body, `[{"id":1,`)
		require.Equal(t, "/events?after=1&limit=1&topic=order&wait=20", next, "there are more")
		require.Zero(t, took)
		body, next, took = get(t, log, next)
		require.Contains(t, body, `[{"id":3,`)
		require.Equal(t, "/events?after=3&limit=1&topic=order&wait=20", next, "always a link")
		require.Zero(t, took)

		publishTo(t, log, "login")
		body, next, took = get(t, log, next)
		require.Equal(t, "[]", body)
		require.Equal(t, "/events?after=4&limit=1&topic=order&wait=20", next, "the cursor moves though nothing matches")
		require.Equal(t, 20*time.Second, took)

		time.AfterFunc(2*time.Second, func() { publishTo(t, log, "login") })
		time.AfterFunc(3*time.Second, func() { publishTo(t, log, "order") })
		body, next, took = get(t, log, next)
		require.Contains(t, body, `[{"id":6,`)
		require.Equal(t, "/events?after=6&limit=1&topic=order&wait=20", next)
		require.Equal(t, 3*time.Second, took)
	})
}

func TestWaitWithoutALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(4, `{}`)
		body, next, _ := get(t, log, "/events?topic=order&wait=1")
		require.Equal(t, 2, strings.Count(body, `"id":`))
		require.Equal(t, "/events?after=4&topic=order&wait=1", next)
	})
}

func TestWaitUpToAnEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		body, next, took := get(t, log, "/events?after=2&before=3&wait=20")
		require.Equal(t, "[]", body)
		require.Empty(t, next)
		require.Zero(t, took, "nothing more can come")

		time.AfterFunc(3*time.Second, func() { publishTo(t, log, "login") })
		body, next, took = get(t, log, "/events?topic=order&after=3&before=5&wait=20")
		require.Equal(t, "[]", body)
		require.Empty(t, next, "also none from before the end was reached")
		require.Equal(t, 3*time.Second, took)
	})
}

func TestWaitIsLinearizable(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(1, `{}`)
	log.noQuorum.Store(true)
	require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?wait=1", "").Code)
	require.Equal(t, http.StatusOK, call(t, log, "GET", "/events?wait=1&consistency=stale", "").Code)
	log.noQuorum.Store(false)
	log.awaitErr = oncelog.ErrUnavailable
	require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?wait=1&after=1", "").Code, "the node has heard of no leader")
}

// A node that falls behind while a request waits may apply an event, but not yet its erasure.
func TestWaitIsLinearizableAtItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog)
		time.AfterFunc(time.Second, func() {
			log.noQuorum.Store(true)
			publishTo(t, log, "order")
		})
		require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?wait=5", "").Code)
	})
}

// The same can happen while a node takes long to catch up at the start of a request.
func TestWaitIsLinearizableAfterCatchingUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog)
		log.afterRead = sync.OnceFunc(func() {
			time.Sleep(time.Second)
			log.noQuorum.Store(true)
			publishTo(t, log, "order")
		})
		require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?wait=5", "").Code)
	})
}

// On a busy log, each confirmation brings new events.
func TestWaitOnlyConfirmsAgainIfThatWasSlow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		confirming, searching time.Duration
		want                  int
	}{
		{60 * time.Millisecond, 0, 1},
		{900 * time.Millisecond, 0, 1},
		{600 * time.Millisecond, 600 * time.Millisecond, 2},
		{2 * time.Second, 0, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, confirmations := &fakeLog{slow: c.searching}, 0
			log.afterRead = func() {
				if log.consistency[len(log.consistency)-1] == oncelog.Stale {
					return
				}
				confirmations++
				time.Sleep(c.confirming)
				log.fill(confirmations, `{}`)
			}
			body, _, _ := get(t, log, "/events?wait=5")
			require.Contains(t, body, `[{"id":1,`)
			require.Equal(t, c.want, confirmations, "%+v", c)
		})
	}
}

// And while a long search runs.
func TestWaitIsLinearizableAfterALongSearch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(1, `{}`)
		log.slow = 2 * time.Second
		time.AfterFunc(time.Second, func() { log.noQuorum.Store(true) })
		require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?wait=5", "").Code)
	})
}

// A reader of new events learns its starting position, even if there are no new events yet, and
// then misses none.
func TestOnlyNewEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		body, next, _ := get(t, log, "/events?topic=order&after=last")
		require.Equal(t, "[]", body)
		require.Equal(t, "/events?after=3&topic=order", next)
		publishTo(t, log, "order")
		body, _, _ = get(t, log, next)
		require.Equal(t, 1, strings.Count(body, `"id":`))
		body, next, took := get(t, log, "/events?after=last&wait=5")
		require.Equal(t, "[]", body)
		require.Equal(t, 5*time.Second, took)
		require.Equal(t, "/events?after=4&wait=5", next)
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/events?after=newest", http.NoBody)
		newServer(t, log).Handler().ServeHTTP(w, r)
		require.Equal(t, http.StatusBadRequest, w.Code)
		require.Contains(t, w.Body.String(), "after must be an id or last")
	})
}

// A browser that reconnects sends the same URL again. It must not miss the events that were stored
// in between.
func TestAStreamOfNewEventsResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(5, `{}`)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/events?after=last", http.NoBody)
		r.Header.Set("Accept", "text/event-stream")
		r.Header.Set("Last-Event-ID", "3")
		w := httptest.NewRecorder()
		newServer(t, log).Handler().ServeHTTP(w, r)
		require.Equal(t, 2, strings.Count(w.Body.String(), `data: {"id":`), w.Body.String())
	})
}
