package transport

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/security"
)

// peer is a Raft port with a dialer for connecting to other peers.
type peer struct {
	*Listener
	dialer *Dialer
	log    *testlog.Buffer
}

// listenWith returns a peer that echoes what it receives on its call connections.
func listenWith(t *testing.T, name string, c security.Config) *peer {
	t.Helper()
	p := &peer{log: new(testlog.Buffer)}
	logger := slog.New(slog.NewTextHandler(p.log, nil))
	credentials, err := security.Open(c, logger)
	require.NoError(t, err)
	dir, err := datadir.Open(t.TempDir(), name)
	require.NoError(t, err)
	tcp, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p.Listener = Listen(tcp, tcp.Addr().String(), dir, credentials, logger)
	p.dialer = &Dialer{Dir: dir, Credentials: credentials}
	go func() {
		for {
			conn, err := p.Calls.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(conn, conn)
				_ = conn.Close()
			}()
		}
	}()
	t.Cleanup(func() {
		require.NoError(t, p.Close())
		require.NoError(t, dir.Close())
	})
	return p
}

// call connects to another peer and sends it a message.
func (p *peer) call(ctx context.Context, other *peer) error {
	conn, err := p.dialer.DialAddr(ctx, other.dir.Identity().NodeID, other.listener.Addr().String(), KindCalls)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write([]byte("hello")); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 5))
	return err
}

// awaitLog waits until the peer has logged an error.
func (p *peer) awaitLog(t *testing.T, want error) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(p.log.String(), want.Error()) }, time.Minute, time.Millisecond, want)
}

// A node without the secret can't reach any other node, and both sides report the problem.
func TestNodesNeedTheSecret(t *testing.T) {
	t.Parallel()
	ours := security.Secrets{security.New()}
	a, b := listenWith(t, "n1", security.Config{Secrets: ours}), listenWith(t, "n2", security.Config{Secrets: ours})
	other := listenWith(t, "n3", security.Config{Secrets: security.Secrets{security.New()}})
	none := listenWith(t, "n4", security.Config{})
	mixed := listenWith(t, "n5", security.Config{Secrets: ours, Insecure: true})
	require.NoError(t, a.call(t.Context(), b))
	require.ErrorContains(t, a.call(t.Context(), other), errOtherSecret.Error())
	other.awaitLog(t, errOtherSecret)
	require.ErrorContains(t, a.call(t.Context(), none), errNoSecret.Error())
	none.awaitLog(t, errHasSecret)
	err := none.call(t.Context(), a)
	require.ErrorIs(t, err, ErrRefused)
	require.ErrorContains(t, err, "it takes only nodes that have its cluster's secret")
	a.awaitLog(t, errNoSecret)

	// While a cluster introduces a secret, insecure nodes can communicate with all others.
	for _, p := range []*peer{a, b, none, mixed} {
		require.NoError(t, p.call(t.Context(), mixed))
		require.NoError(t, mixed.call(t.Context(), p))
	}
}

// When a secret is removed, connections that were made with it end, even if they are idle.
func TestConnectionsEndWithTheirSecret(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	a, b := listenWith(t, "n1", security.Config{SecretFile: file}), listenWith(t, "n2", security.Config{SecretFile: file})
	conn, err := b.dialer.DialAddr(t.Context(), a.dir.Identity().NodeID, a.listener.Addr().String(), KindCalls)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	for range 3 {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Millisecond)))
		_, err = conn.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the connection is open")
		_, err := security.Next(file)
		require.NoError(t, err)
		require.True(t, a.credentials.Reread())
	}
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

// With TLS, a node still detects a connection that was meant for another node.
func TestTheTargetIsCheckedInsideTLS(t *testing.T) {
	t.Parallel()
	ours := security.Config{Secrets: security.Secrets{security.New()}}
	a, b := listenWith(t, "n1", ours), listenWith(t, "n2", ours)
	_, err := a.dialer.DialAddr(t.Context(), uuid.New(), b.listener.Addr().String(), KindCalls)
	require.ErrorIs(t, err, ErrRefused)
	require.ErrorContains(t, err, "another node answers at that address")
}

// A connection closes immediately, even if the other node has stopped reading.
func TestAnEncryptedConnectionClosesAtOnce(t *testing.T) {
	t.Parallel()
	ours := security.Config{Secrets: security.Secrets{security.New()}}
	a, b := listenWith(t, "n1", ours), listenWith(t, "n2", ours)
	require.NoError(t, a.dir.Join(uuid.New()))
	// Nobody accepts Raft's streams here, so the buffers fill up.
	conn, err := a.dialer.DialAddr(t.Context(), b.dir.Identity().NodeID, b.listener.Addr().String(), KindRaft)
	require.NoError(t, err)
	socket := conn.(*encryptedConn).NetConn()
	// The kernel adds small writes to the last packet, even if there is no space for another
	// packet.
	for _, size := range []int{64 << 10, 1} {
		require.NoError(t, socket.SetWriteDeadline(time.Now().Add(500*time.Millisecond)))
		for err = nil; err == nil; {
			_, err = socket.Write(make([]byte, size))
		}
	}
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	began := time.Now()
	require.NoError(t, conn.Close())
	require.Less(t, time.Since(began), 4*time.Second, "tls.Conn waits for 5 s")
}
