package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// simWorld simulates three nodes in memory, with the virtual clock of testing/synctest. Each node
// runs Raft and this whole package. Only the disks and the network are simulated. Time passes only
// while all goroutines are waiting.
type simWorld struct {
	t       *testing.T
	timing  Timing
	cluster uuid.UUID
	nodes   []*simNode
	// random decides the faults and the delays. Raft draws its own timeouts, and Go schedules the
	// goroutines, so a seed may need several runs to repeat a failure.
	random testenv.Rand
	// latency is the minimum time.Duration that a message takes. The maximum is twice as long.
	latency atomic.Int64

	// mu guards the fields below.
	mu sync.Mutex
	// leaders contains the leader of each term.
	leaders map[uint64]uuid.UUID
	// acked is the highest index of an acknowledged entry. reads is the number of successful reads.
	acked uint64
	reads int
}

// simNode is one node. Its store and log survive a kill.
type simNode struct {
	world *simWorld
	id    uuid.UUID
	store *store.Store
	fsm   *raftfsm.FSM
	log   *raftlog.Log
	disk  *simLog
	// losesEntries drops the requests with entries that the node sends. Its heartbeats still arrive.
	losesEntries atomic.Bool

	// mu guards the fields below.
	mu sync.Mutex
	// simRun is nil while the node isn't running.
	*simRun
	// portClosed means that connections from and to the node are refused, as if its process had
	// ended. Calls still get through.
	portClosed bool
	// streamsCut means that only Raft streams from and to the node are refused.
	streamsCut bool
	// silent is not nil while messages from and to the node are held back. It is closed when they
	// are released.
	silent chan struct{}
}

// simRun contains the state that a node only has while it is running.
type simRun struct {
	group      *Group
	streams    *transport.Streams
	calls      map[rpc.Method]rpc.Handler
	stop       context.CancelFunc
	background sync.WaitGroup
}

// simSync is the minimum time that a write to disk takes. The maximum is twice as long.
const simSync = 2 * time.Millisecond

func newSimWorld(t *testing.T, timing Timing, latency time.Duration) *simWorld {
	t.Helper()
	w := &simWorld{t: t, timing: timing, cluster: uuid.New(), leaders: make(map[uint64]uuid.UUID)}
	w.random = testenv.NewRand(t)
	w.latency.Store(int64(latency))
	var c raft.Configuration
	for range 3 {
		n := w.newNode()
		w.nodes = append(w.nodes, n)
		c.Servers = append(c.Servers, n.server())
	}
	for _, n := range w.nodes {
		n.start()
		require.NoError(t, n.group.BootstrapCluster(c).Error())
	}
	return w
}

func (w *simWorld) newNode() *simNode {
	n := &simNode{world: w, id: uuid.New()}
	fail := func(err error) { w.t.Error(err) }
	var err error
	n.store, err = store.Open("store", store.Options{
		FS: vfs.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10, OnError: fail,
	})
	require.NoError(w.t, err)
	n.fsm, err = raftfsm.New(n.store, fail)
	require.NoError(w.t, err)
	n.disk = &simLog{InmemStore: raft.NewInmemStore(), world: w, fail: fail}
	n.log = raftlog.New(n.disk, "in memory", raftlog.Options{Fail: fail, Applied: n.store.Applied})
	return n
}

// simLog is a log in memory that is as slow as a disk.
type simLog struct {
	*raft.InmemStore
	world *simWorld
	fail  func(error)
	// beforeTerm, if set, is called when a write of Raft's current term begins.
	beforeTerm atomic.Pointer[func()]
	// slowSync is a time.Duration that each sync takes in addition. A term or a vote takes two syncs per key.
	slowSync atomic.Int64
}

func (*simLog) Close() error { return nil }

func (l *simLog) sync(times time.Duration) {
	l.world.sleepAbout(simSync)
	time.Sleep(times * time.Duration(l.slowSync.Load()))
}

func (l *simLog) StoreLogs(logs []*raft.Log) error {
	l.sync(1)
	return l.InmemStore.StoreLogs(logs)
}

