package consensus

import (
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// These tests run a follower of hashicorp/raft without this package's transport. If one of them fails
// after an upgrade, see the assumptions in README.md.

// learnCommit sends such requests in the leader's name.
func TestRaftCommitsWithoutEntriesOnlyIfThePreviousEntryMatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		commit := func(index, term uint64) bool {
			return f.append(raft.AppendEntriesRequest{PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index})
		}
		require.False(t, commit(7, 3), "the entry is from another term")
		require.False(t, commit(11, 2), "the entry hasn't arrived")
		require.Zero(t, f.CommitIndex())
		require.True(t, commit(7, 2))
		require.EqualValues(t, 7, f.CommitIndex())
		require.EqualValues(t, 10, f.LastIndex(), "the entries after it stay")
	})
}

// SkipTruncated turns the first request into the second.
func TestRaftAcceptsEntriesWithoutAPreviousOneInATruncatedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		require.NoError(t, f.log.DeleteRange(1, 5))
		sent := raft.AppendEntriesRequest{PrevLogEntry: 3, PrevLogTerm: 2, Entries: entries(4, 12)}
		require.False(t, f.append(sent), "Raft now accepts this, so SkipTruncated is no longer needed")

		require.True(t, f.append(raft.AppendEntriesRequest{}), "SkipTruncated may leave no entries")
		require.True(t, f.append(raft.AppendEntriesRequest{Entries: entries(6, 12)}))
		require.EqualValues(t, 12, f.LastIndex())
		first, err := f.log.FirstIndex()
		require.NoError(t, err)
		require.EqualValues(t, 6, first)
	})
}

// raftlog.Log decides in IsMonotonic whether the snapshot that was just restored has overtaken it.
func TestRaftAsksIsMonotonicAfterEachSnapshotThatItRestores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		require.Empty(t, f.calls(), "Raft doesn't remember an answer from its start")

		f.install(7, false)
		require.Equal(t, []string{"Restore", "IsMonotonic"}, f.calls())
		require.NoError(t, f.log.GetLog(10, new(raft.Log)), "after false, the entries after the snapshot stay")

		f.install(20, true)
		require.Equal(t, []string{"Restore", "IsMonotonic"}, f.calls())
		last, err := f.log.LastIndex()
		require.NoError(t, err)
		require.Zero(t, last, "after true, the whole log is dropped")
	})
}

// handleHeartbeat passes only such heartbeats to the handler that bypasses Raft's main goroutine.
func TestRaftWritesNoTermForAFollowersHeartbeatOfTheSameOrAnOlderTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		for _, term := range []uint64{bareTerm, bareTerm - 1} {
			heartbeat := &raft.AppendEntriesRequest{RPCHeader: bareLeader, Term: term}
			f.transport.heartbeat(raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)})
		}
		require.Empty(t, f.calls())
	})
}

const bareTerm = 3

var bareLeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}

// bareFollower is a follower in bareTerm with the entries 1 to 10 of term 2. The test plays the leader.
type bareFollower struct {
	*raft.Raft
	t         *testing.T
	log       *followerLog
	transport *playedLeader
}

func newBareFollower(t *testing.T) *bareFollower {
	t.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "follower", hclog.NewNullLogger()
	c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour
	_, inner := raft.NewInmemTransport("follower")
	f := &bareFollower{
		t: t, log: &followerLog{InmemStore: raft.NewInmemStore()},
		transport: &playedLeader{InmemTransport: inner, requests: make(chan raft.RPC)},
	}
	cache, err := raft.NewLogCache(1, f.log) // as in a node, Raft reaches the log through its cache
	require.NoError(t, err)
	f.Raft, err = raft.NewRaft(c, followerFSM{log: f.log}, cache, f.log, raft.NewInmemSnapshotStore(), f.transport)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Shutdown().Error()) })
	require.True(t, f.append(raft.AppendEntriesRequest{Entries: entries(1, 10)}))
	require.Equal(t, []string{"SetUint64", "SetUint64"}, f.calls(),
		"Raft writes its term at the start, and enters bareTerm")
	return f
}

// call passes a request to Raft's main goroutine, and returns the response.
func (f *bareFollower) call(command any, snapshot io.Reader) any {
	f.t.Helper()
	responses := make(chan raft.RPCResponse, 1)
	f.transport.requests <- raft.RPC{Command: command, Reader: snapshot, RespChan: responses}
	response := <-responses
	require.NoError(f.t, response.Error)
	return response.Response
}

// append sends a request in the leader's name, and reports whether Raft accepts it.
func (f *bareFollower) append(request raft.AppendEntriesRequest) bool {
	f.t.Helper()
	request.RPCHeader, request.Term = bareLeader, bareTerm
	return f.call(&request, nil).(*raft.AppendEntriesResponse).Success
}

// install sends a snapshot that ends at an index. monotonic is what the log then answers.
func (f *bareFollower) install(index uint64, monotonic bool) {
	f.t.Helper()
	f.log.monotonic = monotonic
	response := f.call(&raft.InstallSnapshotRequest{
		RPCHeader: bareLeader, SnapshotVersion: raft.SnapshotVersionMax, Term: bareTerm,
		LastLogIndex: index, LastLogTerm: 2, Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}, strings.NewReader(""))
	require.True(f.t, response.(*raft.InstallSnapshotResponse).Success)
}

// calls returns the calls that were recorded since the last time.
func (f *bareFollower) calls() (calls []string) {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	calls, f.log.calls = f.log.calls, nil
	return calls
}

// followerLog is a log and a stable store that records some of Raft's calls.
type followerLog struct {
	*raft.InmemStore
	monotonic bool
	// mu guards calls.
	mu    sync.Mutex
	calls []string
}

func (l *followerLog) record(call string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, call)
}

func (l *followerLog) IsMonotonic() bool {
	l.record("IsMonotonic")
	return l.monotonic
}

func (l *followerLog) SetUint64(key []byte, value uint64) error {
	l.record("SetUint64")
	return l.InmemStore.SetUint64(key, value)
}

// followerFSM ignores entries, and records each Restore. Raft takes no snapshot in these tests.
type followerFSM struct {
	raft.FSM
	log *followerLog
}

func (followerFSM) Apply(*raft.Log) any { return nil }

func (f followerFSM) Restore(io.ReadCloser) error {
	f.log.record("Restore")
	return nil
}

// playedLeader is the follower's transport.
type playedLeader struct {
	*raft.InmemTransport
	requests  chan raft.RPC
	heartbeat func(raft.RPC)
}

func (l *playedLeader) Consumer() <-chan raft.RPC { return l.requests }

func (l *playedLeader) SetHeartbeatHandler(handle func(raft.RPC)) { l.heartbeat = handle }
