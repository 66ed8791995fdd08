package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/internal/pipes"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// pipeServer is a server for a test in a synctest bubble.
type pipeServer struct {
	t *testing.T
	l *pipes.Listener
}

// servePipes runs a server until the bubble ends.
func servePipes(t *testing.T, log *fakeLog, change ...func(*httpapi.Config)) pipeServer {
	t.Helper()
	return servePipesOf(t, newServer(t, log, change...))
}

func servePipesOf(t *testing.T, s *httpapi.Server) pipeServer {
	t.Helper()
	l, done := pipes.Listen(), make(chan error)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		require.NoError(t, s.Shutdown(context.WithoutCancel(t.Context())))
		require.NoError(t, <-done)
	})
	return pipeServer{t, l}
}

func (p pipeServer) dial() net.Conn {
	p.t.Helper()
	conn, err := p.l.Dial()
	require.NoError(p.t, err)
	p.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// client returns a client whose requests all go to the server.
func (p pipeServer) client() *http.Client {
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return p.l.Dial() }}
	p.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func dial(t *testing.T, url string) net.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func send(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(conn, text)
	require.NoError(t, err)
}

// The clients stop in the middle of a request. The server must close each connection. If it has
// received a whole header, it must respond first.
func TestSlowPeersAreCut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ text, status string }{
		"header":              {"POST /publish HTTP/1.1\r\nHost: x\r\n", ""},
		"body":                {"POST /publish HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{", "408"},
		"chunk":               {"POST /publish HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{", "408"},
		"line":                {"POST /publish/batch HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-ndjson\r\nContent-Length: 100\r\n\r\n{", "408"},
		"body nobody reads":   {"POST /nowhere HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{", "404"},
		"body of a read":      {"GET /stats HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{", "408"},
		"body of a bad media": {"POST /publish HTTP/1.1\r\nHost: x\r\nContent-Type: a/b\r\nContent-Length: 100\r\n\r\n{", "415"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				conn := servePipes(t, new(fakeLog)).dial()
				send(t, conn, c.text)
				// Without a deadline on the server, this would block.
				text, _ := io.ReadAll(conn)
				require.True(t, strings.HasPrefix(strings.TrimPrefix(string(text), "HTTP/1.1 "), c.status), "%s", text)
			})
		})
	}
}

// TestSlowButSteadyBodyLives sends a body that takes longer than a stall timeout.
func TestSlowButSteadyBodyLives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := servePipes(t, new(fakeLog), func(c *httpapi.Config) { c.StallTimeout = 10 * time.Second })
		body, in := io.Pipe()
		go func() {
			_, _ = io.WriteString(in, `[`)
			for range 12 {
				time.Sleep(9 * time.Second)
				_, _ = io.WriteString(in, strings.Repeat(" ", 70<<10))
			}
			_, _ = io.WriteString(in, good+"]")
			_ = in.Close()
		}()
		r, err := http.NewRequestWithContext(t.Context(), "POST", "http://x/publish/batch", body)
		require.NoError(t, err)
		res, err := server.client().Do(r)
		require.NoError(t, err)
		require.Equal(t, 200, res.StatusCode)
		require.NoError(t, res.Body.Close())
	})
}

// The client requests much more than the sockets can hold, and reads nothing.
func TestReaderThatStallsIsCut(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(200, `{"x":"`+strings.Repeat("x", 500_000)+`"}`)
	ended := make(chan int, 1)
	n := 0
	log.eventsErr = func(context.Context, int) error { n++; return nil }
	s, l := listen(t, log, func(c *httpapi.Config) { c.StallTimeout = 10 * time.Millisecond })
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() { ended <- n }()
		s.Handler().ServeHTTP(w, r)
	})}
	done := make(chan error)
	go func() { done <- server.Serve(l) }()
	conn := dial(t, l.Addr().String())
	send(t, conn, "GET /events HTTP/1.1\r\nHost: x\r\n\r\n")
	require.Less(t, <-ended, 200, "the answer was cut before its end")
	require.NoError(t, server.Close())
	require.ErrorIs(t, <-done, http.ErrServerClosed)
}

// TestSlowReaderGetsEverything reads like curl --limit-rate: a lot of data quickly, and then
// nothing for minutes. A client that never continues is disconnected.
func TestSlowReaderGetsEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const events = 8
		server := servePipes(t, new(fakeLog).fill(events, `{"x":"`+strings.Repeat("x", 200_000)+`"}`))
		for pause, complete := range map[time.Duration]bool{100 * time.Second: true, 10 * time.Minute: false} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://x/events", http.NoBody)
			require.NoError(t, err)
			r.Header.Set("Accept", "application/x-ndjson")
			res, err := server.client().Do(r)
			require.NoError(t, err)
			var text strings.Builder
			for err == nil {
				time.Sleep(pause)
				_, err = io.CopyN(&text, res.Body, 500_000)
			}
			require.NoError(t, res.Body.Close())
			require.Equal(t, complete, errors.Is(err, io.EOF), "%v", err)
			require.Equal(t, complete, strings.Count(text.String(), "\n") == events)
		}
	})
}

// Clients that request pages and don't read them don't use the memory for publishers.
func TestUnreadPagesLeaveRoomForPublishers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const room = 4 << 20
		log := new(fakeLog).fill(8, `{"x":"`+strings.Repeat("x", 200_000)+`"}`)
		server := servePipes(t, log, func(c *httpapi.Config) { c.MaxBufferedBytes = room })
		for range 2 * room >> 20 {
			send(t, server.dial(), "GET /events?limit=5 HTTP/1.1\r\nHost: x\r\n\r\n")
		}
		synctest.Wait()
		body := strings.Replace(good, `"payload":{`, `"payload":{"x":"`+strings.Repeat("x", 1_000_000)+`",`, 1)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://x/publish", strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		res, err := server.client().Do(r)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
	})
}

