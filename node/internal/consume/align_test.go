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

// withSlowLane returns a keeper, and a claim for event 1 of the topic "a". Another worker has since finished the events 2
// and 3 of the topic "b".
func withSlowLane(t *testing.T) (*lonely, wire.Claimed) {
	t.Helper()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{Key: "topic", Lanes: oncelog.MaxLanes})
	k.publish("a")
	slow := k.claimAs("slow", 0)
	k.publish("b")
	k.publish("b")
	quick := k.claimAs("quick", 0)
	k.mustAck(wire.Ack{Claim: quick.Claim, Through: quick.Through})
	return k, slow
}

func TestTheLastAckMovesAllLanesPastTheSettledEvents(t *testing.T) {
	t.Parallel()
	k, slow := withSlowLane(t)
	k.mustAck(wire.Ack{Claim: slow.Claim, Through: slow.Through})
	k.publish("b")
	k.trim("b")
	require.Equal(t, []uint64{4}, positions(k.claimAs("next", 0)))
}

func TestALaneStaysBeforeARealGap(t *testing.T) {
	t.Parallel()
	k, slow := withSlowLane(t)
	k.publish("a")
	k.publish("a", "b")
	quick := k.claimAs("quick", 0)
	k.mustAck(wire.Ack{Claim: quick.Claim, Through: quick.Through})
	k.trim("a")
	k.mustAck(wire.Ack{Claim: slow.Claim, Through: slow.Through})
	_, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "next"})
	require.ErrorIs(t, err, oncelog.ErrTrimmed, "nobody has processed event 4")
}

// A lane that waits for a retry isn't part of any plan, so only the end of the last claim can move it.
func TestARequestThatGetsNoEventsMovesAWaitingLane(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{Key: "topic", Lanes: oncelog.MaxLanes})
	k.publish("b")
	k.publish("a")
	k.publish("b")
	ack := &wire.Ack{Events: []uint64{1, 3}, Failed: []wire.Failure{{ID: 2, Retry: new(time.Minute)}}}
	ack.Claim, _ = k.claim(wire.ClaimRequest{})
	_, ids := k.claim(wire.ClaimRequest{Ack: ack})
	require.Empty(t, ids)
	k.trim("b")
	k.later()
	_, ids = k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{2}, ids)
}

// A follower gets the leader's response before it has applied the entry.
func TestAnAckThatLeavesNoLaneBehindDoesNotWaitForItsNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		k := newKeeper(t)
		k.put(oncelog.ConsumerSettings{})
		k.publish("a", "a")
		claim, ids := k.claim(wire.ClaimRequest{})
		k.fake.ProposeFunc = func(context.Context, ...raftfsm.Operation) (uint64, error) { return 1, nil }
		begun := time.Now()
		k.mustAck(wire.Ack{Claim: claim, Events: ids})
		require.Zero(t, time.Since(begun))
	})
}
