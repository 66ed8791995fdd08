package scenarios

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// This is the counterpart of TestEachPairCutOff: with the handover, the follower's clients are served too. Only n1
// may hand over, so that a busy machine can't make another node begin the wait of ten minutes.
func TestALeaderThatCannotReachAFollowerHandsOver(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := rig.New(t, nodetest.Program(t), cluster.Options{Links: true})
	leader, follower, third := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	rig.Spec(leader).DisableSlowHandover = false
	require.NoError(t, c.Start(ctx))
	links, err := c.Links(ctx)
	require.NoError(t, err)
	require.NoError(t, c.Await(ctx, "n1 to lead", func(ctx context.Context) error {
		_, err := third.Client().TransferLeadership(ctx, leader.Name())
		return err
	}))

	links.Cut(leader, follower)
	require.NoError(t, c.Await(ctx, "n3 to lead, and to name the link", func(ctx context.Context) error {
		view, err := third.Client().Cluster(ctx)
		if err != nil {
			return err
		}
		if view.Leader == follower.Name() { // after an election on a busy machine
			_, _ = third.Client().TransferLeadership(ctx, third.Name())
		}
		if view.Leader != third.Name() || !strings.Contains(view.Health.Advice, "no connection between n1 and n2") {
			return fmt.Errorf("its status is %+v", view.Health)
		}
		return nil
	}))
	for _, n := range c.Nodes() {
		require.NoError(t, c.Await(ctx, n.Name()+" to accept an event", func(ctx context.Context) error {
			_, err := n.Client().Publish(ctx, rig.Event("order", n.Name()))
			return err
		}))
	}
	require.NoError(t, c.Await(ctx, "the gauge", func(context.Context) error {
		if rig.Metric(t, follower, "oncelog_node_slow") == 0 {
			return errors.New("it is 0")
		}
		return nil
	}))
	var stats oncelog.Stats
	require.NoError(t, c.Await(ctx, "n2 to serve a read", func(ctx context.Context) (err error) {
		stats, err = rig.Stats(ctx, follower, oncelog.Linearizable)
		return err
	}))
	require.EqualValues(t, 3, stats.Unique)
}
