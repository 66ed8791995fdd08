package node

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/raftlog"
)

// A new node that never catches up gets no vote. So the cluster still tolerates the failure of one
// of the other three nodes.
func TestANewNodeThatIsBehindHasNoVote(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		newcomer := testNode(t, "n4", leader.c.GossipAddr)
		refused := new(atomic.Int64)
		refused.Store(1 << 40)
		newcomer.appends = func(l *raftlog.Log) raft.LogStore { return refusingLog{l, refused} }
		joining, err := New(newcomer)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, joining.Close()) })
		require.Eventually(t, func() bool {
			view, err := leader.service().Cluster(t.Context())
			return err == nil && slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.Name == "n4" }) && refused.Load() < 1<<40
		}, time.Minute, 10*time.Millisecond, "it has joined, and is sent the log")
		require.NoError(t, others[0].Close())
		_, err = others[1].publish(t.Context(), []oncelog.Event{someEvent("without a fourth")})
		require.NoError(t, err)
		view, err := leader.service().Cluster(t.Context())
		require.NoError(t, err)
		for _, m := range view.Nodes {
			require.Equal(t, m.Name == "n4", m.Role == oncelog.Nonvoter, m.Name)
		}
	})
}
