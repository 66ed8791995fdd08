package gossip

import (
	"bytes"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// route is how a message reaches a node.
type route string

const (
	asPacket   route = "packet"
	asRequest  route = "request"  // on a stream that the other node has opened
	asResponse route = "response" // on a stream that this node has opened
)

type message struct {
	route route
	data  []byte
}

// tape records what nodes send. While dropsPackets is set, it also loses their packets.
type tape struct {
	dropsPackets atomic.Bool
	// mu guards messages.
	mu       sync.Mutex
	messages []message
}

func (t *tape) add(r route, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.messages = append(t.messages, message{r, bytes.Clone(data)})
}

type tapedTransport struct {
	memberlist.NodeAwareTransport
	tape *tape
}

func (t tapedTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	t.tape.add(asPacket, b)
	if t.tape.dropsPackets.Load() {
		return time.Now(), nil
	}
	return t.NodeAwareTransport.WriteToAddress(b, to)
}

func (t tapedTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := t.NodeAwareTransport.DialAddressTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return &tapedConn{Conn: conn, tape: t.tape}, nil
}

type tapedConn struct {
	net.Conn
	tape     *tape
	response []byte
}

func (c *tapedConn) Write(b []byte) (int, error) {
	c.tape.add(asRequest, b)
	return c.Conn.Write(b)
}

func (c *tapedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.response = append(c.response, b[:n]...)
	return n, err
}

func (c *tapedConn) Close() error {
	if len(c.response) > 0 {
		c.tape.add(asResponse, c.response)
	}
	return c.Conn.Close()
}

// record returns the messages of three nodes that join, probe each other directly, indirectly and by streams, and leave.
func record(t *testing.T, secret string) []message {
	t.Helper()
	var recorded tape
	inBubble(t, func(t *testing.T) {
		// A ping ends with its sender's port. As the length of a padding, the last byte of these ports exceeds the ping.
		addrs := []string{"127.0.0.1:7935", "127.0.0.1:7934", "127.0.0.1:7933"}
		var nodes []*Gossip
		for i, id := range []string{"a", "b", "c"} {
			cfg := testConfig(id, addrs[0])
			cfg.BindAddr = addrs[i]
			cfg.Keys = keys(secret)
			cfg.tune = func(m *memberlist.Config) {
				quick(m)
				m.Transport = tapedTransport{m.Transport.(memberlist.NodeAwareTransport), &recorded}
			}
			nodes = append(nodes, startNode(t, cfg))
		}
		for _, g := range nodes {
			awaitStatuses(t, g, "a=alive b=alive c=alive")
		}
		time.Sleep(time.Second)
		recorded.dropsPackets.Store(true)
		time.Sleep(time.Second)
		recorded.dropsPackets.Store(false)
		require.NoError(t, nodes[2].Leave(t.Context()))
	})
	return recorded.messages
}

// sample returns a random message of each route and size. The size tells the types of encrypted messages apart.
func sample(random testenv.Rand, messages []message) []message {
	type kind struct {
		route route
		size  int
	}
	kinds := make(map[kind]message)
	for _, i := range random.Perm(len(messages)) {
		kinds[kind{messages[i].route, len(messages[i].data)}] = messages[i]
	}
	return slices.SortedFunc(maps.Values(kinds), func(a, b message) int { return bytes.Compare(a.data, b.data) })
}

// link delivers messages to a node in a bubble, where a damaged address can't lead to a real host.
type link struct {
	t    *testing.T
	node *Gossip
	tcp  net.Listener
	udp  net.PacketConn
}

func newLink(t *testing.T, node *Gossip) link {
	t.Helper()
	// The joiner would take a failed member's damaged address for a name, and ask the real DNS.
	node.stop()
	node.joining.Wait()
	host := networkOf(t).Host("link")
	tcp, err := host.Listen(t.Context(), "tcp", "127.0.0.9:9")
	require.NoError(t, err)
	t.Cleanup(func() { _ = tcp.Close() })
	udp, err := host.ListenPacket(t.Context(), "udp", "127.0.0.9:9")
	require.NoError(t, err)
	t.Cleanup(func() { _ = udp.Close() })
	return link{t, node, tcp, udp}
}

// deliver sends a message, and waits until the node has handled it.
func (l link) deliver(m message) {
	switch m.route {
	case asPacket:
		_, err := l.udp.WriteTo(m.data, net.UDPAddrFromAddrPort(l.node.transport.bound.AddrPort()))
		require.NoError(l.t, err)
		time.Sleep(time.Millisecond)
	case asRequest:
		conn, err := networkOf(l.t).Host("link").DialContext(l.t.Context(), "tcp", l.node.Addr())
		require.NoError(l.t, err)
		exchange(conn, m.data)
	case asResponse:
		var joining sync.WaitGroup
		joining.Go(func() { _, _ = l.node.list.Load().Join([]string{l.tcp.Addr().String()}) })
		conn, err := l.tcp.Accept()
		require.NoError(l.t, err)
		exchange(conn, m.data)
		joining.Wait()
	}
	synctest.Wait()
}

// exchange sends data, and reads until the node hangs up. It may hang up at any point.
func exchange(conn net.Conn, data []byte) {
	_, _ = conn.Write(data)
	_, _ = io.Copy(io.Discard, conn)
	_ = conn.Close()
}

// receiver returns the settings of a node that has the id of a recorded one. It has memberlist's slow timers.
func receiver(secret string, isPlain bool) Config {
	cfg := testConfig("a")
	cfg.Keys = keys(secret)
	cfg.Plain = isPlain
	cfg.tune = nil
	return cfg
}

func TestANodeSurvivesEachFlippedBit(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for name, c := range map[string]struct {
		senders, secret string
		isPlain         bool
	}{
		"without a secret":             {"", "", false},
		"with a secret":                {"x", "x", false},
		"insecure, plain messages":     {"", "x", true},
		"insecure, encrypted messages": {"x", "x", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			messages := sample(testenv.NewRand(t), record(t, c.senders))
			inBubble(t, func(t *testing.T) {
				a := startNode(t, receiver(c.secret, c.isPlain))
				link := newLink(t, a)
				flips := make(map[route]int)
				for _, m := range messages {
					for bit := range 8 * len(m.data) {
						damaged := bytes.Clone(m.data)
						damaged[bit/8] ^= 1 << (bit % 8)
						link.deliver(message{m.route, damaged})
						flips[m.route]++
					}
				}
				t.Logf("flipped bits: %v", flips)
				require.Len(t, flips, 3, "a route wasn't recorded")

				cfg := receiver(c.secret, c.isPlain)
				cfg.Meta = testConfig("new").Meta
				cfg.Join = []string{a.Addr()}
				startNode(t, cfg)
				await(t, a, "the new node", func(members []Member) bool {
					return slices.ContainsFunc(members, func(m Member) bool { return m.ID == "new" })
				})
			})
		})
	}
}

