package node

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// stopApplying makes a node's state machine wait until resume is called. The node still replicates the log.
func stopApplying(t *testing.T, n, leader *Node) (resume func()) {
	t.Helper()
	stopped, resumed := make(chan struct{}), make(chan struct{})
	wait := sync.OnceFunc(func() {
		close(stopped)
		<-resumed
	})
	n.group.FSM.OnConsumers(func([]string) { wait() }) // it's called at the end of an entry that changes a consumer
	_, _, err := leader.consumers.PutConsumer(t.Context(), "obstacle", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	<-stopped
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return resume
}

func TestAFollowerThatIsBehindChecksLimitsUnlessItLacksAChange(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		follower, ctx := others[0], t.Context()
		_, _, err := leader.meters.CreateMeter(ctx, tokensMeter)
		require.NoError(t, err)
		_, err = leader.local().Hold(ctx, usageHold("first", "bolt", 1, "100"))
		require.NoError(t, err)
		_, err = leader.Publish(ctx, usageEvent("first", "bolt", 1, ""))
		require.NoError(t, err)
		require.NoError(t, follower.group.CatchUp(ctx))

		resume := stopApplying(t, follower.Node, leader.Node)
		_, err = leader.Publish(ctx, usageEvent("unseen", "acme", 60, ""))
		require.NoError(t, err)
		_, err = follower.Publish(ctx, usageEvent("too much", "acme", 60, "100"))
		require.ErrorIs(t, err, oncelog.ErrOverLimit)
		_, err = follower.local().Hold(ctx, usageHold("fits", "acme", 40, "100"))
		require.NoError(t, err)

		_, err = leader.asCluster().Propose(ctx, raftfsm.NewSchema("usage", []byte(`{"required":["model"]}`)))
		require.NoError(t, err)
		time.Sleep(time.Second) // for this long, a node may check limits without knowing a change
		short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err = follower.Publish(short, usageEvent("no model", "cato", 1, "100"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "only be checked with a majority")

		resume()
		require.NoError(t, follower.group.CatchUp(ctx))
		_, err = follower.Publish(ctx, usageEvent("no model", "cato", 1, "100"))
		require.ErrorIs(t, err, oncelog.ErrInvalid)
	})
}
