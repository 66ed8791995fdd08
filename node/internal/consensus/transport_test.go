package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/transport"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(8)
	testenv.CollectLessOften()
	goleak.VerifyTestMain(m)
}

// newTestTransport returns the transport of a follower with this log. The test takes the place of
// Raft and receives from requests, which has space for one request.
func newTestTransport(t *testing.T, l *raftlog.Log) *raftTransport {
	t.Helper()
	if l == nil {
		l = raftlog.New(nil, "none", raftlog.Options{})
	}
	return &raftTransport{
		requests: make(chan raft.RPC, 1), logFull: func() (bool, <-chan struct{}) { return false, nil },
		group: &Group{
			Log: l, Writes: raftlog.NewAsync(l), Logger: testlog.New(t), config: Config{
				Timing: Timing{Heartbeat: time.Minute},
			},
		},
	}
}

// newTestLog returns a log that contains these entries.
func newTestLog(t *testing.T, logs []*raft.Log) *raftlog.Log {
	t.Helper()
	l, err := raftlog.Open(t.TempDir(), raftlog.Options{Fail: func(err error) { t.Error(err) }})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	if len(logs) > 0 {
		require.NoError(t, l.StoreLogs(logs))
	}
	return l
}

// entries returns entries of term 2. The range of indexes includes both ends.
func entries(from, to uint64) (logs []*raft.Log) {
	for i := from; i <= to; i++ {
		logs = append(logs,
			&raft.Log{Index: i, Term: 2, Type: raft.LogCommand, Data: bytes.Repeat([]byte{byte(i)}, 100)})
	}
	return logs
}

// The follower is in term 5, and all entries in its log are of term 2.
func TestASnapshotThatEndsWithinTheLogIsNotInstalled(t *testing.T) {
	t.Parallel()
	const acknowledged, refused, toRaft = "acknowledged", "refused", "to Raft"
	for name, test := range map[string]struct {
		from, to uint64 // the log
		request  raft.InstallSnapshotRequest
		want     string
	}{
		"within the log": {
			11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 15, LastLogTerm: 2}, acknowledged,
		},
		"at its end": {
			11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 20, LastLogTerm: 2}, acknowledged,
		},
		"at its beginning": {
			11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 11, LastLogTerm: 2}, acknowledged,
		},
		"after its end":      {11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 21, LastLogTerm: 2}, toRaft},
		"for an empty log":   {1, 0, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 21, LastLogTerm: 2}, toRaft},
		"of other entries":   {11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 15, LastLogTerm: 3}, toRaft},
		"older than the log": {11, 20, raft.InstallSnapshotRequest{Term: 5, LastLogIndex: 10, LastLogTerm: 2}, refused},
		"of an old leader":   {11, 20, raft.InstallSnapshotRequest{Term: 4, LastLogIndex: 15, LastLogTerm: 2}, toRaft},
		"of a new leader":    {11, 20, raft.InstallSnapshotRequest{Term: 6, LastLogIndex: 15, LastLogTerm: 2}, toRaft},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr := newTestTransport(t, newTestLog(t, entries(test.from, test.to)))
			test.request.Configuration = testConfiguration
			snapshot, answers := strings.NewReader("the snapshot"), make(chan raft.RPCResponse, 1)
			tr.handle(t.Context(), raft.RPC{Command: &test.request, Reader: snapshot, RespChan: answers}, 5)
			if test.want == toRaft {
				request := <-tr.requests
				require.Equal(t, &test.request, request.Command)
				read, err := io.ReadAll(request.Reader)
				require.NoError(t, err)
				require.Equal(t, "the snapshot", string(read))
			}
			tr.tasks.close()
			switch test.want {
			case toRaft:
				require.Empty(t, answers)
			case acknowledged:
				answer := <-answers
				require.NoError(t, answer.Error)
				require.True(t, answer.Response.(*raft.InstallSnapshotResponse).Success)
			case refused:
				answer := <-answers
				require.ErrorIs(t, answer.Error, raftlog.ErrTruncated)
				require.ErrorContains(t, answer.Error, "entry 10, and the log begins at 11")
				require.False(t, answer.Response.(*raft.InstallSnapshotResponse).Success)
			}
			require.Zero(t, snapshot.Len(), "the next request follows on the same connection")
			require.Empty(t, tr.requests)
		})
	}
}

