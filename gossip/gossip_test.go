package gossip

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(8)
	// memberlist doesn't wait for its periodic tasks when it stops.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"))
}

// quick makes nodes detect failures within a fraction of a second.
func quick(m *memberlist.Config) {
	m.ProbeInterval, m.ProbeTimeout = 50*time.Millisecond, 30*time.Millisecond
	m.GossipInterval = 10 * time.Millisecond
	m.PushPullInterval = 200 * time.Millisecond
	m.TCPTimeout = time.Second
}

// patient makes nodes wait for a silent peer.
func patient(m *memberlist.Config) {
	quick(m)
	m.TCPTimeout = time.Hour
}

// anyPort is the BindAddr for which startNode chooses a port.
const anyPort = "127.0.0.1:0"

func testConfig(id string, join ...string) Config {
	return Config{
		BindAddr:       anyPort,
		Join:           join,
		Logger:         slog.New(slog.DiscardHandler),
		RejoinInterval: 100 * time.Millisecond,
		tune:           quick,
		Meta: Meta{
			ID: id, Name: "name-" + id, HTTPAddr: "127.0.0.1:1", RaftAddr: "127.0.0.1:2", Expect: 3, Version: "test",
		},
	}
}

// networks has the *simnet.Network of each test that runs in inBubble.
var networks sync.Map

// inBubble runs a test on virtual time, where no probe is late by accident. Its nodes get a network in memory.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	testenv.Bubble(t, func(t *testing.T) {
		networks.Store(t, simnet.New(t, 1))
		defer networks.Delete(t)
		test(t)
	})
}

// networkOf returns the network of a test in inBubble, or nil. Each host is named after its node's id.
func networkOf(t *testing.T) *simnet.Network {
	stored, _ := networks.Load(t)
	network, _ := stored.(*simnet.Network)
	return network
}

// startNode starts a node on a port that no other test gets. The kernel could reuse the port of a
// failed node for a node of another test. The other members keep contacting that port, so the two
// clusters would merge.
func startNode(t *testing.T, cfg Config) *Gossip {
	t.Helper()
	if network := networkOf(t); network != nil {
		cfg.Network = network.Host(cfg.Meta.ID)
	} else if cfg.BindAddr == anyPort {
		cfg.BindAddr = freeAddr(t)
	}
	g, err := Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	return g
}

// await waits until a node's members match want. If they never do, the failure shows them.
func await(t *testing.T, g *Gossip, what string, want func([]Member) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !want(g.Members()) {
		select {
		case <-g.Changed():
		case <-ctx.Done():
			require.FailNow(t, "never saw "+what, "members: %+v", g.Members())
		}
	}
}

// statuses returns a condition for await: the members must be exactly those in want, written as
// "id=status id=status".
func statuses(want string) (string, func([]Member) bool) {
	return want, func(members []Member) bool {
		var got []string
		for _, m := range members {
			got = append(got, fmt.Sprintf("%s=%s", m.ID, m.Status))
		}
		return strings.Join(got, " ") == want
	}
}

func awaitStatuses(t *testing.T, g *Gossip, want string) {
	t.Helper()
	what, cond := statuses(want)
	await(t, g, what, cond)
}

func TestThreeNodesFindEachOther(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	b := startNode(t, testConfig("b", a.Addr()))
	c := startNode(t, testConfig("c", a.Addr(), "127.0.0.1:1"))
	for _, g := range []*Gossip{a, b, c} {
		awaitStatuses(t, g, "a=alive b=alive c=alive")
	}
	got, ok := c.Lookup("b")
	require.True(t, ok)
	require.Equal(t, Member{Meta: testConfig("b").Meta, GossipAddr: b.Addr(), Status: oncelog.Alive}, got)
	_, ok = c.Lookup("nobody")
	require.False(t, ok)
}

func TestForget(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startNode(t, testConfig("a"))
		b := startNode(t, testConfig("b", a.Addr()))
		awaitStatuses(t, a, "a=alive b=alive")
		a.Forget("b")
		awaitStatuses(t, a, "a=alive b=alive")
		require.NoError(t, b.Close())
		awaitStatuses(t, a, "a=alive b=failed")
		a.Forget("b")
		awaitStatuses(t, a, "a=alive")
	})
}

