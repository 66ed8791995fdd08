package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// All nodes have the same single address to join, and all lose power. The node at that address
// doesn't return.
func TestNodesFindEachOtherWithoutTheNodeThatIntroducedThem(t *testing.T) {
	nodetest.SkipShort(t)
	t.Parallel()
	ctx := t.Context()
	c, err := StartInProcess(ctx, Options{Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	require.NoError(t, c.Stop(ctx))
	a, b := c.nodes[1], c.nodes[2]
	for _, n := range []*Node{a, b} {
		n.spec.Join = []string{c.nodes[0].Addresses().Gossip}
	}
	require.NoError(t, errors.Join(a.Start(), b.Start()))
	require.NoError(t, c.Await(ctx, "the nodes to see each other", func(ctx context.Context) error {
		return errors.Join(a.sees(ctx, b, oncelog.Alive), b.sees(ctx, a, oncelog.Alive))
	}))
}
