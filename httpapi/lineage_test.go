package httpapi_test

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/pin"
)

// restored gives a server's log the id new. It continues the log mid after event 4, and mid
// continued the log old after event 6.
func restored(c *httpapi.Config) {
	c.Lineage = func() pin.Lineage {
		return pin.Lineage{{Log: "old", Last: 6}, {Log: "mid", Last: 4}, {Log: "new", Last: math.MaxUint64}}
	}
}

// A reader that has kept its position gets an error if the log no longer contains an event that the
// reader knows, even after the log has grown beyond that position.
func TestReadersOfARestoredLog(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(9, `{}`)
	const live = "text/event-stream"
	for _, c := range []struct {
		name, target, accept, header string
		status                       int
		last                         string
	}{
		{"this log", "/events?after=9&log=new", "", "", 200, ""},
		{"this log, beyond its end", "/events?after=10&log=new", "", "", 409, `"last_id":4,"log":"new"}`},
		{"no log, beyond the end", "/events?after=10", "", "", 409, `"last_id":4,"log":"new"}`},
		{"no log", "/events?after=5", "", "", 200, ""},
		{"common with the last one", "/events?after=4&log=mid", "", "", 200, ""},
		{"not common", "/events?after=5&log=mid", "", "", 409, `"last_id":4,"log":"new"}`},
		{"common with an earlier one only", "/events?after=5&log=old", "", "", 409, `"last_id":4,"log":"new"}`},
		{"unknown", "/events?after=1&log=other", "", "", 409, `"last_id":0,"log":"new"}`},
		{"unknown, from the beginning", "/events?log=other", "", "", 200, ""},
		{"unknown to a stale read", "/events?after=1&log=other&consistency=stale", "", "", 503, ""},
		{"in the header", "/events?after=5", "", "mid", 409, `"last_id":4,`},
		{"a page", "/events?after=5&limit=1&log=mid", "", "", 409, `"last_id":4,`},
		{"waiting", "/events?after=5&wait=1&log=mid", "", "", 409, `"last_id":4,`},
		{"live", "/events?after=5&log=mid", live, "", 409, `"last_id":4,`},
		{"live, to an end", "/events?after=4&before=6&log=mid", live, "", 200, ""},
		{"backwards", "/events?order=-id&before=6&log=mid", "", "", 409, `"last_id":4,`},
		{"backwards from what is common", "/events?order=-id&before=5&log=mid", "", "", 200, ""},
		{"backwards from anywhere", "/events?order=-id&before=99", "", "", 200, ""},
		{"by time", "/events?order=timestamp&before=6&log=mid", "", "", 409, `"last_id":4,`},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, c.target, http.NoBody)
		if c.accept != "" {
			r.Header.Set("Accept", c.accept)
		}
		r.Header.Set("Oncelog-Log", c.header)
		w := httptest.NewRecorder()
		newServer(t, log, restored).Handler().ServeHTTP(w, r)
		require.Equal(t, c.status, w.Code, "%s: %s", c.name, w.Body)
		require.Contains(t, w.Body.String(), c.last, c.name)
		switch c.status {
		case http.StatusOK:
			require.Equal(t, "new", w.Header().Get("Oncelog-Log"), c.name)
		case http.StatusConflict:
			require.Contains(t, w.Body.String(), `"code":"cursor_ahead"`, c.name)
		}
	}
}

// A page in a browser can't see the response's headers. The stream itself names the log of the
// page's position, so that the page can continue there.
func TestLiveStreamsNameTheirLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(9, `{}`)
		read := func(target, lastEventID string) *httptest.ResponseRecorder {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, target, http.NoBody)
			r.Header.Set("Accept", "text/event-stream")
			r.Header.Set("Last-Event-ID", lastEventID)
			w := httptest.NewRecorder()
			newServer(t, log, restored).Handler().ServeHTTP(w, r)
			return w
		}
		const live = "event: live\nid: 9\ndata: {\"last_id\":9,\"log\":\"new\"}\n\n"
		require.Contains(t, read("/events?after=3&log=mid", "").Body.String(), live)
		require.Equal(t, http.StatusConflict, read("/events?after=3&log=mid", "9").Code, "the id may be one of mid")
		require.Contains(t, read("/events?after=9&log=new", "9").Body.String(), live)
	})
}

// After a restore that has lost events before a Link's position, the server rejects the Link.
func TestLinksNameTheirLog(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(9, `{}`)
	for _, order := range []string{"id", "-id", "timestamp", "-timestamp"} {
		w := httptest.NewRecorder()
		s := newServer(t, log, func(c *httpapi.Config) {
			c.Lineage = func() pin.Lineage { return pin.Lineage{{Log: "mid", Last: math.MaxUint64}} }
		})
		s.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/events?limit=2&after=4&order="+order, http.NoBody))
		require.Equal(t, http.StatusOK, w.Code)
		require.Contains(t, w.Header().Get("Link"), "&log=mid&")
	}
}

// Without a lineage, as in a log that was never restored, each way of reading by position detects
// an id beyond the end.
func TestPositionsBeyondTheEnd(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(2, `{}`)
	for _, target := range []string{"/events?after=3", "/events?after=3&limit=5", "/events?after=3&topic=none", "/events?after=3&wait=1"} {
		w := call(t, log, "GET", target, "")
		require.Equal(t, http.StatusConflict, w.Code, target)
		require.Contains(t, w.Body.String(), `"code":"cursor_ahead","last_id":2}`, target)
	}
	require.Equal(t, "[]", call(t, log, "GET", "/events?after=2", "").Body.String())
	require.Equal(t, "[]", call(t, log, "GET", "/events?after=3&consistency=stale", "").Body.String(), "this node may be behind")
}
