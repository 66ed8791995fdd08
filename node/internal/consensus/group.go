package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/transfer"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Settings of Raft.
const (
	// maxAppendEntries limits the entries that Raft puts into one request to a follower, and into one
	// transaction of the state machine. Most entries have up to 512 KiB, but entries of large requests have up to
	// 2 MiB. With a higher limit, a follower that is behind would need more memory, because it
	// keeps several requests, and a transaction could need a separate memtable.
	maxAppendEntries = 8
	// logCacheEntries is how many entries stay in memory for followers. It is enough for two
	// such requests.
	logCacheEntries = 2 * maxAppendEntries
	// maxPool is how many idle connections Raft keeps to each node.
	maxPool = 3
	// commitTimeout is how long Raft on an idle leader waits before it sends its commit index to
	// the followers. They usually have it by then, thanks to announceCommits.
	commitTimeout = time.Second
	// transportTimeout limits each request of Raft's transport. On slow links, slowLinkLayer gives
	// large requests more time.
	transportTimeout = 10 * time.Second
	// The log keeps entries for a follower that is receiving a copy of the store, in up to
	// 1/heldShare of the free disk space.
	heldShare = 4
	// enqueueTimeout limits how long a command waits for the main loop of a busy leader.
	enqueueTimeout = 5 * time.Second
	// TrailingEntries limits how many entries remain in the log after a snapshot, for slow
	// followers.
	TrailingEntries = 1 << 16
)

// Group is this node's part of a Raft group. Before Start, it consists only of the log and the
// store, so a node can check or recover them without running Raft.
type Group struct {
	// The caller sets the fields from Self to Fail before it calls Start. Self is this node's id.
	Self       uuid.UUID
	FSM        *raftfsm.FSM
	Store      *store.Store
	Log        *raftlog.Log
	Truncation *raftlog.Truncation
	Logger     *slog.Logger
	// StorePath is the store's directory, for error messages.
	StorePath string
	// Fail stops the node with an error.
	Fail func(error)

	// MatchIndexes remembers the positions that the other nodes' logs had reached.
	MatchIndexes MatchIndexes

	// logged is the last configuration that the log contained at the start, and loggedAt is its
	// index.
	logged   raft.Configuration
	loggedAt uint64

	// Raft, Transport and Writes are nil until Start.
	*raft.Raft
	Transport *raftTransport
	Writes    *raftlog.Async
	// recent is the log that Raft uses, with the last entries in memory.
	recent *raft.LogCache
	config Config
	clock  logClock
	// heardTick is a lower bound for the log's own time, in milliseconds. HearTick sets it.
	heardTick  atomic.Uint64
	leadership leadership
	proposals  proposals
	// lastLeader is the last leader that this node has known, or nil.
	lastLeader atomic.Pointer[uuid.UUID]
	// lastComeback is nil until such a leader stands for election again.
	lastComeback atomic.Pointer[comeback]
	// busy is what Busy returns, in nanoseconds.
	busy atomic.Int64
	// votes passes the durations of votes to followLeader.
	votes chan time.Duration

	receiver transfer.Receiver
	// copied maps the id of a follower to what CopiedTo returns.
	copied sync.Map
	// lastCopy is what LastCopy returns, or nil.
	lastCopy atomic.Pointer[time.Time]
	// installed is when this node last installed a copy of the store, or nil.
	installed atomic.Pointer[time.Time]
	// stopCopies cancels the verifications that Raft waits for.
	stopCopies context.CancelFunc

	// leaderIndex gets the read index for this node's reads from the leader. While this node is the
	// leader, ownIndex determines the read index, for its own reads and for those of other nodes.
	leaderIndex, ownIndex batcher
	// background tracks the goroutines of reads and of resend, so that Run can wait for them.
	background tasks
}

// CloseStores closes the log and the store.
func (g *Group) CloseStores() (err error) {
	if g.Log != nil {
		err = g.Log.Close()
	}
	if g.Store != nil {
		err = errors.Join(err, g.Store.Close())
	}
	return err
}

// Config contains everything that Start needs in addition to the fields of Group.
type Config struct {
	// Cluster returns the id of this node's cluster.
	Cluster func() uuid.UUID
	Timing  Timing
	// Layer connects Raft to the other nodes, Addresses provides their addresses, and Streams
	// contains Raft's connections to them.
	Layer     raft.StreamLayer
	Streams   *transport.Streams
	Addresses raft.ServerAddressProvider
	// Copies accepts the connections that bring copies of the store. If it's nil, the node sends and receives
	// them inside Raft's snapshots, where they can't continue after an interruption.
	Copies *transport.Streams
	// Client calls other nodes. Dial only opens a connection to a node.
	Client *rpc.Client
	Dial   func(ctx context.Context, id uuid.UUID, kind transport.Kind) (net.Conn, error)
	// Regression is set if this node's disk has lost entries that the node had acknowledged. See
	// regression.go.
	Regression *datadir.LogRegression
	// Successors, if set, returns the voters that are known to be able to lead, the best one first.
	Successors func() []uuid.UUID
	// WrapLog returns the log that Raft writes to. Tests use it to inject faults.
	WrapLog func(*raftlog.Log) raft.LogStore
	// WriteTime, if set, returns how long the latest writes to the log have taken.
	WriteTime func() time.Duration
	// OnApply, if set, is called with the size of the entries that the state machine has just applied, and the time
	// that it took. It must not block.
	OnApply func(bytes int, took time.Duration)
	// TestTick, if set, replaces the log's own time with a test clock's.
	TestTick func() uint64
}

// Start starts Raft on the log and the store.
func (g *Group) Start(c Config) error {
	g.config = c
	g.leadership.changed = make(chan struct{})
	g.votes = make(chan time.Duration, 16)
	g.leaderIndex = batcher{ask: g.askLeader, tasks: &g.background}
	g.ownIndex = batcher{ask: g.confirmedIndex, tasks: &g.background}
	logger := raftLogger(g.Logger.With("component", "raft"))
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:                  &slowLinkLayer{StreamLayer: c.Layer},
		ServerAddressProvider:   c.Addresses,
		MaxPool:                 maxPool,
		MaxRPCsInFlight:         pipelinedRequests,
		Timeout:                 transportTimeout,
		Logger:                  logger.Named("transport"),
		MsgpackUseNewTimeFormat: true,
	})
	g.Writes = raftlog.NewAsync(c.WrapLog(g.Log))
	g.Transport = &raftTransport{
		NetworkTransport: network,
		requests:         make(chan raft.RPC),
		terms:            &termStore{StableStore: g.Log, onVote: g.noteVote},
		group:            g,
		logFull:          func() (bool, <-chan struct{}) { return g.Truncation.Full(g.CommitIndex()) },
		silence:          g.Silence,
		hangUp:           c.Streams.HangUp,
	}
	// Raft can ask for votes as soon as it exists, so the restriction must be in place first.
	g.Transport.regression.Store(c.Regression)
	g.Transport.candidacy.Store(new(Candidacy))
	var err error
	if g.Raft, err = g.newRaft(raftConfig(g.Self, c.Timing, logger)); err != nil {
		return errors.Join(fmt.Errorf("raft: %w", err), network.Close())
	}
	// Both the log's callback and the transport's handlers use g.Raft, so they can only start now.
	isOther := func(voter uuid.UUID) bool { return voter != g.Self }
	g.Writes.Start(func() bool { return g.State() == raft.Leader && slices.ContainsFunc(g.Voters(), isOther) })
	g.Transport.serve()
	g.Log.Started()
	return nil
}

// newRaft starts Raft. If Raft panics because it can't read the log, newRaft returns an
// oncelog.ErrCorrupt.
func (g *Group) newRaft(c *raft.Config) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: raft log %s: %v", oncelog.ErrCorrupt, g.Log.Path(), p)
		}
	}()
	if err := g.Log.UndoBootstrap(); err != nil {
		return nil, err
	}
	if g.recent, err = raft.NewLogCache(logCacheEntries, g.Writes); err != nil {
		return nil, err
	}
	g.Truncation.Log = g.recent
	fsm := watchedFSM{
		FSM: g.FSM, store: g.Store, path: g.StorePath, fail: g.Fail,
		advance: g.advance, busy: &g.busy, installed: &g.installed, onApply: g.config.OnApply,
	}
	snapshots := raftfsm.NewSnapshots(g.Store)
	snapshots.Hold = func(index uint64) func() {
		// After an error, free is 0. The log then keeps no extra entries, so the follower may need another copy.
		free, _ := g.Store.Free()
		return g.Truncation.Hold(index, int64(free/heldShare))
	}
	snapshots.Take = g.receiver.Take
	snapshots.Running, g.stopCopies = context.WithCancel(context.Background())
	return raft.NewRaft(c, fsm, g.recent, g.Transport.terms, copies{snapshots}, g.Transport)
}