func (l *simLog) Set(key, value []byte) error {
	l.sync(2)
	return l.InmemStore.Set(key, value)
}

func (l *simLog) SetUint64(key []byte, value uint64) error {
	if before := l.beforeTerm.Load(); before != nil && bytes.Equal(key, raftlog.TermKey) {
		(*before)()
	}
	l.sync(2)
	if stored, _ := l.GetUint64(key); value < stored {
		l.fail(fmt.Errorf("%s goes back from %d to %d", key, stored, value))
	}
	return l.InmemStore.SetUint64(key, value)
}

func (l *simLog) Get(key []byte) ([]byte, error) {
	value, err := l.InmemStore.Get(key)
	if err != nil {
		err = raftboltdb.ErrKeyNotFound
	}
	return value, err
}

// sleepAbout sleeps for a random time, between the given minimum and twice that.
func (w *simWorld) sleepAbout(least time.Duration) { time.Sleep(least + w.random.Duration(least)) }

func (n *simNode) address() raft.ServerAddress {
	return transport.ServerAddress(n.id.String(), "sim:1", "")
}

// start starts the node.
func (n *simNode) start() {
	r := &simRun{streams: transport.NewStreams(string(n.address()))}
	logger := slog.New(slog.DiscardHandler)
	truncation := raftlog.NewTruncation(1<<30, 1<<30) // so large that no snapshot is taken
	r.group = &Group{Self: n.id, FSM: n.fsm, Store: n.store, Log: n.log, Truncation: truncation, Logger: logger}
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	require.NoError(n.world.t, r.group.Start(Config{
		Cluster: func() uuid.UUID { return n.world.cluster }, Timing: n.world.timing,
		Layer: simStreams{r.streams, n}, Streams: r.streams, Addresses: simAddresses{n.world},
		Client: &rpc.Client{Transport: simCalls{n}}, Dial: n.dial,
		WriteTime: func() time.Duration { return time.Duration(n.disk.slowSync.Load()) },
		WrapLog:   func(l *raftlog.Log) raft.LogStore { return l },
	}))
	r.group.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Leader {
			n.world.addLeader(n.id, o.Raft.CurrentTerm())
		}
		return false
	}))
	r.calls = map[rpc.Method]rpc.Handler{
		rpc.MethodCommit:     rpc.Handle(r.group.ServeCommit),
		rpc.MethodIndex:      rpc.Handle(r.group.ServeIndex),
		rpc.MethodConfirm:    rpc.Handle(r.group.ServeTerm),
		rpc.MethodLostLeader: r.group.ServeLostLeader,
	}
	r.background.Go(func() { r.group.Run(ctx) })
	n.mu.Lock()
	n.simRun = r
	n.mu.Unlock()
}

// current returns the node's current run, or nil if it isn't running.
func (n *simNode) current() *simRun {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.simRun
}

// isAway reports whether the node isn't running or is silent.
func (n *simNode) isAway() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.simRun == nil || n.silent != nil
}

// startElection makes the node a candidate without giving a reason.
func (n *simNode) startElection() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n.current().group.Transport.startElection(ctx, Candidacy{})
}

// handOver transfers leadership to another node, if this node leads.
func (n *simNode) handOver() {
	others := slices.DeleteFunc(slices.Clone(n.world.nodes), func(other *simNode) bool { return other == n })
	_ = n.current().group.HandOver(context.Background(), others[n.world.random.IntN(len(others))].server())
}

func (n *simNode) server() raft.Server {
	return raft.Server{ID: raft.ServerID(n.id.String()), Address: n.address()}
}

// kill stops the node. To the others, it looks as if the process had been killed.
func (n *simNode) kill() {
	n.mu.Lock()
	r := n.simRun
	n.simRun = nil
	n.mu.Unlock()
	if r == nil {
		return
	}
	_ = r.streams.Close()
	r.stop()
	require.NoError(n.world.t, r.group.Stop())
	r.background.Wait()
}

