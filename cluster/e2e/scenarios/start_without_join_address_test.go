package scenarios

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
)

// All nodes have the same single address to join, and all lose power. The node at that address
// doesn't return.
func TestNodesFindEachOtherWithoutTheNodeThatIntroducedThem(t *testing.T) {
	inBubble(t, cluster.Options{}, testNodesFindEachOtherWithoutTheNodeThatIntroducedThem)
}

func testNodesFindEachOtherWithoutTheNodeThatIntroducedThem(t *testing.T, c *simulated.Cluster) {
	ctx := t.Context()
	require.NoError(t, c.Stop(ctx))
	a, b := c.Nodes()[1], c.Nodes()[2]
	for _, n := range []*cluster.Node{a, b} {
		rig.Spec(n).Join = []string{c.Nodes()[0].Addresses().Gossip}
	}
	require.NoError(t, errors.Join(a.Start(), b.Start()))
	require.NoError(t, c.Await(ctx, "the nodes to see each other", func(ctx context.Context) error {
		return errors.Join(rig.CheckSees(ctx, a, b, oncelog.Alive), rig.CheckSees(ctx, b, a, oncelog.Alive))
	}))
}
