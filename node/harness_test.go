package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/transport"
)

// networks has the *simnet.Network of each test that runs in inBubble.
var networks sync.Map

// inBubble runs a test on virtual time. Its nodes get a network in memory, and the default Raft profile.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	testenv.SkipShort(t)
	testenv.Bubble(t, func(t *testing.T) {
		networks.Store(t, simnet.New(t, 1))
		defer networks.Delete(t)
		test(t)
	})
}

// aloneTiming lets a single node become leader quickly. It has no peers whose responses could be
// late. testNode uses it for nodes with the name alone.
var aloneTiming = Timing{Heartbeat: 250 * time.Millisecond, Election: 375 * time.Millisecond, Lease: 200 * time.Millisecond}

// testNode returns the configuration of a node on free ports. Every test that starts nodes calls it
// first, so it skips these tests under go test -short.
func testNode(t testing.TB, name string, join ...string) Config {
	t.Helper()
	if testing.Short() {
		t.Skip("starts whole nodes, which -short leaves out")
	}
	addr := testenv.OwnAddr()
	c := Config{
		Name: name, DataDir: filepath.Join(t.TempDir(), name),
		HTTPAddr: addr, RaftAddr: addr, GossipAddr: addr, Join: join,
		RaftProfile: RaftSlow, RequestTimeout: time.Minute, // on real time, other programs may hold up a node
		CacheBytes: 1 << 20, FilterBytes: 1 << 20, // many nodes run at the same time
		Logger: testlog.New(t), stableTime: time.Second,
		DisableSlowHandover: true, // most tests hold on to their leader
	}
	if network, isVirtual := networks.Load(t); isVirtual {
		c.Network, c.RaftProfile = network.(*simnet.Network).Host(name), RaftDefault
	} else if name == "alone" {
		c.Timing = aloneTiming
	}
	return c
}

// dialerOf returns a function that connects to a node, in a bubble or outside.
func dialerOf(n *Node) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if n.config.Network == nil {
		return new(net.Dialer).DialContext
	}
	return n.config.Network.DialContext
}

// httpClientOf returns a client that reaches a node, and keeps no connections.
func httpClientOf(n *Node) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dialerOf(n), DisableKeepAlives: true}}
}

// start runs a node until the test ends. The test fails if Run returns an error.
func start(t *testing.T, c Config) *Node {
	t.Helper()
	// No log has a reason to call a lone node with a new directory and a new address.
	_, missing := os.Stat(c.DataDir)
	c.startsEarly = c.Name == "alone" && missing != nil && len(c.Join) == 0 && strings.HasSuffix(c.RaftAddr, ":0")
	n, err := New(c)
	require.NoError(t, err)
	run(t, n)
	return n
}

// run runs a node. See start.
func run(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
	})
}

// restartable is a node that a test can stop and restart at the same addresses.
type restartable struct {
	*Node
	t *testing.T
	c Config
	// faults are the faults of its Raft log. Only startCluster sets this field.
	faults *logFaults
	// failed is true if the node had to stop, so Close returns an error.
	failed bool
}

// startCluster starts three nodes at fixed addresses that form one cluster.
func startCluster(t *testing.T, changes ...func(*Config)) []*restartable {
	t.Helper()
	var nodes []*restartable
	for i := range 3 {
		var join []string
		for _, other := range nodes {
			join = append(join, other.c.GossipAddr)
		}
		c := testNode(t, fmt.Sprintf("n%d", i+1), join...)
		c.BootstrapExpect = 3
		if c.Network == nil && strings.HasPrefix(c.RaftAddr, "127.0.0.1:") { // there is no other loopback address
			c.HTTPAddr, c.RaftAddr, c.GossipAddr = fixedAddr(), fixedAddr(), fixedAddr()
		}
		faults := new(logFaults)
		c.disk = faults.over
		for _, change := range changes {
			change(&c)
		}
		n, err := New(c)
		require.NoError(t, err)
		c.HTTPAddr, c.RaftAddr, c.GossipAddr = n.Addr(), n.raftAddr(), n.GossipAddr()
		nodes = append(nodes, &restartable{Node: n, t: t, c: c, faults: faults})
	}
	for i, r := range nodes {
		for j, other := range nodes {
			if i < j {
				r.c.Join = append(r.c.Join, other.c.GossipAddr)
			}
		}
		t.Cleanup(func() {
			r.faults.open()
			err := r.Close()
			if !r.failed {
				require.NoError(t, err)
				return
			}
			awaitReleased(t, r.c.DataDir)
		})
		awaitReady(t, r.Node)
	}
	for _, r := range nodes { // after this entry, an idle cluster writes none
		require.Eventually(t, func() bool { return len(r.group.FSM.Kinds()) == len(nodes) }, time.Minute, time.Millisecond)
	}
	return nodes
}

var fixedPorts atomic.Int32

// fixedAddr returns a free address whose port the kernel gives to no other socket while its node is down. The
// ports are below the ranges of all other tests.
func fixedAddr() string {
	for {
		addr := fmt.Sprint("127.0.0.1:", 2000+fixedPorts.Add(1)%2000)
		if transport.CheckFree("test", addr, true) == nil {
			return addr
		}
	}
}

func (r *restartable) restart() {
	r.t.Helper()
	n, err := newAgain(r.t, r.c)
	require.NoError(r.t, err)
	r.Node = n
}

// newAgain calls New for a node that was down, until its ports and directory are free. A failed
// node may hold them for longer than Run takes.
func newAgain(t *testing.T, c Config) (n *Node, err error) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		n, err = New(c)
		assert.NotErrorIs(collect, err, syscall.EADDRINUSE)
		assert.NotErrorIs(collect, err, ErrDirectoryInUse)
	}, 2*time.Minute, 100*time.Millisecond, "the ports and the directory of node %s are free", c.Name)
	return n, err
}

// leaderOf waits for a leader, and returns it and the other nodes.
func leaderOf(t *testing.T, nodes []*restartable) (leader *restartable, others []*restartable) {
	t.Helper()
	require.Eventually(t, func() bool {
		id, _, _ := nodes[0].group.Leader()
		leader, others = nil, nil
		for _, n := range nodes {
			if n.ID() == id.String() {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		return leader != nil
	}, time.Minute, 10*time.Millisecond, "there is a leader")
	return leader, others
}

// handOver hands leadership to the node to, or to any other node, and returns the new leader. On
// real time, it retries, because Raft aborts a transfer after one election timeout.
func handOver(t *testing.T, by *Node, to string) (leader string) {
	t.Helper()
	testenv.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var err error
		leader, err = by.service().TransferLeadership(ctx, to)
		if by.config.Network != nil {
			require.NoError(t, err)
		}
		return err == nil
	}, time.Minute, 20*time.Millisecond, "leadership is handed over")
	return leader
}
