package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// simWorld is a cluster on the virtual clock of testing/synctest. Its nodes run Raft, watchLog and
// Recover on real files. Their stores are in memory, and start empty as if they had never been flushed.
// The simulation in package consensus covers faults of the network.
type simWorld struct {
	t       *testing.T
	cluster uuid.UUID
	nodes   []*simNode
	// commits has the entries that the history has committed, in order.
	commits []store.RaftPosition

	// mu guards the fields below while nodes run.
	mu sync.Mutex
	// leaders has the leader of each term, and elected the terms that got one after the history.
	leaders map[uint64]*simNode
	elected []uint64
}

type simNode struct {
	// Cluster is nil while the node's files are closed.
	*Cluster
	simHistory
	t          *testing.T
	world      *simWorld
	id         uuid.UUID
	name, path string
	disk       *simDisk
	// streams is nil unless Raft runs. cancel ends the goroutines in background.
	streams    atomic.Pointer[transport.Streams]
	cancel     context.CancelFunc
	background sync.WaitGroup
}

// newSimWorld returns a new cluster whose files are open, and whose nodes don't run yet.
func newSimWorld(t *testing.T, size int) *simWorld {
	t.Helper()
	w := &simWorld{t: t, cluster: uuid.New(), leaders: make(map[uint64]*simNode)}
	for i := range size {
		n := &simNode{t: t, world: w, name: fmt.Sprint("n", i+1), path: t.TempDir()}
		n.open()
		n.id = n.Group.Self
		require.NoError(t, n.Dir.Join(w.cluster))
		w.nodes = append(w.nodes, n)
	}
	w.found()
	return w
}

func (w *simWorld) quorum() int { return len(w.nodes)/2 + 1 }

func (w *simWorld) start(nodes ...*simNode) {
	for _, n := range nodes {
		n.start()
	}
}

func (w *simWorld) stop() {
	// First end all rounds of status requests, because they read the other nodes' files.
	for _, n := range w.nodes {
		if streams := n.streams.Swap(nil); streams != nil {
			n.cancel()
			require.NoError(w.t, errors.Join(streams.Close(), n.Group.Stop()))
			n.background.Wait()
		}
	}
	for _, n := range w.nodes {
		n.closeFiles()
	}
}

// close stops all nodes, and waits for their last timeouts.
func (w *simWorld) close() {
	w.stop()
	time.Sleep(time.Minute)
}

func (w *simWorld) writePeers(survivors ...*simNode) {
	var peers []map[string]any
	for _, n := range survivors {
		peers = append(peers, map[string]any{"id": n.id, "address": transport.HostPort(n.address())})
	}
	text, err := json.Marshal(peers)
	require.NoError(w.t, err)
	for _, n := range survivors {
		require.NoError(w.t, os.WriteFile(filepath.Join(n.path, recoveryFile), text, 0o600))
	}
}

func (w *simWorld) addLeader(n *simNode, term uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if before := w.leaders[term]; before != nil {
		w.t.Errorf("term %d was won twice: by %s and by %s", term, before.name, n.name)
	}
	w.leaders[term], w.elected = n, append(w.elected, term)
}

func (n *simNode) address() raft.ServerAddress {
	return transport.ServerAddress(n.id.String(), n.name+":7000", n.name)
}

func (n *simNode) fail(err error) { n.t.Errorf("%s stops: %v", n.name, err) }

