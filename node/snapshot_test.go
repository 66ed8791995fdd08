package node

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
)

// A follower has acknowledged ten entries. Its leader has lost the responses, and sends a snapshot
// that ends before these entries (hashicorp/raft#697). The follower must keep them. The test plays
// the leader, using the id of a node that is down.
func TestASnapshotThatEndsWithinTheLogLosesNothing(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	leader, others := leaderOf(t, nodes)
	follower := others[0]
	for i := range 5 {
		_, err := leader.publish(t.Context(), bulky(i*10, i*10+10))
		require.NoError(t, err)
	}
	awaitSameState(t, nodes)
	meta, stream, err := raftfsm.NewSnapshots(leader.group.Store).Open("")
	require.NoError(t, err)
	snapshot, err := io.ReadAll(stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	require.NoError(t, leader.Close())
	require.NoError(t, others[1].Close())
	// The leader may have handed over to the follower, which then appends entries until it notices
	// that it is alone.
	require.Eventually(t, func() bool { return follower.group.State() != raft.Leader }, time.Minute, time.Millisecond)

	leaderSide := raft.NewNetworkTransport(transport.RaftLayer{Streams: transport.NewStreams("the test"), Dialer: leader.dialer}, 1, 10*time.Second, io.Discard)
	defer func() { require.NoError(t, leaderSide.Close()) }()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID()), Addr: []byte(leader.raftAddr())}
	to := follower.group.Transport.LocalAddr()
	id, term := raft.ServerID(follower.ID()), follower.group.CurrentTerm()+100 // the follower may still stand for election
	last := follower.group.LastIndex()
	var previous raft.Log
	require.NoError(t, follower.group.Log.GetLog(last, &previous))
	prevTerm := previous.Term
	// send appends n entries, and marks everything except the log's last keep entries as committed.
	send := func(n, keep uint64) {
		request := &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: last, PrevLogTerm: prevTerm, LeaderCommitIndex: last + n - keep}
		for i := range n {
			request.Entries = append(request.Entries, &raft.Log{Index: last + i + 1, Term: term, Type: raft.LogNoop})
		}
		var response raft.AppendEntriesResponse
		require.NoError(t, leaderSide.AppendEntries(id, to, request, &response))
		require.True(t, response.Success)
		last, prevTerm = last+n, term
	}
	send(10, 8)
	var installed raft.InstallSnapshotResponse
	require.NoError(t, leaderSide.InstallSnapshot(id, to, &raft.InstallSnapshotRequest{
		RPCHeader: header, SnapshotVersion: meta.Version, Term: term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: int64(len(snapshot)),
	}, &installed, bytes.NewReader(snapshot)))
	require.True(t, installed.Success)
	send(1, 0)
	require.Eventually(t, func() bool { return follower.group.AppliedIndex() == last }, time.Minute, time.Millisecond)
	first, err := follower.group.Log.FirstIndex()
	require.NoError(t, err)
	for i := first; i <= last; i++ {
		var entry raft.Log
		require.NoError(t, follower.group.Log.GetLog(i, &entry), "entry %d of %d to %d", i, first, last)
	}
}