func (w *simWorld) node(id uuid.UUID) *simNode {
	for _, n := range w.nodes {
		if n.id == id {
			return n
		}
	}
	panic("no such node")
}

// addLeader records the leader of a term. Each term must have only one.
func (w *simWorld) addLeader(id uuid.UUID, term uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if before, ok := w.leaders[term]; ok && before != id {
		w.t.Errorf("two leaders of term %d: %s and %s", term, before, id)
	}
	w.leaders[term] = id
}

// awaitLeader waits until a node has opened its term as leader, and returns that node. It ignores
// the node in the argument, which may be nil.
func (w *simWorld) awaitLeader(but *simNode) (leader *simNode) {
	w.await(func() bool {
		for _, n := range w.nodes {
			if r := n.current(); r != nil && n != but {
				if _, err := r.group.Leads(); err == nil {
					leader = n
				}
			}
		}
		return leader != nil
	})
	return leader
}

// settle waits until there is a leader that all nodes follow, are connected to, and have just heard
// from.
func (w *simWorld) settle() (leader *simNode) {
	w.await(func() bool {
		leader = w.awaitLeader(nil)
		term, err := leader.current().group.Leads()
		for _, n := range w.nodes {
			r := n.current()
			id, known, _ := r.group.Leader()
			hears := n == leader || r.streams.Connected(id) && r.group.Silence() < w.timing.Heartbeat/4
			if err != nil || !known || id != leader.id || r.group.CurrentTerm() != term || !hears {
				return false
			}
		}
		return true
	})
	return leader
}

// await waits until condition returns true, for up to an hour of the virtual clock.
func (w *simWorld) await(condition func() bool) {
	for end := time.Now().Add(time.Hour); !condition(); time.Sleep(time.Millisecond) {
		require.True(w.t, time.Now().Before(end), "the condition never became true")
	}
}

// write proposes an entry on a node. It fails unless the node leads.
func (w *simWorld) write(n *simNode) {
	r := n.current()
	if r == nil {
		return
	}
	future := r.group.Apply(raftfsm.EncodeOpen(w.cluster), time.Second)
	if future.Error() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acked = max(w.acked, future.Index())
}

// read performs a linearizable read on a node, and checks that it misses no acknowledged entry.
func (w *simWorld) read(n *simNode) {
	r := n.current()
	if r == nil {
		return
	}
	w.mu.Lock()
	least := w.acked
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := r.group.CatchUp(ctx); err != nil {
		if !errors.Is(err, oncelog.ErrUnavailable) {
			w.t.Error(err)
		}
		return
	}
	w.mu.Lock()
	w.reads++
	w.mu.Unlock()
	if applied := n.store.Applied().Index; applied < least {
		w.t.Errorf("a read of node %s at entry %d misses entry %d, acknowledged before", n.id, applied, least)
	}
}

// readCount returns how many reads have succeeded.
func (w *simWorld) readCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reads
}

// startClients writes and reads through every node, until stop is called.
func (w *simWorld) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var clients sync.WaitGroup
	for _, n := range w.nodes {
		clients.Go(func() { w.repeat(ctx, func() { w.write(n) }) })
		clients.Go(func() { w.repeat(ctx, func() { w.read(n) }) })
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// repeat calls do until ctx ends.
func (w *simWorld) repeat(ctx context.Context, do func()) {
	for ctx.Err() == nil {
		do()
		w.sleepAbout(time.Millisecond)
	}
}

// beginFault starts a random fault on a random node, unless that node is already away. The returned
// function ends the fault.
func (w *simWorld) beginFault(faults []simFault) (end func()) {
	n, fault := w.nodes[w.random.IntN(len(w.nodes))], faults[w.random.IntN(len(faults))]
	if n.isAway() {
		return func() {}
	}
	fault.begin(n)
	return func() { fault.end(n) }
}

// close stops all nodes, and waits long enough for all messages to arrive or fail.
func (w *simWorld) close() {
	defer time.Sleep(time.Minute)
	for _, n := range w.nodes {
		n.kill()
		require.NoError(w.t, n.store.Close())
	}
}
