package httpapi_test

import (
	"context"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// fakeScanner is a fakeLog that can filter and aggregate.
type fakeScanner struct {
	*fakeLog
	// pace is how long it takes to examine an event.
	pace time.Duration
	// scans counts the calls of Scan that are in progress.
	scans atomic.Int64
	// missingColumns is part of each total.
	missingColumns []string
}

// newScanner returns a log with one event for each payload. Their topics are order and login in
// turns, and their timestamps a second apart.
func newScanner(payloads ...string) *fakeScanner {
	s := &fakeScanner{fakeLog: new(fakeLog).fill(len(payloads), "{}")}
	for i, payload := range payloads {
		s.records[i].Payload = []byte(payload)
	}
	return s
}

// numbered returns the payloads {"n":1} to {"n":count}.
func numbered(count int) (payloads []string) {
	for n := range count {
		payloads = append(payloads, fmt.Sprintf(`{"n":%d}`, n+1))
	}
	return payloads
}

func (s *fakeScanner) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	if !q.IsFiltered() {
		return s.fakeLog.Events(ctx, q, c)
	}
	return func(yield func(oncelog.Record, error) bool) {
		filter, err := query.NewFilter(q.Where, q.Search)
		if err != nil {
			panic(err) // the server has checked it
		}
		left := q.Limit
		q.Limit = 0
		for r, err := range s.fakeLog.Events(ctx, q, c) {
			time.Sleep(s.pace)
			if err != nil || filter.Match(queryEvent(&r)) {
				if left--; !yield(r, err) || left == 0 {
					return
				}
			}
			if ctx.Err() != nil {
				yield(oncelog.Record{}, &oncelog.UnfinishedError{Reached: oncelog.Moment{Timestamp: r.Timestamp, ID: r.ID}, Cause: context.Cause(ctx)})
				return
			}
		}
	}
}

func (s *fakeScanner) Scan(ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	s.scans.Add(1)
	defer s.scans.Add(-1)
	result, err := query.NewResult(a)
	if err != nil {
		return err
	}
	fold := result.NewFold()
	for r, err := range s.fakeLog.Events(ctx, a.Query, oncelog.Stale) {
		if time.Sleep(s.pace); ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}
		fold.Add(queryEvent(&r))
	}
	result.Merge(fold)
	totals := result.Finish()
	totals.MissingColumns = s.missingColumns
	if s.removed > a.After {
		totals.Removed = s.removed
	}
	return use(totals, result.Rows())
}

func queryEvent(r *oncelog.Record) *query.Event {
	return &query.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source), Payload: r.Payload,
	}
}

// serves makes a server use the scanner as its log.
func (s *fakeScanner) serves(c *httpapi.Config) { c.Log = s }

// goClient returns a client of package client whose requests all go to the server.
func (p pipeServer) goClient(options ...client.Option) *client.Client {
	p.t.Helper()
	c, err := client.New([]string{"http://x"}, append(options, client.WithTransport(func(t *http.Transport) http.RoundTripper {
		t.Proxy, t.DialContext = nil, func(context.Context, string, string) (net.Conn, error) { return p.l.Dial() }
		return t
	}))...)
	require.NoError(p.t, err)
	p.t.Cleanup(c.Close)
	return c
}

// get sends a request to a server of the scanner, and checks that OpenAPI describes the response.
func (s *fakeScanner) get(t *testing.T, target string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, http.NoBody)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	newServer(t, s.fakeLog, s.serves, restored).Handler().ServeHTTP(w, r)
	requireDescribed(t, r, w)
	return w
}
