package simnet

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const serverAddr = "127.0.0.1:1"

// pair has a connection from the host "client" to the host "server".
type pair struct {
	*Network
	client, server *Host
	near, far      net.Conn
}

func withPair(t *testing.T, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		n := New(t, 1)
		p := pair{Network: n, client: n.Host("client"), server: n.Host("server")}
		l, err := p.server.Listen(t.Context(), "tcp", serverAddr)
		require.NoError(t, err)
		p.near, err = p.client.DialContext(t.Context(), "tcp", serverAddr)
		require.NoError(t, err)
		p.far, err = l.Accept()
		require.NoError(t, err)
		test(t, p)
	})
}

func write(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	require.NoError(t, err)
}

// requireRead reads for up to a minute.
func requireRead(t *testing.T, c net.Conn, want string, end error) {
	t.Helper()
	require.NoError(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	got, err := io.ReadAll(c)
	require.ErrorIs(t, err, end)
	require.Equal(t, want, string(got))
}

func TestABlockHoldsBackOneDirection(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Block("client", "server")
		write(t, p.near, "request")
		write(t, p.far, "news")
		requireRead(t, p.near, "news", os.ErrDeadlineExceeded)
		require.NoError(t, p.near.Close())
		requireRead(t, p.far, "", os.ErrDeadlineExceeded)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := p.client.DialContext(ctx, "tcp", serverAddr)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		p.Heal()
		requireRead(t, p.far, "request", nil)
	})
}

func TestAKilledProcessResetsAndRefusesConnections(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		write(t, p.far, "last words")
		p.server.Kill()
		requireRead(t, p.near, "last words", syscall.ECONNRESET)
		_, err := p.near.Write([]byte("anyone?"))
		require.ErrorIs(t, err, syscall.EPIPE)
		_, err = p.client.DialContext(t.Context(), "tcp", serverAddr)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
	})
}

func TestAResetLosesWhatIsOnItsWay(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		write(t, p.near, "lost")
		p.Reset("server", "client")
		requireRead(t, p.far, "", syscall.ECONNRESET)
		requireRead(t, p.near, "", syscall.ECONNRESET)
	})
}

func TestAWriterWaitsForItsReader(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		const pause = time.Hour
		begin := time.Now()
		time.AfterFunc(pause, func() { _, _ = io.Copy(io.Discard, p.far) })
		write(t, p.near, string(make([]byte, windowBytes)))
		require.Zero(t, time.Since(begin))
		write(t, p.near, "more")
		require.Equal(t, pause, time.Since(begin))
	})
}

func TestDelayAndThrottleAddUp(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Delay("client", "server", time.Second)
		p.Throttle("client", "server", 2)
		begin := time.Now()
		write(t, p.near, "ab")
		write(t, p.near, "cd")
		require.NoError(t, p.near.Close())
		requireRead(t, p.far, "abcd", nil)
		require.Equal(t, 3*time.Second, time.Since(begin).Round(time.Millisecond))
	})
}

func TestABlockDropsPackets(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		receiver, err := p.server.ListenPacket(t.Context(), "udp", serverAddr)
		require.NoError(t, err)
		_, err = p.client.ListenPacket(t.Context(), "udp", serverAddr)
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		sender, err := p.client.ListenPacket(t.Context(), "udp", "127.0.0.1:0")
		require.NoError(t, err)

		p.Block("client", "server")
		for _, text := range []string{"lost", "kept"} {
			_, err = sender.WriteTo([]byte(text), receiver.LocalAddr())
			require.NoError(t, err)
			time.Sleep(time.Second)
			p.Heal()
		}
		packet := make([]byte, 4)
		_, from, err := receiver.ReadFrom(packet)
		require.NoError(t, err)
		require.Equal(t, "kept", string(packet))
		require.Equal(t, sender.LocalAddr(), from)
	})
}
