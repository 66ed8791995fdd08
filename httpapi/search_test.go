package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// If events are ordered by position, each response contains a link to continue. Clients follow
// "next" to the end of the log, so the link at the end has another relation, unless the client
// asked for new events.
func TestEachResponseHasItsPosition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(4, `{}`) // the topics are order and login, in turns
		for query, want := range map[string]string{
			"":                           `<?after=4>; rel="monitor"`,
			"topic=order":                `<?after=4&topic=order>; rel="monitor"`,
			"topic=none&after=1":         `<?after=4&topic=none>; rel="monitor"`,
			"after=4":                    `<?after=4>; rel="monitor"`,
			"after=4&limit=2":            `<?after=4&limit=2>; rel="monitor"`,
			"limit=2":                    `<?after=2&limit=2>; rel="next"`,
			"topic=order&limit=2":        `<?after=4&limit=2&topic=order>; rel="monitor"`,
			"topic=order&limit=1":        `<?after=1&limit=1&topic=order>; rel="next"`,
			"consistency=stale":          `<?after=4&consistency=stale>; rel="monitor"`,
			"consistency=stale&after=7":  `<?after=7&consistency=stale>; rel="monitor"`,
			"wait=1":                     `<?after=4&wait=1>; rel="next"`,
			"wait=1&topic=none":          `<?after=4&topic=none&wait=1>; rel="next"`,
			"wait=1&limit=1":             `<?after=1&limit=1&wait=1>; rel="next"`,
			"after=last":                 `<?after=4>; rel="next"`,
			"after=last&topic=none":      `<?after=4&topic=none>; rel="next"`,
			"after=last&limit=2":         `<?after=4&limit=2>; rel="next"`,
			"after=last&wait=1":          `<?after=4&wait=1>; rel="next"`,
			"after=last&wait=1&limit=2":  `<?after=4&limit=2&wait=1>; rel="next"`,
			"before=9":                   `<?after=4&before=9>; rel="monitor"`,
			"before=4":                   "", // no later event can match
			"before=5&limit=4":           "",
			"before=4&limit=1":           `<?after=1&before=4&limit=1>; rel="next"`,
			"order=-id":                  "",
			"order=-id&limit=4":          "",
			"order=-id&limit=1":          `<?before=4&limit=1&order=-id>; rel="next"`,
			"order=-id&after=last":       "",
			"order=timestamp&after=last": "",
		} {
			w := httptest.NewRecorder()
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/events?"+query, http.NoBody)
			newServer(t, log).Handler().ServeHTTP(w, r)
			require.Equal(t, http.StatusOK, w.Code, query)
			require.Equal(t, want, w.Header().Get("Link"), query)
		}
	})
}

// searchingLog returns a log whose next search finds nothing until found is closed. It reports when
// the search begins, and when it ends because of its context.
func searchingLog() (log *fakeLog, began, found, ended chan struct{}) {
	log, began, found, ended = new(fakeLog).fill(3, `{}`), make(chan struct{}), make(chan struct{}), make(chan struct{})
	reads := 0
	log.eventsErr = func(ctx context.Context, _ int) error {
		if reads++; reads != 2 { // the first one searches for the newest event
			return nil
		}
		close(began)
		select {
		case <-found:
			return nil
		case <-ctx.Done():
			close(ended)
			return ctx.Err()
		}
	}
	return log, began, found, ended
}

const searchRequest = "GET /events%s HTTP/1.1\r\nHost: x\r\nAccept: %s\r\n\r\n"

// A response begins before the first event is found, so that clients don't consider the node
// silent.
func TestLongSearchesBeginTheirResponse(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	for media, want := range map[string]string{
		"application/json": `^\[ *{"id":1,.*}]$`, "application/x-ndjson": `^{"id":1,`, wire.SpacedLines: `^ +{"id":1,`,
	} {
		log, began, found, _ := searchingLog()
		conn := dial(t, serve(t, log))
		send(t, conn, fmt.Sprintf(searchRequest, "", media))
		<-began
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, res.StatusCode)
		require.Equal(t, `<?after=3>; rel="monitor"`, res.Header.Get("Link"))
		body := bufio.NewReader(res.Body)
		if media == wire.SpacedLines {
			_, err = body.Peek(1)
			require.NoError(t, err)
		}
		close(found)
		text, err := io.ReadAll(body)
		require.NoError(t, err)
		require.Regexp(t, want, string(text))
		require.Equal(t, 3, strings.Count(string(text), `"id":`))
	}
}

// slowRanges is a log that takes an hour to find the first event of a time range.
type slowRanges struct{ *fakeLog }

func (l slowRanges) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	if q.Since.IsZero() {
		return l.fakeLog.Events(ctx, q, c)
	}
	select {
	case <-time.After(time.Hour):
		return l.fakeLog.Events(ctx, q, c)
	case <-ctx.Done():
		return func(yield func(oncelog.Record, error) bool) { yield(oncelog.Record{}, context.Cause(ctx)) }
	}
}

func TestAListWaitsForTheFirstEventOfATimeRange(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{time.Second, 10 * time.Second} {
		for limit, want := range map[int]int{0: 3, 2: 2} {
			synctest.Test(t, func(t *testing.T) {
				log := new(fakeLog).fill(3, `{}`)
				server := servePipes(t, log, func(c *httpapi.Config) { c.Log = slowRanges{log} })
				c := server.goClient(client.WithTimeout(timeout))
				found := 0
				for _, err := range c.Events(t.Context(), oncelog.Query{Since: time.Unix(1, 0), Limit: limit}, oncelog.Stale) {
					require.NoError(t, err)
					found++
				}
				require.Equal(t, want, found)
			})
		}
	}
}

// A search ends when its client has disconnected, but not if the client has only closed its sending
// side.
func TestSearchesEndWithTheirClients(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"", "?limit=3"} {
		for _, media := range []string{"application/json", "application/x-ndjson"} {
			t.Run(media+query, func(t *testing.T) {
				t.Parallel()
				log, began, _, ended := searchingLog()
				conn := dial(t, serve(t, log))
				send(t, conn, fmt.Sprintf(searchRequest, query, media))
				<-began
				require.NoError(t, conn.Close())
				<-ended

				log, began, found, _ := searchingLog()
				conn = dial(t, serve(t, log))
				send(t, conn, fmt.Sprintf(searchRequest, query, media))
				<-began
				require.NoError(t, conn.(*net.TCPConn).CloseWrite())
				answers := bufio.NewReader(conn)
				res, err := http.ReadResponse(answers, nil)
				require.NoError(t, err)
				close(found)
				for res.StatusCode == http.StatusContinue { // a page has no header yet
					res, err = http.ReadResponse(answers, nil)
					require.NoError(t, err)
				}
				text, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				require.Equal(t, 3, strings.Count(string(text), `"id":`))
			})
		}
	}
}

// A reader that waits follows the links, so a page can end before it is full.
func TestPagesOfAWaitingReaderEndEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		log.eventsErr = func(ctx context.Context, n int) error {
			if n == 0 {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}
		body, next, took := get(t, log, "/events?limit=5&wait=1")
		require.Equal(t, 1, strings.Count(body, `"id":`))
		require.Equal(t, "/events?after=1&limit=5&wait=1", next)
		require.Equal(t, time.Second, took)
	})
}
