package node

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestANodeClosesIdleConnectionsAsConfigured(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	c.IdleTimeout = 10 * time.Millisecond
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", start(t, c).Addr())
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(conn, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
	require.NoError(t, err)
	responses := bufio.NewReader(conn)
	res, err := http.ReadResponse(responses, nil)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.False(t, res.Close)
	_, err = responses.ReadByte()
	require.ErrorIs(t, err, io.EOF)
}

func TestANodeServesDuringItsShutdownDelayUnlessItFails(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	c.ShutdownDelay = time.Hour
	n, err := New(c)
	require.NoError(t, err)
	awaitReady(t, n)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	status := func(method, path, body string) int {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr()+path, strings.NewReader(body))
		require.NoError(t, err)
		res, err := client.Do(r)
		if err != nil {
			return 0
		}
		require.NoError(t, res.Body.Close())
		return res.StatusCode
	}
	closed := make(chan error, 1)
	go func() { closed <- n.Close() }()
	testenv.Eventually(t, func() bool { return status("GET", "/readyz", "") == 503 }, time.Minute, time.Millisecond)
	require.Equal(t, 200, status("POST", "/publish", `{"topic":"t","event_id":"1","timestamp":"2026-01-01","source":"t","payload":{}}`))

	reason := errors.New("the disk is gone")
	n.fail(reason)
	require.ErrorIs(t, <-closed, reason)
	testenv.Eventually(t, func() bool { return status("GET", "/livez", "") == 0 }, time.Minute, time.Millisecond)
}
