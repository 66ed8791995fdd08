package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
)

// The client closes its sending side after each request, as nc -N does. The log takes a while to
// respond.
func TestAHalfClosedConnectionGetsItsAnswer(t *testing.T) {
	t.Parallel()
	slowly := func(ctx context.Context) error {
		select {
		case <-time.After(20 * time.Millisecond):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	log := new(fakeLog).fill(3, "{}")
	log.publishErr = func(ctx context.Context, _ []oncelog.Event) error { return slowly(ctx) }
	log.eventsErr = func(ctx context.Context, _ int) error { return slowly(ctx) }
	url := serve(t, log)
	post := func(path, header, body string) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", path, header, len(body), body)
	}
	for name, c := range map[string]struct{ request, want string }{
		"event":      {post("/publish", "", good), `"event_id":"e1"`},
		"batch":      {post("/publish/batch", "", "["+good+"]"), `"received":1`},
		"lines":      {post("/publish/batch", asLines+"\r\n", good+"\n"), `"event_id":"e1"`},
		"queued":     {post("/publish", "Prefer: respond-async\r\n", good), `"queued"`},
		"all events": {"GET /events HTTP/1.1\r\nHost: x\r\n\r\n", `{"id":3,`},
		"a page":     {"GET /events?limit=3 HTTP/1.1\r\nHost: x\r\n\r\n", `{"id":3,`},
		"one event":  {"GET /events/3 HTTP/1.1\r\nHost: x\r\n\r\n", `{"id":3,`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for range 10 {
				conn := dial(t, url)
				send(t, conn, c.request)
				require.NoError(t, conn.(*net.TCPConn).CloseWrite())
				answer := bufio.NewReader(conn)
				res, err := http.ReadResponse(answer, nil)
				for err == nil && res.StatusCode == http.StatusContinue { // the node probes whether the client has left
					res, err = http.ReadResponse(answer, nil)
				}
				require.NoError(t, err)
				text, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				require.Less(t, res.StatusCode, 300, "%s", text)
				require.Contains(t, string(text), c.want)
			}
		})
	}
}

// blockingLog returns a log whose publications block until their context ends. It reports the start
// and the end of each publication.
func blockingLog() (log *fakeLog, came, ended chan struct{}) {
	came, ended = make(chan struct{}, 1), make(chan struct{}, 1)
	return &fakeLog{publishErr: func(ctx context.Context, _ []oncelog.Event) error {
		came <- struct{}{}
		<-ctx.Done()
		ended <- struct{}{}
		return oncelog.ErrOutcomeUnknown
	}}, came, ended
}

func TestClosedClientsMakeRoom(t *testing.T) {
	t.Parallel()
	log, came, ended := blockingLog()
	url := serve(t, log, func(c *httpapi.Config) { c.MaxConnections, c.RequestTimeout = 1, time.Hour })
	conn := dial(t, url)
	send(t, conn, fmt.Sprintf("POST /publish HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(good), good))
	<-came
	require.NoError(t, conn.Close())
	require.Equal(t, 200, do(t, "GET", url+"/livez", "", "Accept: */*").StatusCode)
	<-ended
}

func TestShutdownCancelsSlowRequests(t *testing.T) {
	t.Parallel()
	for name, head := range map[string]string{
		"an event": "POST /publish HTTP/1.1",
		"lines":    "POST /publish/batch HTTP/1.1\r\nContent-Type: application/x-ndjson",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, came, ended := blockingLog()
			s, l := listen(t, log, func(c *httpapi.Config) { c.RequestTimeout = time.Hour })
			done := make(chan error)
			go func() { done <- s.Serve(l) }()
			conn := dial(t, "http://"+l.Addr().String())
			send(t, conn, fmt.Sprintf("%s\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", head, len(good), good))
			<-came
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorIs(t, s.Shutdown(ctx), context.Canceled)
			<-ended
			require.NoError(t, <-done)
		})
	}
}
