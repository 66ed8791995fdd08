package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Cuts off each pair of nodes from each other, in both directions and in one, while the third node
// reaches both. The nodes that the leader reaches must always accept events.
func TestEachPairCutOff(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t, "erasures")
		p.keepsSlowLeaders = true
		s := newSimulation(t, p)
		s.found()
		s.run(t, func(context.Context) {
			for _, third := range s.nodes.Nodes() {
				pair := s.others(third)
				s.cutPair(pair[0], pair[1], s.cut)
				s.cutPair(pair[0], pair[1], s.silence)
				s.cutPair(pair[1], pair[0], s.silence)
			}
		})
		s.requireWhole(t)
	})
}

// cutPair cuts off two nodes from each other until the nodes that the leader reaches have accepted
// events, and requires that the cluster recovers.
func (s *simulation) cutPair(a, b *cluster.Node, cut func(a, b *cluster.Node)) {
	s.t.Helper()
	cut(a, b)
	time.Sleep(2 * time.Second) // longer than Raft's timeouts
	apart := map[*cluster.Node]*cluster.Node{a: b, b: a}[s.leader()]
	for _, n := range s.others(apart) {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		require.True(s.t, s.newClient().isAcceptedBy(ctx, n), "%s accepts events while %s can't reach %s", n, a, b)
		cancel()
	}
	if apart != nil {
		ctx, cancel := context.WithTimeout(s.t.Context(), 500*time.Millisecond)
		defer cancel()
		require.False(s.t, s.newClient().isAcceptedBy(ctx, apart), "%s is cut off from the leader", apart)
	}
	s.heal()
	s.requireService()
}
