package faultnet

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/transport"
)

// linkPatience limits each step of a test of links.
const linkPatience = 30 * time.Second

// lane is a proxy in front of a target.
type lane struct {
	*Proxy
	target net.Listener
}

// newLane returns a lane to a target that echoes what it receives.
func newLane(t *testing.T) *lane {
	t.Helper()
	return newLaneTo(t, func(conn net.Conn) { _, _ = io.Copy(conn, conn) })
}

// newLaneTo returns a lane to a target that accepts each handshake and then calls serve.
func newLaneTo(t *testing.T, serve func(net.Conn)) *lane {
	t.Helper()
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", testenv.OwnAddr())
	require.NoError(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { serveAll(l, serve, &serving) })
	p, err := Listen("127.0.0.1:0", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, p.Close())
		_ = l.Close()
		serving.Wait()
	})
	return &lane{p, l}
}

func serveAll(l net.Listener, serve func(net.Conn), serving *sync.WaitGroup) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		serving.Go(func() {
			defer func() { _ = conn.Close() }()
			if _, err := io.CopyN(io.Discard, conn, transport.HandshakeSize); err != nil {
				return
			}
			answer := transport.Accepted.Encode()
			if _, err := conn.Write(answer[:]); err == nil {
				serve(conn)
			}
		})
	}
}

// dial connects as a node and sends the handshake, but doesn't read the response.
func (l *lane) dial(t *testing.T, dialer uuid.UUID, kind transport.Kind) net.Conn {
	t.Helper()
	var d net.Dialer
	conn, err := d.DialContext(t.Context(), "tcp", l.listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(linkPatience)))
	handshake := transport.Handshake{Kind: kind, Dialer: dialer}.Encode()
	_, err = conn.Write(handshake[:])
	require.NoError(t, err)
	return conn
}

// connect is like dial, but also reads the response.
func (l *lane) connect(t *testing.T, dialer uuid.UUID, kind transport.Kind) net.Conn {
	t.Helper()
	conn := l.dial(t, dialer, kind)
	_, err := io.CopyN(io.Discard, conn, transport.AnswerSize)
	require.NoError(t, err)
	return conn
}

// echo sends bytes and reads them back.
func echo(conn net.Conn, data []byte) error {
	if _, err := conn.Write(data); err != nil {
		return err
	}
	back := make([]byte, len(data))
	if _, err := io.ReadFull(conn, back); err != nil {
		return err
	}
	if !bytes.Equal(data, back) {
		return errors.New("other bytes came back")
	}
	return nil
}

func requireReset(t *testing.T, conn net.Conn) {
	t.Helper()
	_, err := conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, syscall.ECONNRESET)
}

func TestLinkCarriesEverything(t *testing.T) {
	t.Parallel()
	l, a := newLane(t), uuid.New()
	conn := l.connect(t, a, transport.KindRaft)
	data := make([]byte, 1<<20)
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	sent := make(chan error, 1)
	go func() {
		_, err := conn.Write(data)
		sent <- errors.Join(err, conn.(*net.TCPConn).CloseWrite())
	}()
	back, err := io.ReadAll(io.LimitReader(conn, int64(len(data))))
	require.NoError(t, err)
	require.NoError(t, <-sent)
	require.True(t, bytes.Equal(data, back))
	traffic := l.Link(a).Traffic()
	require.Equal(t, 1, traffic.Streams)
	require.Equal(t, [2]int64{transport.HandshakeSize + 1<<20, transport.AnswerSize + 1<<20}, traffic.Passed)
}

func TestCutLinkResetsAndRefuses(t *testing.T) {
	t.Parallel()
	l, a, b := newLane(t), uuid.New(), uuid.New()
	cut, other := l.connect(t, a, transport.KindRaft), l.connect(t, b, transport.KindRaft)
	l.Link(a).Cut()
	requireReset(t, cut)
	requireReset(t, l.dial(t, a, transport.KindRaft))
	require.NoError(t, echo(other, []byte("another dialer's link is whole")))
	require.Equal(t, 1, l.Link(a).Traffic().Refused)
	l.Link(a).Heal()
	require.NoError(t, echo(l.connect(t, a, transport.KindRaft), []byte("healed")))
}

func TestSilentLinkLosesOneWay(t *testing.T) {
	t.Parallel()
	for w, name := range map[Direction]string{ToTarget: "there", ToDialer: "back"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, a := newLane(t), uuid.New()
			conn, whole := l.connect(t, a, transport.KindRaft), l.connect(t, uuid.New(), transport.KindRaft)
			link := l.Link(a)
			link.Silence(w)
			_, err := conn.Write([]byte("lost"))
			require.NoError(t, err)
			require.Eventually(t, func() bool { return link.Traffic().Dropped[w] == 4 }, linkPatience, time.Millisecond)
			require.Zero(t, link.Traffic().Dropped[1-w])
			require.NoError(t, echo(whole, []byte("whole")))
			link.Heal()
			requireReset(t, conn)
			require.NoError(t, echo(l.connect(t, a, transport.KindRaft), []byte("healed")))
		})
	}
}

func TestDelayedLinkIsLateAndWhole(t *testing.T) {
	t.Parallel()
	const delay, messages = 50 * time.Millisecond, 20
	l, a := newLane(t), uuid.New()
	conn := l.connect(t, a, transport.KindRaft)
	l.Link(a).Delay(delay)
	start := time.Now()
	for range messages {
		_, err := conn.Write([]byte("x"))
		require.NoError(t, err)
	}
	_, err := io.CopyN(io.Discard, conn, messages)
	require.NoError(t, err)
	require.GreaterOrEqual(t, time.Since(start), 2*delay)
	require.NoError(t, l.Proxy.Close(), "nothing that is delayed holds up the end")
}

func TestThrottledLinkIsSlowAndWhole(t *testing.T) {
	t.Parallel()
	l, a := newLane(t), uuid.New()
	conn := l.connect(t, a, transport.KindRaft)
	l.Link(a).Throttle(100_000)
	start := time.Now()
	require.NoError(t, echo(conn, bytes.Repeat([]byte("x"), 5000)))
	require.GreaterOrEqual(t, time.Since(start), 2*50*time.Millisecond, "both ways take their time")
	l.Link(a).Throttle(1)
	_, err := conn.Write([]byte("more than this test waits for"))
	require.NoError(t, err)
	require.NoError(t, l.Proxy.Close(), "nothing that is slow holds up the end")
}

func TestProxyWithoutItsNode(t *testing.T) {
	t.Parallel()
	l := newLane(t)
	require.NoError(t, l.target.Close())
	requireReset(t, l.dial(t, uuid.New(), transport.KindRaft))
	stranger := l.dial(t, uuid.New(), transport.KindRaft)
	_ = stranger.Close()
	_, err := Listen(l.listener.Addr().String(), "unused")
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}
