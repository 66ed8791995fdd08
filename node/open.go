package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/node/aggregate"
	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/consume"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/follow"
	"github.com/oncelog/oncelog/node/ingest"
	"github.com/oncelog/oncelog/node/internal/gate"
	"github.com/oncelog/oncelog/node/membership"
	"github.com/oncelog/oncelog/node/metrics"
	"github.com/oncelog/oncelog/node/monitor"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/retention"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/node/tokens"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// open starts the parts in dependency order. Every startup step that can fail happens here.
func (n *Node) open() (err error) {
	if n.credentials, err = security.Open(n.config.Security, n.config.Logger); err != nil {
		return err
	}
	if n.dir, err = datadir.Open(n.config.DataDir, n.config.Name); err != nil {
		return err
	}
	n.undo = append(n.undo, n.dir.Close)
	if err := n.dir.NameCluster(n.config.ClusterName); err != nil {
		return err
	}
	if n.httpListener, err = n.bind("HTTP", n.config.HTTPAddr); err != nil {
		return err
	}
	if n.raftListener, err = n.bind("Raft", n.config.RaftAddr); err != nil {
		return err
	}
	if err := n.openStores(); err != nil {
		return err
	}
	if err := n.startGossip(); err != nil {
		return err
	}
	n.dir.Announce(n.httpListener.Addr().String(), n.raftListener.Addr().String(), n.gossip.Addr())
	n.connectPeers()
	n.eraser = n.newEraser()
	if err := n.checkIdentity(); err != nil {
		return err
	}
	if err := n.startRaft(); err != nil {
		return err
	}
	if n.api, err = n.newAPI(); err != nil {
		return err
	}
	n.metrics.OnScrape(n.scrapeNode)
	n.metrics.OnScrape(n.scrapeCluster)
	n.metrics.MustRegister(n.api.Collectors()...)
	return nil
}

func (n *Node) bind(what, addr string) (net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(context.Background(), "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s address %s: %w", what, addr, err)
	}
	n.undo = append(n.undo, func() error {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	})
	return l, nil
}

// openStores opens the store and the Raft log, and checks that they belong to this node.
func (n *Node) openStores() (err error) {
	if n.config.DiskReserve == 0 {
		_, reserve, err := DiskRoom(n.config.DataDir)
		if err != nil {
			return err
		}
		n.config.DiskReserve = int64(reserve)
	}
	own := n.dir.Identity()
	if err := checkParts(n.config.DataDir, own.ClusterID); err != nil {
		return err
	}
	if n.group, err = openStores(n.config, own, n.metrics, n.fail); err != nil {
		return err
	}
	n.undo = append(n.undo, n.group.CloseStores)
	if c := n.group.FSM.Cluster(); !own.Owns(c, n.group.Store.Applied().Index) {
		return fmt.Errorf("%w: its store belongs to cluster %s and its %s says %s", ErrForeignDirectory, c, datadir.IdentityFile, own.ClusterID)
	}
	if err := membership.Recover(n.group, n.config.DataDir, n.dir); err != nil {
		return err
	}
	return n.group.LoadMembers()
}

// checkParts returns an error if part of a node's data is missing. A node without a cluster may not
// have any data yet.
func checkParts(dir string, cluster uuid.UUID) error {
	for _, part := range []string{"store", raftlog.File} {
		if _, err := os.Stat(filepath.Join(dir, part)); err != nil && cluster != uuid.Nil {
			return fmt.Errorf("%w: the node belongs to cluster %s and has lost part of its data; start it again with an empty directory, and keep this one until the others have all events: %w",
				oncelog.ErrCorrupt, cluster, err)
		}
	}
	return nil
}

