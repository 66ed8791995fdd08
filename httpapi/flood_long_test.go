//go:build long

package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// flood opens a connection every millisecond and sends text on it, as long as turns has room. It
// then neither sends nor reads until the test ends. It keeps the last held connections open, and
// closes the returned channel once there are that many.
func flood(t *testing.T, url, text string, held int, turns chan<- struct{}) <-chan struct{} {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	full, done := make(chan struct{}), make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		conns := make([]net.Conn, held)
		pace := time.NewTicker(time.Millisecond)
		defer pace.Stop()
		for n := 0; ctx.Err() == nil; n++ {
			<-pace.C
			select {
			case turns <- struct{}{}:
			case <-ctx.Done():
			}
			if n == held {
				close(full)
			}
			if old := conns[n%held]; old != nil {
				_ = old.Close()
			}
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				break
			}
			_ = conn.(*net.TCPConn).SetReadBuffer(narrowBytes)
			_, _ = io.WriteString(conn, text)
			conns[n%held] = conn
		}
		for _, conn := range conns {
			if conn != nil {
				_ = conn.Close()
			}
		}
	}()
	return full
}

// narrow is a listener whose connections have small send buffers.
type narrow struct{ net.Listener }

const narrowBytes = 4 << 10

func (n narrow) Accept() (net.Conn, error) {
	conn, err := n.Listener.Accept()
	if err == nil {
		err = conn.(*net.TCPConn).SetWriteBuffer(narrowBytes)
	}
	return conn, err
}

// TestFloodsDoNotBlockOthers opens more connections than allowed, whose clients keep the server
// waiting in every possible way. During this time, the server must respond to health checks, and
// must not close a stream that makes progress.
func TestFloodsDoNotBlockOthers(t *testing.T) {
	testenv.SkipShort(t)
	const most = 300
	head := func(method, path, more string) string {
		return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\n%s\r\n", method, path, more)
	}
	for name, text := range map[string]string{
		"body":                head("POST", "/publish", "Content-Length: 100\r\n") + "{",
		"compressed body":     head("POST", "/publish", "Content-Length: 100\r\nContent-Encoding: gzip\r\n") + "\x1f",
		"body nobody reads":   head("POST", "/nowhere", "Content-Length: 100\r\n") + "{",
		"body of a read":      head("GET", "/stats", "Content-Length: 100\r\n") + "{",
		"half a line":         head("POST", "/publish/batch", asLines+"\r\nContent-Length: 100\r\n") + "{",
		"stream that is idle": head("POST", "/publish/batch", asLines+"\r\nContent-Length: 1000\r\n") + good + "\n",
		"answer nobody takes": head("GET", "/events", ""),
	} {
		t.Run(name, func(t *testing.T) {
			log := new(fakeLog)
			if name == "answer nobody takes" {
				log.fill(1, `{"x":"`+strings.Repeat("x", 200_000)+`"}`)
			}
			s, l := listen(t, log, func(c *httpapi.Config) { c.MaxConnections, c.StallTimeout = most, time.Hour })
			url := serveOn(t, s, narrow{l})
			stream := openStream(t, url, event("first"))
			require.Contains(t, stream.receive(), "stored")
			// The server may close a stream that makes no progress while most connections are
			// opened. So on a busy machine, the flood waits for the stream.
			turns := make(chan struct{}, most/3)
			full := flood(t, url, text, 2*most, turns)
			for n := 0; ; n++ {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				r, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/livez", http.NoBody)
				require.NoError(t, err)
				r.Close = true
				res, err := http.DefaultClient.Do(r)
				require.NoError(t, err)
				require.Equal(t, 200, res.StatusCode)
				require.NoError(t, res.Body.Close())
				cancel()
				stream.send(event(fmt.Sprint(n)))
				require.Contains(t, stream.receive(), "stored")
				for len(turns) > 0 {
					<-turns
				}
				select {
				case <-full:
					return
				default:
				}
			}
		})
	}
}
