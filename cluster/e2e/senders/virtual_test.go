package senders

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/apitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestEachSenderGetsWhatItNeeds(t *testing.T) {
	testenv.Slow(t)
	for _, s := range table {
		t.Run(s.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(countingLog)
				conn, token := s.serve(t, log)
				o := s.post(t, modelOf(t, s.via, conn), "http://localhost", token, "t")
				s.requireNeeds(t, o, int(log.stored.Load()))
				if s.receiptWithin > 0 {
					require.LessOrEqual(t, o.firstReceipt, s.receiptWithin+commitTime*10)
				}
			})
		})
	}
}

// commitTime makes the log slower than the network, so that a body is still on its way during the first commits.
const commitTime = time.Millisecond

// countingLog takes each event for a new one.
type countingLog struct {
	apitest.Log
	stored atomic.Uint64
	// onStored gets the number of all events after each commit.
	onStored func(int)
}

func (l *countingLog) Publish(_ context.Context, events []oncelog.Event) (receipts []oncelog.Receipt, _ error) {
	time.Sleep(commitTime)
	for i := range events {
		receipts = append(receipts, oncelog.Receipt{Key: events[i].Key(), Status: oncelog.Stored, ID: l.stored.Add(1)})
	}
	l.onStored(int(l.stored.Load()))
	return receipts, nil
}

// knownTokens can't be changed.
type knownTokens struct {
	httpapi.Tokens
	known access.Tokens
}

func (k *knownTokens) Grant(text string) *access.Grant { return k.known.Grant(text) }

// serve returns a connection to a new server, and a token with the sender's rate.
func (s sender) serve(t *testing.T, log *countingLog) (_ net.Conn, token string) {
	t.Helper()
	settings := access.Settings{Name: "t", Can: []access.Right{access.Publish}, Rate: s.rate, Expires: time.Now().Add(time.Hour)}
	id, value, token, err := access.New(settings, time.Now())
	require.NoError(t, err)
	tokens := new(knownTokens)
	tokens.known.Replace(map[uint32][]byte{id: value})
	server, err := httpapi.New(httpapi.Config{
		Log: log, Logger: slog.New(slog.DiscardHandler), TempDir: t.TempDir(),
		Access: httpapi.Access{IsRoot: func(string) bool { return false }, Tokens: tokens},
	})
	require.NoError(t, err)
	running, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	context.AfterFunc(running, func() { stopped <- server.Shutdown(context.WithoutCancel(running)) })
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	log.onStored = func(stored int) {
		if s.stopAfter > 0 && stored >= s.stopAfter {
			stop()
		}
	}
	conn, err := server.DialLocal(t.Context(), "", "")
	require.NoError(t, err)
	return conn, token
}

// modelOf returns a connection that leads to node over a route, for one request.
func modelOf(t *testing.T, via route, node net.Conn) net.Conn {
	t.Helper()
	if via == direct || via == haproxy {
		return node
	}
	near, far := net.Pipe()
	var responded atomic.Bool
	var copying sync.WaitGroup
	t.Cleanup(copying.Wait)
	copying.Go(func() {
		r, err := http.ReadRequest(bufio.NewReader(far))
		if err != nil {
			return
		}
		var body io.Reader = r.Body
		if via == nginx || via == caddy {
			text, _ := io.ReadAll(body) // after an error, events are missing
			body = bytes.NewReader(text)
			if via == nginx {
				r.ContentLength, r.TransferEncoding = int64(len(text)), nil
			}
		}
		if via == caddy || via == plainCaddy {
			r.Header.Set("X-Forwarded-For", "127.0.0.1")
		}
		if via != caddy {
			body = readUntil{body, &responded}
		}
		r.Body = io.NopCloser(body)
		_ = r.Write(unbuffered{node})
	})
	copying.Go(func() {
		response := bufio.NewReader(node)
		_, _ = response.Peek(1)
		responded.Store(true)
		_, _ = response.WriteTo(far)
		_ = far.Close()
	})
	t.Cleanup(func() { _ = node.Close() })
	return near
}

// readUntil fails for all bytes that arrive once stop is set.
type readUntil struct {
	io.Reader
	stop *atomic.Bool
}

func (r readUntil) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 && r.stop.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}