func TestFailedNodeReturnsAtAnotherAddress(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startNode(t, testConfig("a"))
		b := startNode(t, testConfig("b", a.Addr()))
		c := startNode(t, testConfig("c", a.Addr()))
		awaitStatuses(t, b, "a=alive b=alive c=alive")
		require.NoError(t, c.Close())
		awaitStatuses(t, a, "a=alive b=alive c=failed")
		awaitStatuses(t, b, "a=alive b=alive c=failed")

		cfg := testConfig("c", a.Addr())
		cfg.Meta.HTTPAddr = "127.0.0.1:99"
		again := startNode(t, cfg)
		for _, g := range []*Gossip{a, b} {
			await(t, g, "c at its new addresses", func([]Member) bool {
				m, _ := g.Lookup("c")
				return m.Status == oncelog.Alive && m.GossipAddr == again.Addr() && m.HTTPAddr == "127.0.0.1:99"
			})
		}
	})
}

// A node that restarts quickly must wait until the others have detected that its old address is
// dead.
func TestQuickRestartAtAnotherAddress(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	b := startNode(t, testConfig("b", a.Addr()))
	awaitStatuses(t, a, "a=alive b=alive")
	require.NoError(t, b.Close())
	again := startNode(t, testConfig("b", a.Addr()))
	await(t, a, "b at its new address", func([]Member) bool {
		m, _ := a.Lookup("b")
		return m.Status == oncelog.Alive && m.GossipAddr == again.Addr()
	})
}

// The others refuse the new address until they have detected that the old one is dead. The node
// must then try again soon, and not only after rejoinInterval.
func TestAMovedNodeRejoinsSoon(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		lazy := func(id string, join ...string) Config {
			cfg := testConfig(id, join...)
			cfg.RejoinInterval, cfg.tune = time.Hour, func(m *memberlist.Config) {
				quick(m)
				m.PushPullInterval = time.Hour
			}
			return cfg
		}
		a := startNode(t, lazy("a"))
		b := startNode(t, lazy("b", a.Addr()))
		awaitStatuses(t, a, "a=alive b=alive")
		require.NoError(t, b.Close())
		moved := startNode(t, lazy("b", a.Addr()))
		await(t, a, "b's new address", func([]Member) bool {
			m, _ := a.Lookup("b")
			return m.Status == oncelog.Alive && m.GossipAddr == moved.Addr()
		})
	})
}

func TestRestartAtTheSameAddressWithOtherMeta(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	cfg := testConfig("b", a.Addr())
	cfg.BindAddr = freeAddr(t)
	b := startNode(t, cfg)
	awaitStatuses(t, a, "a=alive b=alive")
	cfg.Meta.RaftAddr = "127.0.0.1:77"
	var out logBuffer
	cfg.Logger = out.logger()
	require.NoError(t, b.Close())
	startNode(t, cfg)
	await(t, a, "b's new Raft address", func([]Member) bool {
		m, _ := a.Lookup("b")
		return m.Status == oncelog.Alive && m.RaftAddr == "127.0.0.1:77"
	})
	require.NotContains(t, out.String(), "Refuting an alive message", "a restart needs no warning")
}

// The seed has no seeds itself. After its restart, the others find it, since they try failed
// members again.
func TestFailedMembersAreTriedAgain(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		cfg := testConfig("a")
		cfg.BindAddr = freeAddr(t)
		a := startNode(t, cfg)
		b := startNode(t, testConfig("b", a.Addr()))
		c := startNode(t, testConfig("c", b.Addr()))
		awaitStatuses(t, c, "a=alive b=alive c=alive")
		require.NoError(t, a.Close())
		awaitStatuses(t, c, "a=failed b=alive c=alive")
		require.NoError(t, b.Close())
		awaitStatuses(t, c, "a=failed b=failed c=alive")

		again := startNode(t, cfg)
		// Whether the seed also lists b depends on the old messages that c still had to send.
		await(t, again, "a and c as the only live members", func(members []Member) bool {
			alive := ""
			for _, m := range members {
				if m.Status == oncelog.Alive {
					alive += m.ID
				}
			}
			return alive == "ac"
		})
		awaitStatuses(t, c, "a=alive b=failed c=alive")
	})
}

