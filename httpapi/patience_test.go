package httpapi_test

import (
	"context"
	"iter"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/patience"
)

// sparingLog notes when the spare time of a search ends.
type sparingLog struct {
	*fakeLog
	end time.Time
}

func (l *sparingLog) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	if q.Order == oncelog.ByTime {
		spare, cancel := patience.Spare(ctx)
		defer cancel()
		l.end, _ = spare.Deadline()
	}
	return l.fakeLog.Events(ctx, q, c)
}

// A search has no deadline, so the store wouldn't know otherwise how long it may sort ahead.
func TestASearchKnowsItsReadersTimeout(t *testing.T) {
	t.Parallel()
	log := &sparingLog{fakeLog: new(fakeLog).fill(5, `{}`)}
	s := newServer(t, log.fakeLog, func(c *httpapi.Config) { c.Log = log })
	r := httptest.NewRequestWithContext(t.Context(), "GET", "/events?order=timestamp&limit=200", nil)
	r.Header.Set("Request-Timeout", "4")
	w, before := httptest.NewRecorder(), time.Now()
	s.Handler().ServeHTTP(w, r)
	require.Equal(t, 200, w.Code, w.Body.String())
	require.WithinRange(t, log.end, before, time.Now().Add(time.Second))
}