func (n *simNode) open() {
	dir, err := datadir.Open(n.path, n.name)
	require.NoError(n.t, err)
	g := &consensus.Group{
		Self: dir.Identity().NodeID, Logger: slog.New(slog.DiscardHandler), Fail: n.fail,
		Truncation: raftlog.NewTruncation(1<<30, 1<<30), // so large that no snapshot is taken
	}
	n.Cluster = &Cluster{Dir: dir, Group: g, Logger: g.Logger}
	g.Store, err = store.Open("store", store.Options{
		FS: vfs.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10, OnError: n.fail,
	})
	require.NoError(n.t, err)
	g.FSM, err = raftfsm.New(g.Store, n.fail)
	require.NoError(n.t, err)
	g.Log, err = raftlog.Open(n.path, raftlog.Options{
		Fail: n.fail, Applied: g.Store.Applied,
		Lost: func(committed store.RaftPosition, _ error) error { return NoteLoss(dir, committed) },
		Disk: func(file raftlog.Store) raftlog.Store {
			n.disk = &simDisk{Store: file}
			return n.disk
		},
	})
	require.NoError(n.t, err)
}

func (n *simNode) closeFiles() {
	if n.Cluster != nil {
		require.NoError(n.t, errors.Join(n.Group.CloseStores(), n.Dir.Close()))
		n.Cluster = nil
	}
}

// start takes the same steps as a real node.
func (n *simNode) start() {
	n.open()
	g := n.Group
	require.NoError(n.t, errors.Join(Recover(g, n.path, n.Dir), g.LoadMembers(), CheckOnlyVoter(g)))
	timing, err := consensus.RaftDefault.Timing()
	require.NoError(n.t, err)
	network := simNetwork{transport.NewStreams(string(n.address())), n}
	require.NoError(n.t, g.Start(consensus.Config{
		Cluster: func() uuid.UUID { return n.Dir.Identity().ClusterID },
		Timing:  timing, Regression: n.Dir.Identity().Regression,
		Layer: network, Streams: network.Streams, Client: &rpc.Client{Transport: network},
		Dial:    func(context.Context, uuid.UUID, transport.Kind) (net.Conn, error) { return nil, rpc.ErrNotSent },
		WrapLog: func(l *raftlog.Log) raft.LogStore { return l },
	}))
	g.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Leader {
			n.world.addLeader(n, o.Raft.CurrentTerm())
		}
		return false
	}))
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.streams.Store(network.Streams)
	n.background.Go(func() { g.Run(ctx) })
	n.background.Go(func() { n.askOthers(ctx) })
}

// askOthers stands in for Cluster.Ask, which needs gossip.
func (n *simNode) askOthers(ctx context.Context) {
	for {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
		answers := make(map[uuid.UUID]Status)
		for _, other := range n.world.nodes {
			if other != n && other.streams.Load() != nil {
				answers[other.id] = other.status()
			}
		}
		if err := n.watchLog(answers); err != nil {
			n.fail(err)
		}
	}
}

func (n *simNode) status() Status {
	own := n.Dir.Identity()
	s := Status{Cluster: own.ClusterID, Voting: n.Group.CurrentTerm()}
	s.Last, _ = n.Group.Log.LastEntry() // the log reports its errors to fail
	if own.Regression != nil {
		s.Problem = "it can't vote"
	}
	return s
}

func (n *simNode) has(entry store.RaftPosition) bool {
	found, err := n.Group.Log.Contains(entry.Index, entry.Term)
	require.NoError(n.t, err)
	return found
}

// simNetwork connects a node's Raft to the running nodes.
type simNetwork struct {
	*transport.Streams
	from *simNode
}

// Dial implements raft.StreamLayer.
func (s simNetwork) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	nodes := s.from.world.nodes
	to := nodes[slices.IndexFunc(nodes, func(n *simNode) bool { return n.address() == address })].streams.Load()
	near, far := net.Pipe()
	if to != nil && to.Hand(ctx, far, s.from.id) {
		if tracked, ok := s.Track(near, uuid.Nil); ok {
			return tracked, nil
		}
	}
	return nil, errors.Join(syscall.ECONNREFUSED, near.Close())
}

// Call implements rpc.Transport. Elections must succeed without calls, which only speed them up.
func (simNetwork) Call(context.Context, uuid.UUID, rpc.Method, []byte) (rpc.Reply, error) {
	return rpc.Reply{}, rpc.ErrNotSent
}
