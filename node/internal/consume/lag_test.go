package consume

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
)

func TestConsumersThatNeedSomebodyAreFirst(t *testing.T) {
	t.Parallel()
	now := time.Now()
	all := []oncelog.Consumer{
		{Name: "busy", Oldest: now.Add(-time.Second)},
		{Name: "idle"},
		{Name: "dead", Dead: 1},
		{Name: "failing", Failing: 1, Oldest: now.Add(-time.Second)},
		{Name: "later", Oldest: now.Add(-2 * time.Minute)},
		{Name: "slow", Oldest: now.Add(-time.Hour)},
		{Name: "stuck", Blocked: blockedByDead},
	}
	sortByNeed(all, now)
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	require.Equal(t, []string{"stuck", "failing", "dead", "slow", "later", "busy", "idle"}, names)
}

// A consumer can be moved or shown no matter how long counting its backlog takes. Each response
// continues the count, until the result is exact.
func TestALongBacklogIsCountedBitByBit(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.readTime = 0
	k.publish(many()...)
	k.put(oncelog.ConsumerSettings{})
	hurry, cancel := context.WithCancel(t.Context())
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		defer cancel() // the time of the request is over when the log has the change
		return k.operate(ctx, operations...)
	}
	c, err := k.SeekConsumer(hurry, "c", 10)
	require.NoError(t, err)
	require.True(t, c.LagIsPartial)
	require.Positive(t, c.Lag)
	require.Less(t, c.Lag, uint64(others-10))
	for c.Lag < others-10 {
		require.Equal(t, uint64(10), c.Done)
		before := c.Lag
		c, err = k.Consumer(t.Context(), "c")
		require.NoError(t, err)
		require.Greater(t, c.Lag, before)
	}
	require.Equal(t, uint64(others-10), c.Lag)
	k.publish("other")
	all, err := k.Consumers(hurry)
	require.NoError(t, err)
	require.Len(t, all, 1)
	c, err = k.Consumer(t.Context(), "c")
	require.NoError(t, err)
	require.Equal(t, uint64(others-9), c.Lag)

	k.readTime = maxReadTime
	k.trim("other")
	k.publish("other")
	c, err = k.Consumer(t.Context(), "c")
	require.NoError(t, err)
	require.Equal(t, uint64(2), c.Lag, "without what retention has removed")

	c, err = k.SeekConsumer(t.Context(), "c", oncelog.Newest)
	require.NoError(t, err)
	require.Zero(t, c.Lag)
	require.Equal(t, uint64(others+2), c.Done)
}

func TestOnlyAnEventThatIsDoneSetsLastDone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ack    wire.Ack
		isDone bool
	}{
		"a renewal":          {wire.Ack{}, false},
		"a release":          {wire.Ack{Release: true}, false},
		"a failure":          {wire.Ack{Failed: []wire.Failure{{ID: 1}}}, false},
		"a dead letter":      {wire.Ack{Failed: []wire.Failure{{ID: 1, GiveUp: true}}}, false},
		"lanes go back":      {wire.Ack{Keep: []int{0}, Member: "m"}, false},
		"one event":          {wire.Ack{Events: []uint64{1}}, true},
		"one before failing": {wire.Ack{Events: []uint64{1}, Failed: []wire.Failure{{ID: 4}}}, true},
		"all events":         {wire.Ack{Through: 6}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := withThreeLanes(t, 0)
			got := k.claimAs("m", 0)
			c.ack.Claim = got.Claim
			if c.ack.Keep != nil {
				c.ack.Keep = []int{got.Events[0].Lane}
			}
			k.mustAck(c.ack)
			done := k.state().LastDone
			require.Equal(t, c.isDone, !done.IsZero())
			require.Equal(t, done, k.seek(oncelog.Newest).LastDone)
		})
	}
}

// A node with an earlier version doesn't know the time, and must have the same digest.
func TestLastDoneIsNotPartOfTheReplicatedState(t *testing.T) {
	t.Parallel()
	k := withDeadLetters(t)
	number, _ := k.claim(wire.ClaimRequest{Dead: true})
	k.mustAck(wire.Ack{Claim: number, Events: []uint64{1}})
	require.NotZero(t, k.state().LastDone)

	c := *k.FSM.Consumers().Find("c")
	encoded := c.Encode()
	c.LastDone = 0
	require.Equal(t, encoded, c.Encode())
}