// memberlist's own messages must pass, above all a plain ping, which begins like a damaged encrypted packet.
func TestIntactMessagesAreNotDropped(t *testing.T) {
	t.Parallel()
	for _, secret := range []string{"", "x"} {
		messages := record(t, secret)
		for _, isPlain := range []bool{false, true} {
			inBubble(t, func(t *testing.T) {
				var log logBuffer
				cfg := receiver(secret, isPlain)
				if isPlain {
					cfg.Keys = keys("x")
				}
				cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
				a := startNode(t, cfg)
				link := newLink(t, a)
				var pings int
				for _, m := range messages {
					a.limit.endMinute()
					before := a.list.Load().delegate.probed.Load()
					link.deliver(m)
					if a.list.Load().delegate.probed.Load() != before {
						pings++
					}
				}
				require.NotContains(t, log.String(), "damaged")
				require.Positive(t, pings)
			})
		}
	}
}

func TestADamagedMessageIsDropped(t *testing.T) {
	t.Parallel()
	version0 := "\x00" + string(make([]byte, 60))
	for name, c := range map[string]struct {
		secret string
		route  route
		data   string
	}{
		"version 0 in a packet":        {"x", asPacket, version0},
		"version 0 in a stream":        {"x", asRequest, "\x0a\x00\x00\x00\x3d" + version0},
		"a short list of versions":     {"", asRequest, shortVersionsInState},
		"the size of a user message":   {"", asRequest, hugeUserMessage},
		"the size after decompression": {"", asRequest, compressedNothing},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				var log logBuffer
				cfg := receiver(c.secret, false)
				cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
				newLink(t, startNode(t, cfg)).deliver(message{c.route, []byte(c.data)})
				require.Contains(t, log.String(), "dropped a damaged message")
			})
		})
	}
}

// FuzzCheck sends any bytes to an insecure node, which accepts the most. Neither the check nor memberlist may panic.
func FuzzCheck(f *testing.F) {
	for _, seed := range []string{
		shortVersionsInState, shortVersionsInAlive, hugeUserMessage, compressedNothing,
		"\x06\x82\xa4Join\xc3\xa5Nodes\x01" + "\x83\xa4Name\xa1x\xa5State\x00\xa3Vsn\xa6\x01\x05\x02\x00\x00\x00",
		"\x00\x82\xa4Node\xa1a\xa5SeqNo\x01",
		"\x0a\x00\x00\x00\x01\x01",
		"",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		inBubble(t, func(t *testing.T) {
			link := newLink(t, startNode(t, receiver("x", true)))
			for _, r := range []route{asPacket, asRequest, asResponse} {
				link.deliver(message{r, data})
			}
		})
	})
}
