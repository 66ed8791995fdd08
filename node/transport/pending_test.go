package transport

import (
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

// More than maxPending connections send an incomplete handshake. A node can still connect.
func TestANodeConnectsDuringAFlood(t *testing.T) {
	t.Parallel()
	l, theirs := listen(t, "n1")
	_, ours := listen(t, "n2")
	addr := l.listener.Addr().String()
	var flood []net.Conn
	for range 2 * maxPending {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = conn.Write(handshakeMagic[:])
		require.NoError(t, err)
		flood = append(flood, conn)
	}
	conn, err := (&Dialer{Dir: ours}).DialAddr(t.Context(), theirs.Identity().NodeID, addr, KindCalls)
	require.NoError(t, err)
	accepted, err := l.Calls.Accept()
	require.NoError(t, err)
	require.NoError(t, accepted.Close())
	_ = conn.Close()
	_, err = flood[0].Read(make([]byte, 1))
	require.Error(t, err, "the oldest is closed, with a reset if what it has sent was not read")
	l.pending.mu.Lock()
	pending := len(l.pending.conns)
	l.pending.mu.Unlock()
	require.LessOrEqual(t, pending, maxPending)
}

// backlog is a listener whose first connections have all arrived before it accepts one.
type backlog struct {
	net.Listener
	arrived chan net.Conn
	// taken is closed when the listener has accepted all of them.
	taken chan struct{}
}

func (b backlog) Accept() (net.Conn, error) {
	select {
	case conn := <-b.arrived:
		return conn, nil
	default:
		close(b.taken)
		return b.Listener.Accept()
	}
}

// On a busy machine, many connections can arrive before the port accepts the first one. A node's
// connection that arrives after a flood must still count as the newest, whichever goroutine runs
// first.
func TestANodeConnectsBehindAFlood(t *testing.T) {
	t.Parallel()
	theirs, err := datadir.Open(t.TempDir(), "n1")
	require.NoError(t, err)
	defer func() { require.NoError(t, theirs.Close()) }()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	waiting := backlog{tcp, make(chan net.Conn, 2*maxPending), make(chan struct{})}
	var node, accepted net.Conn
	for range cap(waiting.arrived) {
		node, accepted = net.Pipe()
		waiting.arrived <- accepted
	}
	l := Listen(waiting, tcp.Addr().String(), theirs, nil, slog.New(slog.DiscardHandler))
	defer func() { require.NoError(t, l.Close()) }()
	<-waiting.taken
	l.pending.mu.Lock()
	pending := slices.Clone(l.pending.conns)
	l.pending.mu.Unlock()
	require.Len(t, pending, maxPending)
	require.Same(t, accepted, pending[maxPending-1].Conn, "the node's connection is the newest")
	handshake := Handshake{Kind: KindCalls, Target: theirs.Identity().NodeID, Dialer: uuid.New()}.Encode()
	_, err = node.Write(handshake[:])
	require.NoError(t, err)
	var answer [AnswerSize]byte
	_, err = io.ReadFull(node, answer[:])
	require.NoError(t, err)
	require.Equal(t, Accepted.Encode(), answer)
}
