package consensus

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

// replacingTransport takes long for a snapshot, and then sends another body, as sendCopy does.
type replacingTransport struct{ *raft.InmemTransport }

func (t replacingTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, _ io.Reader,
) error {
	time.Sleep(time.Minute)
	short := *request
	short.Size = int64(len(raftfsm.SentAhead))
	return t.InmemTransport.InstallSnapshot(id, to, &short, response, strings.NewReader(raftfsm.SentAhead))
}

type restoringFSM struct {
	raft.MockFSM
	bodies chan string
}

func (f *restoringFSM) Restore(r io.ReadCloser) error {
	body, err := io.ReadAll(r)
	f.bodies <- string(body)
	return err
}

func TestRaftLetsATransportReplaceTheBodyOfASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bodies := make(chan string, 10)
		start := func(id raft.ServerID) (*raft.Raft, *raft.InmemTransport) {
			_, transport := raft.NewInmemTransport(raft.ServerAddress(id))
			c, log := raft.DefaultConfig(), raft.NewInmemStore()
			c.LocalID, c.Logger, c.TrailingLogs = id, hclog.NewNullLogger(), 0
			r, err := raft.NewRaft(c, &restoringFSM{bodies: bodies}, log, log, raft.NewInmemSnapshotStore(), replacingTransport{transport})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, r.Shutdown().Error()) })
			return r, transport
		}
		follower, to := start("follower")
		leader, from := start("leader")
		from.Connect("follower", to)
		require.NoError(t, leader.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "leader", Address: "leader"}}}).Error())
		require.True(t, <-leader.LeaderCh())
		require.NoError(t, leader.Apply([]byte("the state"), 0).Error())
		require.NoError(t, leader.Snapshot().Error())
		require.NoError(t, leader.AddNonvoter("follower", "follower", 0, 0).Error())
		time.Sleep(3 * time.Minute)
		require.Len(t, bodies, 1)
		require.Equal(t, raftfsm.SentAhead, <-bodies)
		require.Equal(t, leader.LastIndex(), follower.AppliedIndex())
	})
}

// skipSnapshot only compares the snapshot's last entry with the log. The entries after it may differ
// from the leader's.
func TestRaftCountsAnAcknowledgedSnapshotOnlyUpToItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newBareFollower(t)
		f.install(10, true)
		other := f.joinOther()
		f.timeoutNow()
		respond(<-other, &raft.RequestVoteResponse{Term: nextTerm, Granted: true}, nil)
		rpc := <-other
		for ; rpc.Reader == nil; rpc = <-other { // Raft goes back in its log until it needs the snapshot
			rpc.Respond(&raft.AppendEntriesResponse{Term: nextTerm, NoRetryBackoff: true}, nil)
		}
		require.EqualValues(t, 10, rpc.Command.(*raft.InstallSnapshotRequest).LastLogIndex)
		rpc.Respond(&raft.InstallSnapshotResponse{Term: nextTerm, Success: true}, nil)
		synctest.Wait()
		require.LessOrEqual(t, f.CommitIndex(), uint64(10))

		next := (<-other).Command.(*raft.AppendEntriesRequest)
		require.EqualValues(t, 10, next.PrevLogEntry)
		require.Len(t, next.Entries, 2)
	})
}
