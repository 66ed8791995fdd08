package gossip

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// The node that introduced two others is gone. After the link between these two was interrupted,
// they only find each other again because each of them keeps trying failed members.
func TestPartitionHeals(t *testing.T) {
	t.Parallel()
	introducer := startNode(t, testConfig("i"))
	a, linkA := startBehindLink(t, "a", introducer.Addr())
	b, linkB := startBehindLink(t, "b", introducer.Addr())
	awaitStatuses(t, a, "a=alive b=alive i=alive")
	awaitStatuses(t, b, "a=alive b=alive i=alive")
	m, _ := a.Lookup("b")
	require.Equal(t, linkB.addr, m.GossipAddr)
	require.NoError(t, introducer.Close())

	linkA.cut.Store(true)
	linkB.cut.Store(true)
	awaitStatuses(t, a, "a=alive b=failed i=failed")
	awaitStatuses(t, b, "a=failed b=alive i=failed")
	linkA.cut.Store(false)
	linkB.cut.Store(false)
	awaitStatuses(t, a, "a=alive b=alive i=failed")
	awaitStatuses(t, b, "a=alive b=alive i=failed")
}

// startBehindLink starts a node that the others can reach only through a link.
func startBehindLink(t *testing.T, id string, join ...string) (*Gossip, *link) {
	t.Helper()
	cfg := testConfig(id, join...)
	l := newLink(t)
	cfg.AdvertiseAddr = l.addr
	g := startNode(t, cfg)
	l.start(t, g.Addr())
	return g, l
}

// link forwards TCP and UDP from its own address to a node's, unless it is interrupted.
type link struct {
	addr, target string
	cut          atomic.Bool
	tcp          *net.TCPListener
	udp          *net.UDPConn
	wg           sync.WaitGroup
}

func newLink(t *testing.T) *link {
	t.Helper()
	at, err := net.ResolveTCPAddr("tcp", freeAddr(t))
	require.NoError(t, err)
	tcp, err := net.ListenTCP("tcp", at)
	require.NoError(t, err)
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: at.IP, Port: at.Port})
	require.NoError(t, err)
	return &link{addr: at.String(), tcp: tcp, udp: udp}
}

// start forwards traffic until the test ends.
func (l *link) start(t *testing.T, target string) {
	l.target = target
	l.wg.Go(l.forwardPackets)
	l.wg.Go(l.forwardStreams)
	t.Cleanup(func() {
		require.NoError(t, l.tcp.Close())
		require.NoError(t, l.udp.Close())
		l.wg.Wait()
	})
}

func (l *link) forwardPackets() {
	to, err := net.ResolveUDPAddr("udp", l.target)
	buf := make([]byte, 1<<16)
	for err == nil {
		var n int
		if n, _, err = l.udp.ReadFrom(buf); err == nil && !l.cut.Load() {
			_, _ = l.udp.WriteTo(buf[:n], to)
		}
	}
}

func (l *link) forwardStreams() {
	for {
		conn, err := l.tcp.Accept()
		if err != nil {
			return
		}
		l.wg.Go(func() { l.forwardStream(conn) })
	}
}

// forwardStream forwards one exchange, which ends with the reply.
func (l *link) forwardStream(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	if l.cut.Load() {
		return
	}
	var dialer net.Dialer
	node, err := dialer.Dial("tcp", l.target)
	if err != nil {
		return
	}
	defer func() { _ = node.Close() }()
	l.wg.Go(func() {
		_, _ = io.Copy(node, conn)
		_ = node.Close()
	})
	_, _ = io.Copy(conn, node)
}
