package consensus

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/raftlog"
)

// A late heartbeat of the old leader reaches a candidate while it writes its next term to a slow
// disk. Raft's handler for heartbeats would write the old term after the new one.
func TestALateHeartbeatDoesNotTakeBackACandidatesTerm(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, _ *simWorld, leader *simNode, others []*simNode) {
		const slowWrite = 30 * time.Millisecond
		old := leader.group.CurrentTerm()
		heartbeat := raft.AppendEntriesRequest{RPCHeader: header, Term: old}
		heartbeat.ID, heartbeat.Addr = []byte(leader.id.String()), []byte(leader.address())
		var begun atomic.Bool
		var response raft.AppendEntriesResponse
		sent := make(chan error)
		for i, n := range others {
			n.stop() // leaves the election to Raft's timeouts: a takeover ignores heartbeats
			via, id := others[1-i].group.Transport.NetworkTransport, raft.ServerID(n.id.String())
			n.disk.beforeTerm.Store(new(func() {
				if !begun.Swap(true) {
					go func() { sent <- via.AppendEntries(id, n.address(), &heartbeat, &response) }()
					time.Sleep(slowWrite / 2)
				}
				time.Sleep(slowWrite)
			}))
		}
		leader.kill()
		require.NoError(t, <-sent)
		require.False(t, response.Success)
		require.Greater(t, response.Term, old)
	})
}

// A follower can become a candidate just after a heartbeat was passed to Raft's handler. Its next
// term must wait for the handler, which may then write the old term again.
func TestANewTermWaitsForAHeartbeatInProgress(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, _ *simWorld, _ *simNode, others []*simNode) {
		g := others[0].group
		term := g.CurrentTerm()
		tr := &raftTransport{group: g, terms: &termStore{StableStore: raft.NewInmemStore()}}
		require.NoError(t, tr.terms.SetUint64(raftlog.TermKey, term))
		tr.heartbeat = func(raft.RPC) {
			require.False(t, tr.terms.steady.TryLock(), "a term can begin")
			require.NoError(t, tr.terms.SetUint64(raftlog.TermKey, term))
		}
		require.True(t, tr.bypass(raft.RPC{}, term))

		require.NoError(t, tr.terms.SetUint64(raftlog.TermKey, term+1))
		require.False(t, tr.bypass(raft.RPC{}, term), "Raft still shows the old term, but is writing the next one")
	})
}