// slowLog is a log in memory. Each write waits until the test provides its result.
type slowLog struct {
	*raft.InmemStore
	outcome chan error
}

func (l slowLog) StoreLogs([]*raft.Log) error { return <-l.outcome }

// A node that has just lost leadership may still be writing entries. Raft must not tell the new
// leader about them before they are on disk.
func TestANewLeaderWaitsForOurOwnWrites(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		command any
		waits   bool
	}{
		"entries":    {&raft.AppendEntriesRequest{Term: 6, PrevLogEntry: 5, Entries: entries(6, 6)}, true},
		"no entries": {&raft.AppendEntriesRequest{Term: 6, PrevLogEntry: 5}, true},
		"a snapshot": {
			&raft.InstallSnapshotRequest{Term: 6, LastLogIndex: 9, Configuration: testConfiguration}, true,
		},
		"a vote":          {&raft.RequestVoteRequest{Term: 6}, false},
		"a leader's exit": {&raft.TimeoutNowRequest{}, false},
	} {
		for outcome, err := range map[string]error{"written": nil, "not written": errors.New("input/output error")} {
			t.Run(name+" "+outcome, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					slow := slowLog{raft.NewInmemStore(), make(chan error, 1)}
					tr := newTestTransport(t, nil)
					tr.group.Writes = raftlog.NewAsync(slow)
					tr.group.Writes.Start(func() bool { return true })
					require.NoError(t, tr.group.Writes.StoreLogs(entries(4, 5)))
					go tr.handle(t.Context(), raft.RPC{Command: test.command, Reader: strings.NewReader("")}, 5)
					synctest.Wait()
					require.Equal(t, test.waits, len(tr.requests) == 0)
					slow.outcome <- err
					synctest.Wait()
					require.Equal(t, !test.waits || err == nil, len(tr.requests) == 1)
				})
			})
		}
	}
}

// Raft's shutdown doesn't wait for the goroutines that respond to heartbeats. Close must wait for
// them, because the log is closed afterwards.
func TestCloseWaitsForHeartbeats(t *testing.T) {
	t.Parallel()
	layer := transport.RaftLayer{Streams: transport.NewStreams("the test")}
	_, cancel := context.WithCancel(t.Context())
	tr := &raftTransport{NetworkTransport: raft.NewNetworkTransport(layer, 1, time.Second, io.Discard), cancel: cancel}
	begun, finish, answered := make(chan struct{}), make(chan struct{}), false
	heartbeat := tr.stopOnClose(func(raft.RPC) {
		close(begun)
		<-finish
		answered = true
	})
	go heartbeat(raft.RPC{})
	<-begun
	closed := make(chan error, 1)
	go func() { closed <- tr.Close() }()
	select {
	case err := <-closed:
		require.Fail(t, "a heartbeat is being answered", "%v", err)
	case <-time.After(50 * time.Millisecond):
	}
	close(finish)
	require.NoError(t, <-closed)
	require.True(t, answered)
	heartbeat(raft.RPC{}) // has no effect after Close; otherwise, it would close begun again and panic
}

// The follower has entries 11 to 15 from a leader whose term ended before they were committed. The
// new leader has different entries at these indexes, and sends the first of them.
func TestOnlyEntriesThatTheLeaderHasSentAreCommitted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		entries                    []*raft.Log
		leaderCommits, wantCommits uint64
	}{
		"the leader has committed more": {entries(11, 12), 15, 12},
		"no entries":                    {nil, 15, 10},
		"the leader has committed less": {entries(11, 12), 9, 9},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr := newTestTransport(t, nil)
			tr.handle(t.Context(), raft.RPC{Command: &raft.AppendEntriesRequest{
				Term: 2, PrevLogEntry: 10, PrevLogTerm: 2, Entries: test.entries, LeaderCommitIndex: test.leaderCommits,
			}}, 2)
			require.Equal(t, test.wantCommits, (<-tr.requests).Command.(*raft.AppendEntriesRequest).LeaderCommitIndex)
		})
	}
}
