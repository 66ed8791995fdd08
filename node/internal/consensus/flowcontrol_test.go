package consensus

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// testTruncation replaces a raftlog.Truncation. Its log is full until finishSnapshot frees enough
// space.
type testTruncation struct {
	mu      sync.Mutex
	room    bool
	changed chan struct{}
}

func (r *testTruncation) full() (bool, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.room, r.changed
}

// finishSnapshot frees space in the log, but maybe not enough.
func (r *testTruncation) finishSnapshot(enough bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room = enough
	close(r.changed)
	r.changed = make(chan struct{})
}

// newFullTransport returns the transport of a follower with a full log that contains entries 1 to
// 20.
func newFullTransport(t *testing.T) (*raftTransport, *testTruncation) {
	t.Helper()
	tr, truncation := newTestTransport(t, newTestLog(t, entries(1, 20))), &testTruncation{changed: make(chan struct{})}
	tr.logFull = truncation.full
	return tr, truncation
}

// newEntries returns a request with entries 21 and 22 from the leader of a term.
func newEntries(term uint64) (raft.RPC, <-chan raft.RPCResponse) {
	answers := make(chan raft.RPCResponse, 1)
	return raft.RPC{
		Command:  &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 20, PrevLogTerm: 2, Entries: entries(21, 22)},
		RespChan: answers,
	}, answers
}

func TestEntriesWaitWhileTheLogIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr, truncation := newFullTransport(t)
		rpc, answers := newEntries(5)
		tr.handle(t.Context(), rpc, 5)
		time.Sleep(maxDelay / 2)
		truncation.finishSnapshot(false)
		synctest.Wait()
		require.Empty(t, tr.requests)
		truncation.finishSnapshot(true)
		require.Equal(t, rpc.Command, (<-tr.requests).Command)
		require.Empty(t, answers, "Raft answers")
		tr.handle(t.Context(), rpc, 5)
		require.Len(t, tr.requests, 1, "there is room now")
	})
}

func TestTheLeaderIsAnsweredBeforeItsTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr, _ := newFullTransport(t)
		rpc, answers := newEntries(5)
		begin := time.Now()
		tr.handle(t.Context(), rpc, 5)
		answer := <-answers
		require.Less(t, time.Since(begin), transportTimeout)
		require.NoError(t, answer.Error)
		response := answer.Response.(*raft.AppendEntriesResponse)
		require.False(t, response.Success)
		require.True(t, response.NoRetryBackoff, "the leader has waited long enough")
		require.Equal(t, uint64(5), response.Term)
		require.Equal(t, uint64(20), response.LastLog)
		require.Empty(t, tr.requests)
	})
}

// While entries wait for space in the log, Raft still receives the commit index, vote requests, and
// entries from leaders of other terms.
func TestAFullLogDelaysNothingElse(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]any{
		"no entries": &raft.AppendEntriesRequest{Term: 5, LeaderCommitIndex: 20},
		"a vote":     &raft.RequestVoteRequest{Term: 6},
		"of an old leader": &raft.AppendEntriesRequest{
			Term: 4, PrevLogEntry: 20, PrevLogTerm: 2, Entries: entries(21, 22),
		},
		"of a new leader": &raft.AppendEntriesRequest{
			Term: 6, PrevLogEntry: 20, PrevLogTerm: 2, Entries: entries(21, 22),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				tr, _ := newFullTransport(t)
				ctx, cancel := context.WithCancel(t.Context())
				waits, _ := newEntries(5)
				begin := time.Now()
				tr.handle(ctx, waits, 5)
				tr.handle(ctx, raft.RPC{Command: command}, 5)
				require.Len(t, tr.requests, 1)
				require.Equal(t, command, (<-tr.requests).Command)
				tr.startElection(ctx, Candidacy{})
				require.IsType(t, &raft.TimeoutNowRequest{}, (<-tr.requests).Command)
				cancel()
				tr.tasks.close()
				require.Zero(t, time.Since(begin), "a stop does not wait for room")
			})
		})
	}
}

// Raft doesn't apply entries while it installs a snapshot from the leader. So Restore must call
// advance, too. Otherwise, the log would remain full.
func TestASnapshotFromTheLeaderMakesRoom(t *testing.T) {
	t.Parallel()
	s, err := store.Open("store", store.Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	fsm, err := raftfsm.New(s, func(error) {})
	require.NoError(t, err)
	advanced := 0
	watched := watchedFSM{FSM: fsm, advance: func() { advanced++ }}
	require.Error(t, watched.Restore(io.NopCloser(strings.NewReader("no snapshot"))))
	require.Equal(t, 1, advanced)
}