func TestLeaveIsNotAFailure(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startNode(t, testConfig("a"))
		b := startNode(t, testConfig("b", a.Addr()))
		c := startNode(t, testConfig("c", a.Addr()))
		for _, g := range []*Gossip{a, b, c} {
			awaitStatuses(t, g, "a=alive b=alive c=alive")
		}
		require.NoError(t, b.Leave(t.Context()))
		require.ErrorIs(t, b.Leave(t.Context()), ErrClosed)
		require.ErrorIs(t, b.SetCluster("x"), ErrClosed)
		require.NoError(t, b.Close())
		awaitStatuses(t, a, "a=alive b=left c=alive")
		awaitStatuses(t, c, "a=alive b=left c=alive")

		startNode(t, testConfig("b", a.Addr()))
		awaitStatuses(t, c, "a=alive b=alive c=alive")
	})
}

func TestSetClusterSpreads(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	b := startNode(t, testConfig("b", a.Addr()))
	awaitStatuses(t, a, "a=alive b=alive")
	require.NoError(t, b.SetCluster("cluster-1"))
	await(t, a, "b's cluster", func([]Member) bool {
		m, _ := a.Lookup("b")
		return m.ClusterID == "cluster-1"
	})

	require.ErrorIs(t, b.SetCluster(strings.Repeat("x", 600)), ErrMeta)
	m, _ := b.Lookup("b")
	require.Equal(t, "cluster-1", m.ClusterID)
}

// On a busy machine, other nodes often suspect a healthy one. Its refutations race with its updates.
func TestASuspectedNodeLosesNoUpdate(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	peer, err := new(net.Dialer).DialContext(t.Context(), "udp", a.Addr())
	require.NoError(t, err)
	defer func() { require.NoError(t, peer.Close()) }()
	// This is memberlist's message that b suspects a, in MessagePack, up to the value of its incarnation.
	const suspicion = "\x03\x83\xa4Node\xa1a\xa4From\xa1b\xabIncarnation\xce"
	for i := range uint32(10_000) {
		_, err := peer.Write(binary.BigEndian.AppendUint32([]byte(suspicion), i*100_000))
		require.NoError(t, err)
		require.NoError(t, a.SetCluster(fmt.Sprint(i)))
		own, _ := a.Lookup("a")
		require.Equal(t, fmt.Sprint(i), own.ClusterID)
	}
}

func TestNameTaken(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startNode(t, testConfig("a"))
		cfg := testConfig("b", a.Addr())
		cfg.Meta.Name = "name-a"
		b := startNode(t, cfg)
		<-b.Asked()
		m, taken := b.NameTaken("name-a")
		require.True(t, taken)
		require.Equal(t, "a", m.ID)
		_, taken = b.NameTaken("name-b")
		require.False(t, taken)
		awaitStatuses(t, a, "a=alive b=alive")
		_, taken = a.NameTaken("name-a")
		require.True(t, taken)
		require.NoError(t, b.Close())
		awaitStatuses(t, a, "a=alive b=failed")
		_, taken = a.NameTaken("name-a")
		require.False(t, taken, "a failed node holds no name")
	})
}

func TestForeignClusterIsRefusedBothWays(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var logs logBuffer
		ours := testConfig("a")
		ours.Meta.ClusterID, ours.Logger = "ours", logs.logger()
		a := startNode(t, ours)
		theirs := testConfig("b", a.Addr())
		theirs.Meta.ClusterID = "theirs"
		b := startNode(t, theirs)

		// A node of the right cluster must still be able to join after that.
		<-b.Asked()
		friend := testConfig("c", a.Addr(), b.Addr())
		friend.Meta.ClusterID = "ours"
		c := startNode(t, friend)
		<-c.Asked()
		awaitStatuses(t, a, "a=alive c=alive")
		awaitStatuses(t, c, "a=alive c=alive")
		awaitStatuses(t, b, "b=alive")
		rejections := func() int { return strings.Count(logs.String(), "another cluster") }
		require.Eventually(t, func() bool { return rejections() > 0 }, time.Minute, time.Millisecond, "the rejection is logged when a gets to it")
		require.Equal(t, 1, rejections(), logs.String())
	})
}

