package transport

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/datadir"
)

// listen returns a listener with its own data directory.
func listen(t *testing.T, name string) (*Listener, *datadir.Dir) {
	t.Helper()
	id, err := datadir.Open(t.TempDir(), name)
	require.NoError(t, err)
	tcp, err := net.Listen("tcp", testenv.OwnAddr())
	require.NoError(t, err)
	l := Listen(tcp, tcp.Addr().String(), id, nil, slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		require.NoError(t, l.Close())
		require.NoError(t, id.Close())
	})
	return l, id
}

func TestConnectionsForOthersAreRefused(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	l, theirs := listen(t, "n1")
	_, ours := listen(t, "n2")
	addr, target := l.listener.Addr().String(), theirs.Identity().NodeID
	home := uuid.New()

	_, err := (&Dialer{Dir: ours}).DialAddr(ctx, uuid.New(), addr, KindCalls)
	require.ErrorIs(t, err, ErrRefused, "a node that is not the target")
	_, err = (&Dialer{Dir: ours}).DialAddr(ctx, target, addr, KindRaft)
	require.ErrorIs(t, err, ErrRefused, "Raft from a node of no cluster")
	_, err = (&Dialer{Dir: ours}).DialAddr(ctx, target, addr, Kind(9))
	require.ErrorIs(t, err, ErrRefused, "an unknown kind")

	require.NoError(t, ours.Join(home))
	go func() {
		conn, err := l.Raft.Accept()
		if err == nil {
			_, _ = io.Copy(conn, conn)
		}
	}()
	conn, err := (&Dialer{Dir: ours}).DialAddr(ctx, target, addr, KindRaft)
	require.NoError(t, err)
	_, err = conn.Write([]byte("hello"))
	require.NoError(t, err)
	var echo [5]byte
	_, err = io.ReadFull(conn, echo[:])
	require.NoError(t, err)
	require.Equal(t, "hello", string(echo[:]))
	require.NoError(t, conn.Close())
	require.Equal(t, home, theirs.Identity().ClusterID, "the first Raft connection binds a new node")

	_, stranger := listen(t, "n3")
	require.NoError(t, stranger.Join(uuid.New()))
	_, err = (&Dialer{Dir: stranger}).DialAddr(ctx, target, addr, KindRaft)
	require.ErrorIs(t, err, ErrRefused, "Raft of another cluster")
	_, err = (&Dialer{Dir: stranger}).DialAddr(ctx, target, addr, KindCalls)
	require.ErrorIs(t, err, ErrRefused, "calls of another cluster")
	require.Equal(t, home, theirs.Identity().ClusterID)
}

func TestConnectionWithoutHandshakeIsRefused(t *testing.T) {
	t.Parallel()
	l, _ := listen(t, "n1")
	conn, err := net.Dial("tcp", l.listener.Addr().String())
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	_, err = conn.Write(append([]byte("GET / HTTP/1.1\r\n\r\n"), make([]byte, HandshakeSize)...))
	require.NoError(t, err)
	reply, err := io.ReadAll(conn)
	if err == nil && len(reply) > 0 {
		require.Equal(t, byte(badHandshake), reply[5])
	}
}

// A node with a later version of the handshake is rejected, and both sides report the reason.
func TestANodePortOfALaterVersionIsRefused(t *testing.T) {
	t.Parallel()
	theirs, err := datadir.Open(t.TempDir(), "n1")
	require.NoError(t, err)
	defer func() { require.NoError(t, theirs.Close()) }()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	log := new(testlog.Buffer)
	l := Listen(tcp, tcp.Addr().String(), theirs, nil, slog.New(slog.NewTextHandler(log, nil)))
	defer func() { require.NoError(t, l.Close()) }()
	conn, err := net.Dial("tcp", tcp.Addr().String())
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	later := Handshake{Kind: KindCalls, Target: theirs.Identity().NodeID}.Encode()
	later[4]++
	binary.BigEndian.PutUint32(later[56:], crc32.Checksum(later[:56], castagnoli))
	_, err = conn.Write(later[:])
	require.NoError(t, err)
	var reply [AnswerSize]byte
	_, err = io.ReadFull(conn, reply[:])
	require.NoError(t, err)
	answer, err := decodeAnswer(reply)
	require.NoError(t, err)
	require.ErrorIs(t, answer.err(), ErrRefused)
	require.ErrorContains(t, answer.err(), "doesn't know version 1 of the Raft port's protocol")
	_, err = conn.Read(reply[:])
	require.ErrorIs(t, err, io.EOF, "the port has hung up, and logged it before")
	require.Contains(t, log.String(), "version 2; this program knows version 1")
}

func TestAFloodOfRejectionsIsLoggedOnce(t *testing.T) {
	t.Parallel()
	dir, err := datadir.Open(t.TempDir(), "n1")
	require.NoError(t, err)
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	log := new(testlog.Buffer)
	l := Listen(tcp, tcp.Addr().String(), dir, nil, slog.New(slog.NewTextHandler(log, nil)))
	begin := time.Now()
	for range 100 {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", tcp.Addr().String())
		require.NoError(t, err)
		_, err = conn.Write([]byte(strings.Repeat("x", HandshakeSize)))
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, conn)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}
	require.NoError(t, l.Close())
	require.NoError(t, dir.Close())
	lines := strings.Count(log.String(), "connection rejected")
	require.Positive(t, lines)
	require.LessOrEqual(t, lines, 1+int(time.Since(begin)/logInterval), log)
}