// TestLiveReaderThatStallsIsCut has two readers that request more than their sockets can hold. The
// one that reads nothing is disconnected, and the other one gets everything.
func TestLiveReaderThatStallsIsCut(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	const events = 60
	log := new(fakeLog).fill(events, `{"x":"`+strings.Repeat("x", 500_000)+`"}`)
	// This is enough for the reader that reads, even on a busy machine.
	s, l := listen(t, log, func(c *httpapi.Config) { c.StallTimeout = 125 * time.Millisecond })
	cut := make(chan struct{})
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "stalls" {
			r.URL.RawQuery = ""
			defer close(cut)
		}
		s.Handler().ServeHTTP(w, r)
	})}
	done := make(chan error)
	go func() { done <- server.Serve(l) }()
	conn := dial(t, l.Addr().String())
	send(t, conn, "GET /events?stalls HTTP/1.1\r\nHost: x\r\nAccept: text/event-stream\r\n\r\n")

	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+l.Addr().String()+"/events", http.NoBody)
	require.NoError(t, err)
	r.Header.Set("Accept", "text/event-stream")
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	lines := bufio.NewReader(res.Body)
	for id := 0; id < events+1; {
		line, err := lines.ReadString('\n')
		require.NoError(t, err)
		if strings.HasPrefix(line, "data: {\"id\":") {
			id++
		}
		if line == "event: live\n" {
			<-cut
			publishTo(t, log, "order")
		}
	}
	require.NoError(t, res.Body.Close())
	require.NoError(t, server.Close())
	require.ErrorIs(t, <-done, http.ErrServerClosed)
}

// TestConnectionsAreKept sends requests of all kinds over one connection. None of them may leave a
// deadline or a part of its body for the next one.
func TestConnectionsAreKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, keepConnection)
}

func keepConnection(t *testing.T) {
	t.Helper()
	conn := servePipes(t, new(fakeLog), func(c *httpapi.Config) { c.StallTimeout = 10 * time.Second }).dial()
	reader := bufio.NewReader(conn)
	request := func(method, path, header, body string, status int) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://x"+path, strings.NewReader(body))
		require.NoError(t, err)
		if name, value, ok := strings.Cut(header, ": "); ok {
			r.Header.Set(name, value)
		}
		require.NoError(t, r.Write(conn))
		res, err := http.ReadResponse(reader, r)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, status, res.StatusCode)
	}
	for range 3 {
		request("POST", "/publish", "", good, 200)
		request("POST", "/publish/batch", asLines, good+"\n"+good+"\n", 200)
		request("POST", "/publish", "Content-Type: a/b", good, 415)
		request("GET", "/events", "", "", 200)
		request("POST", "/publish", "", "{", 400)
		request("HEAD", "/events", "", "", 200)
		request("GET", "/events", "", "a body", 200)
		time.Sleep(15 * time.Second)
	}
}

// Only one connection is allowed, and it has a request in progress.
func TestNewConnectionsWaitForBusyOnes(t *testing.T) {
	t.Parallel()
	taken, goOn := make(chan struct{}), make(chan struct{})
	log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error {
		close(taken)
		<-goOn
		return nil
	}}
	url := serve(t, log, func(c *httpapi.Config) { c.MaxConnections = 1 })
	first := dial(t, url)
	send(t, first, fmt.Sprintf("POST /publish HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(good), good))
	<-taken
	second := dial(t, url)
	send(t, second, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
	require.NoError(t, second.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := second.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the second waits for its turn")
	close(goOn)
	res, err := http.ReadResponse(bufio.NewReader(first), nil)
	require.NoError(t, err)
	require.Equal(t, 200, res.StatusCode)
	require.NoError(t, second.SetReadDeadline(time.Time{}))
	res, err = http.ReadResponse(bufio.NewReader(second), nil)
	require.NoError(t, err)
	require.Equal(t, 200, res.StatusCode)
}

// TestIdleConnectionsMakeRoom opens many connections that send nothing, send half of a header, or
// are idle after a request. Another client, with a new connection for each request, must still be
// served.
func TestIdleConnectionsMakeRoom(t *testing.T) {
	t.Parallel()
	const most = 8
	for name, text := range map[string]string{
		"silent": "", "half a header": "GET /livez HTTP/1.1\r\nX: y", "at rest": "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := serve(t, new(fakeLog), func(c *httpapi.Config) { c.MaxConnections = most })
			var flood []net.Conn
			for range 3 * most {
				conn := dial(t, url)
				send(t, conn, text)
				if name == "at rest" {
					_, err := http.ReadResponse(bufio.NewReader(conn), nil)
					require.NoError(t, err)
				}
				flood = append(flood, conn)
			}
			good := dial(t, url)
			send(t, good, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReader(good), nil)
			require.NoError(t, err)
			require.Equal(t, 200, res.StatusCode)
			_, err = io.Copy(io.Discard, flood[0])
			if !errors.Is(err, syscall.ECONNRESET) { // the server had not read all of it yet
				require.NoError(t, err, "the oldest is closed")
			}
		})
	}
}

func TestHeaderIsLimited(t *testing.T) {
	t.Parallel()
	conn := dial(t, serve(t, new(fakeLog)))
	send(t, conn, "GET /livez HTTP/1.1\r\nX: "+strings.Repeat("x", 21<<10))
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	require.Equal(t, 431, res.StatusCode)
}
