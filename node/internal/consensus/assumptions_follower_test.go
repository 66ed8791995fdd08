package consensus

import (
	"errors"
	"fmt"
	"io"
	"net"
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

// retry resends a request, so the first copy can arrive after later requests.
func TestRaftKeepsLaterEntriesWhenARequestArrivesTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		require.True(t, f.append(raft.AppendEntriesRequest{PrevLogEntry: 3, PrevLogTerm: 2, Entries: entries(4, 6)}))
		require.Empty(t, f.writes())
		require.EqualValues(t, 10, f.LastIndex())
	})
}

// raftlog.Log checks in DeleteRange that no committed entry is lost.
func TestRaftDeletesEntriesBeforeItReplacesThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		others := []*raft.Log{{Index: 7, Term: bareTerm}, {Index: 8, Term: bareTerm}}
		require.True(t, f.append(raft.AppendEntriesRequest{PrevLogEntry: 6, PrevLogTerm: 2, Entries: others}))
		require.Equal(t, []string{"delete 7 to 10", "store [7 8]"}, f.writes())
	})
}

// A leader sends entries from the cache, so the cache must not have any that were replaced or purged.
func TestRaftsCacheForgetsAllEntriesWhenSomeAreDeleted(t *testing.T) {
	t.Parallel()
	log := raft.NewInmemStore()
	cache, err := raft.NewLogCache(10, log)
	require.NoError(t, err)
	require.NoError(t, cache.StoreLogs(entries(1, 10)))
	require.NoError(t, log.DeleteRange(1, 10))
	require.NoError(t, cache.GetLog(10, new(raft.Log)))
	require.NoError(t, cache.DeleteRange(1, 5))
	require.ErrorIs(t, cache.GetLog(10, new(raft.Log)), raft.ErrLogNotFound)
}

// raftlog.Log stops the node after an error, but Raft may respond before that.
func TestRaftConfirmsNothingThatItCouldNotWrite(t *testing.T) {
	t.Parallel()
	replace := func(f *bareFollower) bool {
		other := []*raft.Log{{Index: 10, Term: bareTerm}}
		return f.append(raft.AppendEntriesRequest{PrevLogEntry: 9, PrevLogTerm: 2, Entries: other})
	}
	for write, isConfirmed := range map[string]func(*bareFollower) bool{
		"delete 10 to 10":   replace,
		"store [10]":        replace,
		candidateKey + " a": func(f *bareFollower) bool { return f.grants("a", 10, 2) },
		"store [13]": func(f *bareFollower) bool {
			f.leadAlone()
			return f.Apply(nil, 0).Error() == nil || f.CommitIndex() == 13
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newBareFollower(t)
			f.log.failing = write
			require.False(t, isConfirmed(f), write)
			require.Contains(t, f.writes(), write)
		})
	}
}

// delay responds late. If the next response overtook that one, the leader would take it for the
// confirmation of the delayed entries.
func TestRaftHandlesTheRequestsOfAConnectionOneAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: make(loopLayer), MaxRPCsInFlight: pipelinedRequests, Logger: hclog.NewNullLogger(),
		})
		defer func() { require.NoError(t, network.Close()) }()
		p, err := network.AppendEntriesPipeline("follower", "follower")
		require.NoError(t, err)
		defer func() { require.NoError(t, p.Close()) }()
		go func() {
			for i := range uint64(2) { // after an error, the test misses the request
				_, _ = p.AppendEntries(&raft.AppendEntriesRequest{PrevLogEntry: i}, new(raft.AppendEntriesResponse))
			}
		}()
		for i, success := range []bool{false, true} {
			rpc := <-network.Consumer()
			select {
			case <-network.Consumer():
				t.Fatal("the next request doesn't wait for the response")
			case <-time.After(maxDelay):
			}
			rpc.Respond(&raft.AppendEntriesResponse{Success: success}, nil)
			future := <-p.Consumer()
			require.NoError(t, future.Error())
			require.EqualValues(t, i, future.Request().PrevLogEntry)
			require.Equal(t, success, future.Response().Success)
		}
	})
}

// loopLayer is a raft.StreamLayer that connects a transport to itself.
type loopLayer chan net.Conn

func (l loopLayer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	l <- far
	return near, nil
}

func (l loopLayer) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l loopLayer) Close() error {
	close(l)
	return nil
}

func (loopLayer) Addr() net.Addr { return new(net.TCPAddr) }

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
	f.writes()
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

// writes returns what Raft has tried to write or has applied since the last time.
func (f *bareFollower) writes() (writes []string) {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	writes, f.log.writes = f.log.writes, nil
	return writes
}

// followerLog is a log and a stable store that records some of Raft's calls.
type followerLog struct {
	*raft.InmemStore
	monotonic bool
	// failing is the write that returns an error.
	failing string
	// mu guards calls and writes.
	mu            sync.Mutex
	calls, writes []string
}

// write records a write, and returns an error if it's the failing one.
func (l *followerLog) write(format string, args ...any) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	write := fmt.Sprintf(format, args...)
	l.writes = append(l.writes, write)
	if write == l.failing {
		return errors.New("the disk has failed")
	}
	return nil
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
	return errors.Join(l.write("%s %d", key, value), l.InmemStore.SetUint64(key, value))
}

func (l *followerLog) Set(key, value []byte) error {
	return errors.Join(l.write("%s %s", key, value), l.InmemStore.Set(key, value))
}

func (l *followerLog) StoreLogs(logs []*raft.Log) error {
	indexes := make([]uint64, len(logs))
	for i, log := range logs {
		indexes[i] = log.Index
	}
	return errors.Join(l.write("store %d", indexes), l.InmemStore.StoreLogs(logs))
}

func (l *followerLog) DeleteRange(first, last uint64) error {
	return errors.Join(l.write("delete %d to %d", first, last), l.InmemStore.DeleteRange(first, last))
}

// followerFSM records each entry and each Restore. Raft takes no snapshot in these tests.
type followerFSM struct {
	raft.FSM
	log *followerLog
}

func (f followerFSM) ApplyBatch(logs []*raft.Log) (results []any) {
	time.Sleep(time.Millisecond) // whatever doesn't wait for the state machine happens first
	for _, log := range logs {
		results = append(results, f.log.write("apply %d", log.Index))
	}
	return results
}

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