// openStores opens the store with its state machine, and the Raft log. If one of them fails later,
// it calls fail.
func openStores(c Config, own datadir.Identity, m *metrics.Metrics, fail func(error)) (g *consensus.Group, err error) {
	g = &consensus.Group{Self: own.NodeID, Logger: c.Logger, StorePath: filepath.Join(c.DataDir, "store"), Fail: fail}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.CloseStores())
		}
	}()
	_, tables := shareOfFiles(openFiles())
	options := store.Options{
		OpenTables:    tables,
		CacheBytes:    c.CacheBytes,
		FilterBytes:   c.FilterBytes,
		MemTableBytes: c.MemTableBytes,
		DiskReserve:   uint64(c.DiskReserve),
		Logger:        c.Logger.With("component", "store"),
		OnError:       fail,
		OnStall:       m.Stalls.Record,
	}
	c.store(&options)
	if g.Store, err = store.Open(g.StorePath, options); err != nil {
		return g, withAdvice(err)
	}
	if g.FSM, err = raftfsm.New(g.Store, func(err error) { fail(withAdvice(err)) }); err != nil {
		return g, withAdvice(err)
	}
	g.Truncation = raftlog.NewTruncation(c.SnapshotBytes, c.TrailingBytes)
	g.Log, err = raftlog.Open(c.DataDir, raftlog.Options{
		Fail: fail, Written: g.Truncation.Append, Took: m.LogWritten, Applied: g.Store.Applied, Disk: c.disk,
	})
	if err != nil {
		return g, withAdvice(err)
	}
	if err := g.Log.Claim(own.NodeID, own.ClusterID); err != nil {
		return g, err
	}
	if err := g.Log.Reconcile(); err != nil {
		return g, err
	}
	return g, g.Truncation.Seed(g.Log, g.Store.Applied().Index)
}

// withAdvice adds instructions to an error about data whose format this program doesn't know.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, raftfsm.ErrBadCommand):
		return fmt.Errorf("%w (if other nodes run a later program, start this one with it too)", err)
	case errors.Is(err, store.ErrFormat):
		return fmt.Errorf("%w (start the program that wrote it)", err)
	}
	return err
}

func (n *Node) startGossip() (err error) {
	own := n.dir.Identity()
	advertise := ""
	if n.config.AdvertiseHost != "" {
		advertise = net.JoinHostPort(n.config.AdvertiseHost, "0")
	}
	n.gossip, err = gossip.Start(gossip.Config{
		BindAddr:      n.config.GossipAddr,
		AdvertiseAddr: advertise,
		Join:          n.config.Join,
		Meta: gossip.Meta{
			ID: own.NodeID.String(), Name: own.Name, ClusterID: own.Cluster(), ClusterName: own.ClusterName,
			HTTPAddr: n.Addr(), RaftAddr: n.raftAddr(),
			Expect: n.config.BootstrapExpect, Version: n.config.Version,
		},
		Keys: n.credentials.GossipKeys(), Plain: n.credentials.Insecure(),
		Logger: n.config.Logger.With("component", "gossip"),
	})
	if err != nil {
		return err
	}
	n.undo = append(n.undo, n.gossip.Close)
	return nil
}

// connectPeers opens the Raft port and creates the clients that call other nodes.
func (n *Node) connectPeers() {
	n.peerListener = transport.Listen(n.raftListener, n.raftAddr(), n.dir, n.credentials, n.config.Logger.With("component", "port"))
	n.undo = append(n.undo, n.peerListener.Close)
	n.dialer = &transport.Dialer{Dir: n.dir, Credentials: n.credentials, Gossip: n.gossip, Configuration: n.group.Members}
	n.client = rpc.NewClient(n.dialer.DialCalls)
	n.undo = append(n.undo, n.client.Close)
	stranger := *n.dialer
	stranger.AsStranger = true
	n.guard = &membership.Guard{
		Dir: n.dir, Group: n.group, Gossip: n.gossip, Dialer: &stranger, Addr: n.raftAddr(), URL: n.url(), Join: n.config.Join,
		Client: n.client, Calls: n.peerListener, Started: time.Now(), Fail: n.fail, Logger: n.config.Logger,
	}
	n.cluster = &membership.Cluster{
		Dir: n.dir, Group: n.group, Gossip: n.gossip, Client: n.client, Logger: n.config.Logger,
		Expect: n.config.BootstrapExpect, Mistaken: n.peerListener.Mistaken, Guard: n.guard,
		Status: n.status, OnRemoved: n.stopRemoved, Fail: n.fail,
		Rounds: make(chan map[uuid.UUID]membership.Status),
		Twin: &membership.Twin{
			Group: n.group, Gossip: n.gossip, Dialer: n.dialer, Addr: n.raftAddr(), Process: uuid.New(), Fail: n.fail,
		},
	}
}

// startRaft joins the Raft group and creates the parts that depend on it.
func (n *Node) startRaft() error {
	own, logger := n.dir.Identity(), n.config.Logger
	err := n.group.Start(consensus.Config{
		Cluster: func() uuid.UUID { return n.dir.Identity().ClusterID }, Timing: n.config.Timing, Regression: own.Regression,
		Layer: transport.RaftLayer{Streams: n.peerListener.Raft, Dialer: n.dialer}, Streams: n.peerListener.Raft,
		Addresses: n.dialer, Client: n.client, Dial: n.dialer.Dial, WrapLog: n.config.appends,
	})
	if err != nil {
		return err
	}
	n.undo = append(n.undo, n.group.Stop)
	n.clock.Own = n.config.Clock
	n.sequencer = ingest.NewSequencer(n.commit)
	n.sequencer.Far = n.group.FollowersFar
	n.disk = &membership.DiskGuard{Reserve: uint64(n.config.DiskReserve), Free: n.group.Store.Free, Cluster: n.cluster, Logger: logger}
	if n.config.free != nil {
		n.disk.Free = n.config.free
	}
	n.topics = &ingest.TopicLimit{Max: n.config.MaxTopics, Store: n.group.Store, Logger: logger}
	n.proposer = ingest.NewProposer(raftfsm.SessionID{Node: own.NodeID, Run: own.Session()}, n.submit, n.leaderMoved, n.config.QueueBytes)
	n.proposer.OnAnswer, n.proposer.Renew = n.countAnswer, n.renewSession
	n.tokens = tokens.NewRegistry(n.group, n.asCluster(), n.Cluster)
	n.watchSchemas()
	n.retention = retention.NewTrimmer(n.group, n.asCluster(), &n.clock, logger.With("component", "retention"))
	n.publications.Term = n.leaderTerm
	n.aggregations = aggregate.NewRunner(n.group.Store)
	n.gate = &gate.Gate{
		FSM: n.group.FSM, Roster: n.cluster, Group: n.group,
		Rounds: make(chan map[uuid.UUID]membership.Status, 1), Logger: logger,
	}
	n.consumers = &consume.Keeper{
		Cluster: n.asCluster(), FSM: n.group.FSM, Store: n.group.Store, Self: own.NodeID,
		Await: (&follow.Waiter{Store: n.group.Store, Raft: n.group.Raft}).Await,
	}
	n.consumers.Start()
	n.monitor = monitor.New(monitor.Config{
		Self: own.NodeID, Name: own.Name, Ask: n.askNodes, Cluster: n.clusterNow, Stats: n.briefStats, Stuck: n.consumers.Stuck,
		LeaderChanged: n.leaderMoved, MembersChanged: n.gossip.Changed(), Outvoted: n.failOutvoted, OnNewLeader: n.metrics.LeaderChanged, Logger: logger,
	})
	return nil
}

// failOutvoted ends the node because its copy differs from the majority's at a log entry. It also
// marks the data directory, so that a supervisor can't restart the node with the same copy. It
// calls fail first because the disk may hang, and the node's shutdown waits for the monitor, which
// calls failOutvoted.
func (n *Node) failOutvoted(entry uint64) {
	n.fail(datadir.Outvoted(entry))
	if err := n.dir.Update(func(s *datadir.Identity) { s.DiffersAt = entry }); err != nil {
		n.config.Logger.Error("this node must not start with its data directory again, and could not write that down", "error", err)
	}
}

// renewSession returns a session later than the last one that the state machine has recorded for
// this node.
func (n *Node) renewSession() raftfsm.SessionID {
	own := n.dir.Identity().NodeID
	if err := n.dir.Update(func(s *datadir.Identity) { s.Outrun(n.group.FSM.Session(own)) }); err != nil {
		n.fail(err)
	}
	return raftfsm.SessionID{Node: own, Run: n.dir.Identity().Session()}
}

// commit stamps a command with the time and appends it to the Raft log. Only a leader can do this.
func (n *Node) commit(command []byte) (any, error) {
	if err := n.guard.BeginWrite(); err != nil {
		return nil, err
	}
	defer n.guard.EndWrite()
	if raftfsm.HasTick(command) {
		raftfsm.StampTick(command, n.group.Tick())
	}
	raftfsm.Stamp(command, n.clock.Now().UnixNano())
	return n.group.Propose(command)
}

// askNodes returns the status of all nodes that reply. Their clocks show whether this node's clock
// is behind, and the gate records which commands they know.
func (n *Node) askNodes(ctx context.Context) map[uuid.UUID]membership.Status {
	answers := n.cluster.Ask(ctx)
	n.clock.Learn(n.group.Voters(), answers)
	n.gate.Hear(answers)
	return answers
}