// Two nodes know each other before they join different clusters.
func TestForeignMembersAreDropped(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startNode(t, testConfig("a"))
		b := startNode(t, testConfig("b", a.Addr()))
		awaitStatuses(t, a, "a=alive b=alive")
		awaitStatuses(t, b, "a=alive b=alive")
		require.NoError(t, a.SetCluster("ours"))
		await(t, b, "a's cluster", func([]Member) bool {
			m, _ := b.Lookup("a")
			return m.ClusterID == "ours"
		})
		require.NoError(t, b.SetCluster("theirs"))
		awaitStatuses(t, b, "b=alive")
		awaitStatuses(t, a, "a=alive")
	})
}

func TestUnreachableSeeds(t *testing.T) {
	t.Parallel()
	var logs logBuffer
	dead := freeAddr(t)
	cfg := testConfig("a", dead)
	cfg.Logger = logs.logger()
	a := startNode(t, cfg)
	<-a.Asked()
	awaitStatuses(t, a, "a=alive")
	require.Contains(t, logs.String(), "does not answer")
	require.Contains(t, logs.String(), dead)

	late := testConfig("b")
	late.BindAddr = dead
	startNode(t, late)
	awaitStatuses(t, a, "a=alive b=alive")
}

// The peer accepts connections but sends nothing.
func TestCloseDoesNotWaitForASilentPeer(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	silent, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, silent.Close()) }()
	cfg := testConfig("a", silent.Addr().String())
	cfg.tune = patient
	a := startNode(t, cfg)
	conn, err := silent.Accept()
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	require.NoError(t, a.Close())
	require.NoError(t, a.Close())
	require.ErrorIs(t, a.Leave(t.Context()), ErrClosed)
}

func TestPortInUse(t *testing.T) {
	t.Parallel()
	a := startNode(t, testConfig("a"))
	cfg := testConfig("b")
	cfg.BindAddr = a.Addr()
	_, err := Start(cfg)
	require.ErrorContains(t, err, a.Addr())
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}

func TestBadConfig(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*Config){
		"no id":              func(c *Config) { c.Meta.ID = "" },
		"bind address":       func(c *Config) { c.BindAddr = "nonsense" },
		"advertised address": func(c *Config) { c.AdvertiseAddr = "127.0.0.1:x" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := testConfig("a")
			spoil(&cfg)
			_, err := Start(cfg)
			require.Error(t, err)
		})
	}
}

func TestAdvertiseAddr(t *testing.T) {
	t.Parallel()
	cfg := testConfig("a")
	cfg.BindAddr, cfg.AdvertiseAddr = "0.0.0.0:0", "127.0.0.1:0"
	a := startNode(t, cfg)
	m, ok := a.Lookup("a")
	require.True(t, ok)
	_, port, err := net.SplitHostPort(a.Addr())
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:"+port, m.GossipAddr)
}

// freeAddr uses lower ports than the kernel and package cluster. The containers of cluster/deploy
// use the same range.
const firstFreePort, freePorts = 10_000, 2000

// triedPorts counts the ports that freeAddr has tried.
var triedPorts atomic.Int64

// freeAddr returns an address where nothing listens. Other tests of this package don't take it
// before the caller starts a node there: each process begins at another port, and each call
// continues after the last one.
func freeAddr(t *testing.T) string {
	t.Helper()
	for range freePorts {
		addr := fmt.Sprintf("127.0.0.1:%d", firstFreePort+(int64(os.Getpid())*10+triedPorts.Add(1))%freePorts)
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
		if err != nil {
			continue
		}
		require.NoError(t, l.Close())
		return addr
	}
	require.FailNow(t, "no port is free")
	return ""
}

// logBuffer collects log output.
type logBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func (b *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }
