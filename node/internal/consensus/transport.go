package consensus

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// raftTransport wraps Raft's network transport and modifies its requests and responses:
//
//   - It sends distant followers many requests at a time (pipeline).
//   - It retries requests that were lost on an old connection (retry).
//   - It holds back failures while a follower is away (awaitReturn).
//   - Raft receives followers' responses only after this node has the entries on its own disk
//     (acknowledged).
//   - It rejects entries and snapshots that would make Raft panic (raftlog.CheckEntries).
//   - It lets only Raft's main goroutine enter a new term (handleHeartbeat).
//   - It lets a follower apply small entries together (commitPacer).
//   - It delays entries while the log is full (delay).
//   - It acknowledges a snapshot that ends within the log without installing it (skipSnapshot). It
//     aborts a snapshot whose leader falls silent (watchSnapshot).
//   - It sends a snapshot's files ahead, outside of Raft (sendCopy).
//   - It lets watchLeader start an election immediately (startElection).
//   - It restricts the votes of a node that has lost entries it acknowledged (denyVote).
//   - It prevents a split vote while this node is still writing its own (denyRival).
//   - It lets the other voters go first after a leader has stepped down twice (handlePreVote).
//   - It keeps elections working while the nodes disagree about who votes (vouch, standIn).
type raftTransport struct {
	*raft.NetworkTransport
	// requests are other nodes' requests for Raft to handle.
	requests chan raft.RPC
	// heartbeat is Raft's handler for heartbeats, which bypasses its main goroutine.
	heartbeat func(raft.RPC)
	terms     *termStore
	group     *Group
	// logFull reports whether new entries have to wait. The channel is closed when that may have
	// changed.
	logFull func() (bool, <-chan struct{})

	// watchSnapshot uses these fields to abort a snapshot that the leader has stopped sending.
	// silence returns the time since the leader was last heard, and hangUp closes its connections.
	silence func() time.Duration
	hangUp  func(raft.ServerID)

	// regression describes what is missing from this node's disk, or is nil.
	regression atomic.Pointer[datadir.LogRegression]
	// distances measures how far away the followers are. Distant ones get their entries through a
	// pipeline.
	distances distances

	// commits lets this node apply several small entries at a time while it follows.
	commits commitPacer

	// candidacy is the last election that this node started because of startElection, or because
	// the leader handed over leadership.
	candidacy atomic.Pointer[Candidacy]

	// isStandingIn is set while standIn asks the voters.
	isStandingIn atomic.Bool

	// tasks tracks the goroutine that serve starts, and the requests and heartbeats in progress.
	// cancel ends that goroutine, and requests that are waiting.
	tasks  tasks
	cancel context.CancelFunc
}

// Consumer implements raft.Transport.
func (t *raftTransport) Consumer() <-chan raft.RPC { return t.requests }

// serve starts handling requests from other nodes.
func (t *raftTransport) serve() {
	ctx, cancel := context.WithCancel(context.Background())
	t.cancel = cancel
	t.NetworkTransport.SetHeartbeatHandler(t.stopOnClose(func(rpc raft.RPC) { t.handleHeartbeat(ctx, rpc) }))
	t.tasks.start(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				t.handle(ctx, rpc, t.group.CurrentTerm())
			case <-ctx.Done():
				return
			}
		}
	})
}

// SetHeartbeatHandler implements raft.Transport. Raft calls it once, before serve.
func (t *raftTransport) SetHeartbeatHandler(handle func(raft.RPC)) { t.heartbeat = handle }

// stopOnClose returns a handler that does nothing after Close, and that Close waits for. Raft's
// shutdown doesn't wait for heartbeats, and a late one could write a term to a closed log.
func (t *raftTransport) stopOnClose(handle func(raft.RPC)) func(raft.RPC) {
	return func(rpc raft.RPC) {
		if t.tasks.begin() {
			defer t.tasks.running.Done()
			handle(rpc)
		}
	}
}

// Close closes the network transport, and waits for requests and heartbeats in progress.
func (t *raftTransport) Close() error {
	err := t.NetworkTransport.Close()
	t.cancel() // a request may be waiting for Raft, which no longer takes any
	t.tasks.close()
	return err
}

// handle passes a request to Raft, or handles it as described at raftTransport. It delays or skips
// a request only if it comes from the current term's leader. Raft must see requests with another
// term, because it follows a newer leader and rejects an older one.
//
// Entries and snapshots wait until this node's own writes are on disk. A node that led until now
// may still be writing entries, and Raft would tell the new leader that it already has them. If a
// write fails, the node stops, so the request doesn't need a response.
func (t *raftTransport) handle(ctx context.Context, rpc raft.RPC, term uint64) {
	if t.denyVote(rpc, term) || t.denyRival(rpc, term) {
		return
	}
	switch request := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		t.handleSnapshot(ctx, rpc, request, term)
	case *raft.AppendEntriesRequest:
		t.handleEntries(ctx, rpc, request, term)
	case *raft.RequestPreVoteRequest:
		t.standIn(ctx, request)
		t.handlePreVote(ctx, rpc, request, term)
	case *raft.RequestVoteRequest:
		t.group.noteCandidate(request, term)
		t.toRaft(ctx, rpc)
	case *raft.TimeoutNowRequest:
		// The error tells the leader immediately that its handover has failed.
		if err := t.mayStand(); err != nil {
			rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: header}, err)
			return
		}
		t.candidacy.Store(&Candidacy{Term: term + 1, Why: oncelog.LeaderHanded})
		t.toRaft(ctx, rpc)
	default:
		t.toRaft(ctx, rpc)
	}
}

// handleSnapshot is the part of handle for a snapshot.
func (t *raftTransport) handleSnapshot(
	ctx context.Context, rpc raft.RPC, request *raft.InstallSnapshotRequest, term uint64,
) {
	if err := raftlog.CheckConfiguration(request.Configuration); err != nil {
		t.reject(rpc, &raft.InstallSnapshotResponse{Term: term}, err)
		return
	}
	if err := t.group.Writes.Wait(); err != nil {
		return // a write has failed, so the node is stopping
	}
	// A response that Raft never sees must not acknowledge a leader that Raft doesn't follow.
	if request.Term == term {
		skipped := t.skipSnapshot(rpc, request)
		if skipped {
			return
		}
	}
	reading, end := context.WithCancel(ctx)
	reader := &snapshotReader{source: rpc.Reader, end: end}
	rpc.Reader = reader
	t.tasks.start(func() { t.watchSnapshot(reading, reader, raft.ServerID(request.ID)) })
	t.toRaft(ctx, rpc)
}

// handleEntries is the part of handle for entries, or for a commit index without entries.
func (t *raftTransport) handleEntries(
	ctx context.Context, rpc raft.RPC, request *raft.AppendEntriesRequest, term uint64,
) {
	if err := raftlog.CheckEntries(request); err != nil {
		t.reject(rpc, &raft.AppendEntriesResponse{Term: term}, err)
		return
	}
	if err := t.group.Writes.Wait(); err != nil {
		return // a write has failed, so the node is stopping
	}
	// A deposed leader's entries may differ from committed ones, and Raft rejects them. Any other
	// leader's would replace them, so Conflicts stops the node.
	if request.Term >= term && t.group.Log.Conflicts(request.Term, request.Entries) {
		return
	}
	// Limit the commit index to the last entry of this request. After that, this node's log may
	// differ from the leader's, and Raft would commit the wrong entries. This must come before
	// SkipTruncated, which can clear PrevLogEntry.
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))
	t.group.Log.SkipTruncated(request)
	t.commits.postpone(request, func(late *raft.AppendEntriesRequest) {
		// Nobody reads the response, so the channel needs a buffer, or Raft would block.
		t.tasks.start(func() { t.toRaft(ctx, raft.RPC{Command: late, RespChan: make(chan raft.RPCResponse, 1)}) })
	})
	// A request without entries never waits: its commit index may be what lets the store catch up.
	if full, _ := t.logFull(); full && request.Term == term && len(request.Entries) > 0 {
		// Wait in another goroutine, so that requests for votes still get through.
		t.tasks.start(func() { t.delay(ctx, rpc, request) })
		return
	}
	t.toRaft(ctx, rpc)
}

// toRaft passes a request to Raft.
func (t *raftTransport) toRaft(ctx context.Context, rpc raft.RPC) {
	t.vouch(rpc)
	select {
	case t.requests <- rpc:
	case <-ctx.Done():
	}
}

// header is part of the messages that this package sends on Raft's behalf.
var header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// respond responds to a request. If the request is a snapshot, respond first reads it to the end,
// because the next request follows on the same connection.
func respond(rpc raft.RPC, response any, err error) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader)
	}
	rpc.Respond(response, err)
}

// skipSnapshot responds to a snapshot that Raft must not install, and reports whether it did.
//
// If a leader misses a follower's responses, it may send a snapshot that ends within the follower's
// log. Raft would install it (hashicorp/raft#697), and then either drop the entries after the
// snapshot, which the follower has acknowledged, or keep them but forget their membership changes.
// The Raft paper keeps such a log unchanged (section 7, InstallSnapshot, step 6), and so does
// skipSnapshot.
func (t *raftTransport) skipSnapshot(rpc raft.RPC, request *raft.InstallSnapshotRequest) bool {
	if t.group.Log.Conflicts(request.Term, []*raft.Log{{Index: request.LastLogIndex, Term: request.LastLogTerm}}) {
		return true // the node is stopping, and its log must stay as it is
	}
	inLog, err := t.group.Log.Contains(request.LastLogIndex, request.LastLogTerm)
	// Only a snapshot that ends beyond the log, or differs from it, brings this node anything new.
	if !inLog && err == nil {
		return false
	}
	t.group.Logger.Info("a snapshot from the leader is not needed",
		"index", request.LastLogIndex, "term", request.LastLogTerm, "error", err)
	t.tasks.start(func() {
		// After an ErrTruncated, the leader retries with a newer snapshot, because it always sends
		// the current state of its store.
		respond(rpc, &raft.InstallSnapshotResponse{RPCHeader: header, Term: request.Term, Success: err == nil}, err)
	})
	return true
}

// Candidacy is an election that a node stood for, and the reason.
type Candidacy struct {
	Term uint64               `json:"term"`
	Why  oncelog.ChangeReason `json:"why"`
}

// startElection makes Raft a candidate immediately. To Raft, the request looks like a leader
// handing over leadership: there is no pre-vote, and the other nodes vote even if they still know a
// leader.
func (t *raftTransport) startElection(ctx context.Context, c Candidacy) {
	if t.mayStand() != nil {
		return
	}
	t.candidacy.Store(&c)
	// Nobody reads the response, so the channel needs a buffer, or Raft would block.
	request := &raft.TimeoutNowRequest{RPCHeader: header}
	t.toRaft(ctx, raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
}

// minDialFailure is the shortest time after which a dial can fail, because the dialer keeps trying
// for longer than that. A request that fails sooner was lost on an old connection.
const minDialFailure = 100 * time.Millisecond

// retry repeats a request that was lost on a connection closed by the other node. Raft's transport
// keeps idle connections, and only notices a broken one when it loses a request. Losing a vote
// could cost a whole election timeout. After maxPool attempts, no old connection is left. The other
// node may receive a request twice, which Raft allows.
func (t *raftTransport) retry(request func() error) (err error) {
	for range maxPool + 1 {
		begin := time.Now()
		err = request()
		if err == nil || time.Since(begin) >= minDialFailure {
			return err
		}
	}
	return err
}

// AppendEntries adds entries to a request until it has catchUpEntries or catchUpBytes. With more, the
// follower's Raft would be busy for too long to vote.
const (
	catchUpEntries = 128 * maxAppendEntries
	catchUpBytes   = 2 << 20
)

// AppendEntries implements raft.Transport. For a heartbeat, it measures the distance.
//
// Raft sends maxAppendEntries at a time. The leader may add entries just as fast, so a distant
// follower that is behind might never catch up, and a new leader that needs it for a majority would
// have to wait. So AppendEntries adds small entries to a full request. Raft continues after them.
func (t *raftTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	// Only a full request can have left entries out.
	for n := len(request.Entries); n > 0 && n%maxAppendEntries == 0 && n < catchUpEntries; n = len(request.Entries) {
		next, err := t.group.following(*request)
		if err != nil || len(next.Entries) == 0 || size(request)+size(&next) > catchUpBytes {
			break // the request is valid as it is, and Raft meets any error again with the next one
		}
		request.Entries = append(request.Entries, next.Entries...)
	}
	var began time.Time
	send := func() error {
		began = time.Now() // failed attempts aren't part of the round trip
		return t.NetworkTransport.AppendEntries(id, to, request, response)
	}
	// A request that only carries the commit index has no entries either, but it names a previous
	// entry.
	isHeartbeat := request.PrevLogEntry == 0 && len(request.Entries) == 0
	err := t.retry(send)
	// Heartbeats must not wait here, because they are what finds out that the follower is back.
	if err != nil && !isHeartbeat {
		isBack := t.awaitReturn(id, request.Term)
		if isBack {
			err = t.retry(send) // an idle leader wouldn't try again before commitTimeout
		}
	}
	if err != nil {
		return err
	}
	// Only heartbeats measure the network alone. Other requests also wait for the follower's disk.
	if isHeartbeat {
		t.distances.note(id, time.Since(began))
	}
	return t.acknowledged(id, request, response)
}

// acknowledged is called with each response that has arrived, before Raft gets it. Raft may then
// commit the entries immediately, so acknowledged waits until this node also has them on disk.
func (t *raftTransport) acknowledged(
	id raft.ServerID, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if len(request.Entries) == 0 {
		return nil
	}
	last := request.Entries[len(request.Entries)-1]
	// The follower has the entries on disk. If it ever returns with less, its disk was rolled back.
	if follower, err := uuid.Parse(string(id)); err == nil && response.Success {
		t.group.MatchIndexes.Note(follower, store.RaftPosition{Term: last.Term, Index: last.Index})
	}
	return t.group.Writes.WaitFor(last.Index)
}

// RequestVote implements raft.Transport.
func (t *raftTransport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	// Raft's own timeouts can't be switched off, so a node that must not lead asks nobody. mayStand
	// would check the wrong term, because Raft has already entered the election's.
	if !t.mayVoteFor(request.Term, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
		return errRegressed
	}
	began := time.Now()
	err := t.retry(func() error { return t.NetworkTransport.RequestVote(id, to, request, response) })
	if err == nil && response.Granted {
		t.group.noteVote(time.Since(began))
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *raftTransport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	// A candidate needs its own vote, so it rejects itself as it would reject another.
	if !t.mayVoteFor(request.Term, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
		*response = raft.RequestPreVoteResponse{RPCHeader: header, Term: t.termFor(request, t.group.CurrentTerm())}
		return nil
	}
	return t.retry(func() error { return t.NetworkTransport.RequestPreVote(id, to, request, response) })
}

// TimeoutNow implements raft.Transport.
func (t *raftTransport) TimeoutNow(
	id raft.ServerID, to raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	return t.retry(func() error { return t.NetworkTransport.TimeoutNow(id, to, request, response) })
}

// reject responds to a request with an error.
func (t *raftTransport) reject(rpc raft.RPC, response any, err error) {
	t.group.Logger.Error("a request of another node is rejected", "error", err)
	// Reading a snapshot to its end can take long, and other requests must not wait for that.
	t.tasks.start(func() { respond(rpc, response, err) })
}

// maxDelay is how long entries wait for space in the log before the leader is told to resend them.
// It is shorter than transportTimeout, after which the leader would drop the connection.
const maxDelay = transportTimeout / 2

// delay passes entries to Raft once the log has space for them.
//
// Raft has no flow control. A follower whose store is slower than its log would accept an unlimited
// number of entries, and keep them in memory until it has applied them. The leader's next request
// is only read after the response to this one, so delaying the response stops the flow of entries.
// Heartbeats aren't delayed, because they have a connection of their own.
//
// The log itself can't delay the entries: while Raft waits for its log, it doesn't take snapshots,
// vote or follow another leader.
func (t *raftTransport) delay(ctx context.Context, rpc raft.RPC, request *raft.AppendEntriesRequest) {
	timeout := time.NewTimer(maxDelay)
	defer timeout.Stop()
	for {
		full, changed := t.logFull()
		if !full {
			t.toRaft(ctx, rpc)
			return
		}
		select {
		case <-changed:
		case <-timeout.C:
			last, err := t.group.Log.LastIndex()
			t.group.Logger.Warn("the store does not keep up with the log: the leader has to wait",
				"index", last, "error", err)
			// After this response, the leader resends the entries, possibly with one more in front.
			retry := &raft.AppendEntriesResponse{
				RPCHeader: header, Term: request.Term, LastLog: last, NoRetryBackoff: true,
			}
			respond(rpc, retry, err)
			return
		case <-ctx.Done():
			return
		}
	}
}

// snapshotReader reads a snapshot from the leader, and lets watchSnapshot see the progress.
//
// Raft reads a snapshot on its main goroutine, without a deadline. If the leader were paused in the
// middle, this node wouldn't vote or accept entries until the leader resumed. Two healthy nodes of
// three would then have no leader.
type snapshotReader struct {
	source io.Reader
	// reads is incremented when a read begins and when it ends, so it is odd while Raft waits for
	// the leader.
	reads atomic.Int64
	// end is called at the end of the snapshot, and after an error. It ends watchSnapshot.
	end context.CancelFunc
}

// Read implements io.Reader.
func (r *snapshotReader) Read(p []byte) (int, error) {
	r.reads.Add(1)
	n, err := r.source.Read(p)
	r.reads.Add(1)
	if err != nil {
		r.end()
	}
	return n, err
}

// watchSnapshot aborts a snapshot that makes no progress, by closing the leader's connections. It
// does so when the leader is silent for the heartbeat timeout, or when it sends only heartbeats for
// transportTimeout. The next leader then sends its own snapshot.
//
// ctx ends with the snapshot. watchSnapshot counts checks instead of measuring time, so that a
// pause of this node doesn't look like silence of the leader.
func (t *raftTransport) watchSnapshot(ctx context.Context, r *snapshotReader, leader raft.ServerID) {
	maxSilence := t.group.config.Timing.Heartbeat
	tick := time.NewTicker(maxSilence / silenceChecks)
	defer tick.Stop()
	var last int64
	for checks := 0; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		reads := r.reads.Load()
		// While Raft isn't waiting in Read, this node is the slow one, not the leader.
		if reads%2 == 0 || reads != last {
			checks, last = 0, reads
			continue
		}
		checks++
		waited := time.Duration(checks) * maxSilence / silenceChecks
		// A leader that still sends heartbeats may only have a slow disk, so it gets more time.
		if waited >= transportTimeout || waited >= maxSilence && t.silence() >= maxSilence {
			t.group.Logger.Warn("the leader sends no more of its snapshot: giving it up",
				"leader", string(leader), "waited", waited.String())
			t.hangUp(leader)
			return
		}
	}
}

// tasks tracks work in progress, such as requests, so that closing can wait for it. The zero value
// is ready to use.
type tasks struct {
	// mu guards closed, so that no work begins after close has started waiting.
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// begin reports whether work can begin, which is true until close is called. If it returns true,
// the caller must call running.Done when the work ends.
func (t *tasks) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.running.Add(1)
	}
	return !t.closed
}

// start runs work in a new goroutine, and reports whether the work could begin.
func (t *tasks) start(work func()) bool {
	if !t.begin() {
		return false
	}
	go func() {
		defer t.running.Done()
		work()
	}()
	return true
}

// close prevents new work from beginning and waits for the work in progress.
func (t *tasks) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.running.Wait()
}