// leaderMoved returns a channel that is closed when the leader changes.
func (n *Node) leaderMoved() <-chan struct{} {
	_, _, moved := n.group.Leader()
	return moved
}

// leaderTerm returns the current leader's term, or 0 if no leader is known.
func (n *Node) leaderTerm() uint64 {
	leader, term := n.group.Term()
	if leader == uuid.Nil {
		return 0
	}
	return term
}

// These errors of [New] and [Verify] mean that a node can't use its data directory.
var (
	// ErrDirectoryInUse means that another process has the directory open.
	ErrDirectoryInUse = datadir.ErrInUse
	// ErrForeignDirectory means that the directory belongs to another node, another cluster or
	// something else.
	ErrForeignDirectory = datadir.ErrForeign
	// ErrLeft means that the directory's node has left its cluster.
	ErrLeft = datadir.ErrLeft
	// ErrRecovery means that the node can't apply the peers.json file in the directory.
	ErrRecovery = membership.ErrRecovery
)

// These errors of [New] mean that another running node has this node's id or name.
var (
	// ErrNameTaken means that another node of the cluster already uses the name.
	ErrNameTaken = errors.New("the name is taken")
	// ErrCloned means that another node has this node's id, because one data directory is a copy of
	// the other. Both nodes would vote, and Raft would count two votes.
	ErrCloned = membership.ErrCloned
)

// joinTimeout bounds a new node's wait for gossip to join.
const joinTimeout = 5 * time.Second

// checkIdentity returns an error if another node has this node's id or name, or if this node was
// removed from its cluster. It runs before Raft starts, because such a node must not vote. Gossip
// may be out of date, so checkIdentity also contacts the other node.
func (n *Node) checkIdentity() error {
	// A member knows the others' addresses without gossip, and its cluster may be waiting for its
	// vote. So if another node hangs, a member hardly waits for gossip. The replies still get their
	// whole timeout: a slow one may be all that keeps this node from voting with a reset disk.
	gossipWait := joinTimeout
	if n.dir.Identity().ClusterID != uuid.Nil {
		gossipWait = consensus.RoundTimeout / 2
	}
	select {
	case <-n.gossip.Asked():
	case <-time.After(gossipWait):
	}
	if err := n.cluster.Twin.Check(context.Background()); err != nil {
		return err
	}
	if err := n.cluster.CheckMember(context.Background(), n.config.DataDir); err != nil {
		return err
	}
	holder, taken := n.gossip.NameTaken(n.config.Name)
	if id, err := uuid.Parse(holder.ID); taken && err == nil && n.dialer.Answers(id, holder.RaftAddr) {
		return fmt.Errorf("%w: %q is node %s at %s; choose another", ErrNameTaken, holder.Name, holder.ID, holder.RaftAddr)
	}
	return nil
}

// Verified describes a data directory in which [Verify] found no damage.
type Verified struct {
	NodeID  uuid.UUID
	Name    string
	Cluster uuid.UUID
	// Store is the state on disk. The end of the Raft log may contain more events.
	Store raftfsm.Verified
	// FirstIndex and LastIndex are the first and last index of the Raft log, or 0 if it is empty.
	FirstIndex, LastIndex uint64
}

// Verify checks the data directory of a stopped node and changes nothing. It reads every event and
// every entry of the Raft log, and compares them with the indexes, the counters and the digest. The
// error names the corrupted part. It is an [ErrDirectoryInUse] if the node is running.
func Verify(dir string) (v Verified, err error) {
	own, lock, err := datadir.OpenStopped(dir)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	v.NodeID, v.Name, v.Cluster = own.NodeID, own.Name, own.ClusterID
	if v.Store, err = raftfsm.Verify(filepath.Join(dir, "store"), store.Options{}); err != nil {
		return v, err
	}
	if c := v.Store.Cluster; !own.Owns(c, v.Store.Applied.Index) {
		return v, fmt.Errorf("%w: the store is of cluster %s, and %s says %s", oncelog.ErrCorrupt, c, filepath.Join(dir, datadir.IdentityFile), own.ClusterID)
	}
	v.FirstIndex, v.LastIndex, err = raftlog.Verify(dir, own.NodeID, own.ClusterID, v.Store.Applied)
	return v, err
}