// advance is called after the state machine has applied entries or a snapshot.
func (g *Group) advance() {
	applied := g.Store.Applied()
	g.Log.NoteCommitted(applied)
	g.Truncation.Advance(applied.Index)
}

// raftConfig leaves BatchApplyCh off, because entries in that queue would ignore their timeout.
func raftConfig(self uuid.UUID, timing Timing, logger hclog.Logger) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(self.String())
	r.HeartbeatTimeout, r.ElectionTimeout = timing.raft()
	r.LeaderLeaseTimeout = timing.Lease
	r.CommitTimeout = commitTimeout
	r.MaxAppendEntries = maxAppendEntries
	r.SnapshotThreshold = math.MaxUint64 // raftlog.Truncation asks for snapshots
	r.TrailingLogs = math.MaxUint64      // and truncates the log
	r.NoSnapshotRestoreOnStart = true    // the store is its own snapshot
	r.ShutdownOnRemove = false           // a leader that commits its own demotion must stay a follower (changing.go)
	r.NoLegacyTelemetry = true
	r.Logger = logger
	return r
}

// Stop stops Raft on this node, which remains a member. The log and the store stay open. Stop
// closes the transport before it waits for Raft, whose goroutines may be dialing.
func (g *Group) Stop() error {
	stopped := g.Shutdown()
	g.stopCopies()
	return errors.Join(g.Transport.Close(), stopped.Error(), g.Writes.Wait())
}

// Propose appends a command to the log. This node must be the leader. When the command has been
// committed and applied, Propose returns the state machine's result. The error is an
// oncelog.ErrNotApplied or an oncelog.ErrOutcomeUnknown.
func (g *Group) Propose(command []byte) (any, error) {
	// Count first, and check afterward. In the other order, a handover could miss this command.
	g.proposals.running.Add(1)
	defer g.proposals.running.Add(-1)
	if g.proposals.paused.Load() {
		return nil, errHandingOver
	}
	// If the command hangs, the log's own time stops, so that leases don't expire while nobody can renew them.
	end := g.clock.begin(g.CurrentTerm(), g.knownTime())
	defer end()
	future := g.Raft.Apply(command, enqueueTimeout)
	if err := future.Error(); err != nil {
		return nil, outcomeOf(err)
	}
	// The entry is committed, so other nodes may apply it even though this state machine has failed.
	if err, ok := future.Response().(error); ok {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, err)
	}
	return future.Response(), nil
}

// Busy returns the total time that this node's state machine has spent applying entries.
func (g *Group) Busy() time.Duration { return time.Duration(g.busy.Load()) }

// Tick returns the log's own time in milliseconds, for an entry that this node proposes as leader.
func (g *Group) Tick() uint64 {
	if g.config.TestTick != nil {
		return g.config.TestTick()
	}
	return uint64(g.clock.time(g.CurrentTerm(), g.knownTime()) / time.Millisecond)
}

// LogTime returns the log's own time on any node. A follower's is a few seconds old, and stands still without a leader.
func (g *Group) LogTime() time.Duration {
	// Tick would start the clock of a term that this node has yet to win, so the election would count against leases.
	if _, err := g.Leads(); err != nil && g.config.TestTick == nil {
		return g.knownTime()
	}
	return time.Duration(g.Tick()) * time.Millisecond
}

// HearTick records the log's own time, as reported by the leader of a term. If this node becomes
// the next leader, it continues from there, because the last log entry with a time may be old. The
// reporting leader may have just lost its quorum without knowing it, so HearTick subtracts twice
// the leader's lease.
func (g *Group) HearTick(term, tick uint64) {
	margin := 2 * uint64(g.config.Timing.Lease/time.Millisecond)
	// A deposed leader's time may be ahead of its successor's. Nodes that don't lead report 0.
	if term == g.CurrentTerm() && tick > margin {
		g.heardTick.Store(tick - margin)
	}
}

// knownTime returns a lower bound for the log's own time.
func (g *Group) knownTime() time.Duration {
	return time.Duration(max(g.heardTick.Load(), g.FSM.Tick())) * time.Millisecond
}

// outcomeOf returns an oncelog.ErrNotApplied if Raft's error guarantees that the command isn't in
// the log, and an oncelog.ErrOutcomeUnknown otherwise.
func outcomeOf(err error) error {
	outcome := oncelog.ErrOutcomeUnknown
	// Raft returns these before it appends the command. After others, such as ErrLeadershipLost, the
	// next leader may still commit it.
	for _, e := range []error{raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress, raft.ErrEnqueueTimeout} {
		if errors.Is(err, e) {
			outcome = oncelog.ErrNotApplied
		}
	}
	return fmt.Errorf("%w: %w", outcome, err)
}

// Stand makes this node stand for election immediately. The founder of a cluster needs it, because
// no other node would start an election.
func (g *Group) Stand(ctx context.Context) { g.Transport.startElection(ctx, Candidacy{}) }

// Candidacy returns the last election that this node stood for because the leader was lost or
// handed over leadership. Before the first such election, it returns the zero Candidacy.
func (g *Group) Candidacy() Candidacy {
	return *g.Transport.candidacy.Load()
}

// Silence returns the time since this node last heard from the leader, or 0 while it leads.
func (g *Group) Silence() time.Duration {
	if g.State() == raft.Leader {
		return 0
	}
	return time.Since(g.LastContact())
}

// Voters returns the voters of Raft's latest configuration, even if it isn't committed. Raft also
// uses that configuration to count quorums. This is safe because the quorums of consecutive
// configurations overlap.
func (g *Group) Voters() []uuid.UUID {
	return g.serversWhere(func(s raft.Server) bool { return s.Suffrage == raft.Voter })
}

// serversWhere returns the ids of the matching servers in Raft's latest configuration.
func (g *Group) serversWhere(matches func(raft.Server) bool) (ids []uuid.UUID) {
	for _, s := range g.GetConfiguration().Configuration().Servers {
		if id, err := uuid.Parse(string(s.ID)); err == nil && matches(s) {
			ids = append(ids, id)
		}
	}
	return ids
}

// LoadMembers reads the last configuration in the log. Call it before Members.
func (g *Group) LoadMembers() error {
	index, err := g.Log.LastIndex()
	// The search ends at the applied entries, because the state machine knows their last configuration.
	for applied := g.Store.Applied().Index; err == nil && index > applied; index-- {
		var entry raft.Log
		err = g.Log.GetLog(index, &entry)
		if err == nil && entry.Type == raft.LogConfiguration {
			g.logged = raft.DecodeConfiguration(entry.Data)
			g.loggedAt = index
			return nil
		}
		if errors.Is(err, raft.ErrLogNotFound) {
			return fmt.Errorf("%w: raft log %s has lost entry %d", oncelog.ErrCorrupt, g.Log.Path(), index)
		}
	}
	return err
}

// Members returns the last configuration that this node knows. After a crash, the state machine may
// be far behind the log until there is a leader, but the node must contact the other members before
// that.
func (g *Group) Members() raft.Configuration {
	if g.Store.Applied().Index < g.loggedAt {
		return g.logged
	}
	return g.FSM.Configuration()
}

// watchedFSM is the state machine that Raft uses. It stops the node when the store's disk hangs.
// Otherwise, Raft would keep such a node as leader, although it can't acknowledge anything.
type watchedFSM struct {
	*raftfsm.FSM
	store *store.Store
	path  string
	fail  func(error)
	// advance is called after the store's applied index may have changed.
	advance   func()
	busy      *atomic.Int64
	installed *atomic.Pointer[time.Time]
	onApply   func(bytes int, took time.Duration)
}

// ApplyBatch implements raft.BatchingFSM. It usually takes milliseconds, but work that grows with the
// state, such as loading all holds, can take any time on a busy machine. So only waits for the disk count.
func (f watchedFSM) ApplyBatch(logs []*raft.Log) []any {
	stop := f.store.WatchDisk(raftlog.StallLimit, func() {
		f.fail(fmt.Errorf("store %s: the disk hangs: the attempt to apply %d entries took more than %s",
			f.path, len(logs), raftlog.StallLimit))
	})
	defer stop()
	defer f.advance()
	begun := time.Now()
	responses := f.FSM.ApplyBatch(logs)
	took := time.Since(begun)
	f.busy.Add(int64(took))
	if f.onApply != nil {
		f.onApply(bytesOf(logs), took)
	}
	return responses
}

func bytesOf(logs []*raft.Log) (n int) {
	for _, entry := range logs {
		n += len(entry.Data)
	}
	return n
}

// Restore implements raft.FSM.
func (f watchedFSM) Restore(source io.ReadCloser) error {
	defer f.advance()
	if err := f.FSM.Restore(source); err != nil {
		return err
	}
	f.installed.Store(new(time.Now()))
	return nil
}
