package consume

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// others is the number of events that many publishes. They fill several MiB, and a search without
// any time ends after one.
const others = 1 << 16

// many returns the topics for many events that the consumer doesn't select.
func many() []string { return slices.Repeat([]string{"other"}, others) }

// A request can time out before a node has found an event among many others. The next request must
// not start at the same place, because no request would ever reach the event.
func TestAClaimThatReadsForLongKeepsItsProgress(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.readTime = 0
	k.publish(many()...)
	k.publish("rare")
	k.put(oncelog.ConsumerSettings{Source: "rare"})
	ctx, cancel := context.WithCancel(t.Context())
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		defer cancel()
		return k.operate(ctx, operations...)
	}
	_, err := k.Claim(ctx, "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, context.Canceled)
	state := k.FSM.Consumers()
	for _, lane := range state.Find("c").Lanes {
		require.Positive(t, lane.Done)
		require.Less(t, lane.Done, uint64(others))
	}
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{others + 1}, ids)
}

// A worker gets the events that were found in time. It can report its progress, no matter how long
// its claim is.
func TestAClaimHandsOutWhatItHas(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("rare", "rare", "rare")
	k.publish(many()...)
	k.publish("rare")
	k.put(oncelog.ConsumerSettings{Source: "rare", Lanes: 1})
	number, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 2, 3, others + 4}, ids)
	k.readTime = 0
	done, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Events: []uint64{1}})
	require.NoError(t, err)
	require.Equal(t, 3, done.Left)
	clear(k.windows) // otherwise, this node would need no time
	number, ids = k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{2, 3}, ids)
	_, ids = k.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: number, Through: 3}})
	require.Equal(t, []uint64{others + 4}, ids)
}

// If a consumer starts with the events that retention has kept, earlier removals don't count as
// missing, even in a long read.
func TestALongReadMissesNothingFromBefore(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish(many()...)
	k.publish("trimmed")
	k.publish("trimmed", "rare")
	k.trim("trimmed")
	k.put(oncelog.ConsumerSettings{Source: "rare"})
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{others + 3}, ids)
}

// While a node searches for the next events, the last claim must not expire: its ack isn't in the
// log yet.
func TestALongReadLosesNoLease(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("a", "a")
	k.put(oncelog.ConsumerSettings{Lease: time.Second})
	ack := &wire.Ack{}
	ack.Claim, _ = k.claim(wire.ClaimRequest{Limit: 1})
	renewed, once := make(chan struct{}), sync.Once{}
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		if a, err := consumer.DecodeAck(operations[0].Argument); err == nil && a.Claim == ack.Claim && !a.All && !a.Release {
			once.Do(func() { close(renewed) })
		}
		return k.operate(ctx, operations...)
	}
	k.fake.AnswersFunc = func() map[uuid.UUID]membership.Answer { // a plan calls this function
		select {
		case <-renewed:
		case <-time.After(time.Minute):
			t.Error("the claim was not renewed")
		}
		return nil
	}
	_, ids := k.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: ack.Claim, Through: 1}})
	require.Equal(t, []uint64{2}, ids)
}

// A renewal that outlived its request could use the store after the node, or a test, has closed it.
func TestARenewalEndsWithItsRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		k := newKeeper(t)
		var isRenewing atomic.Bool
		k.fake.ProposeFunc = func(ctx context.Context, _ ...raftfsm.Operation) (uint64, error) {
			isRenewing.Store(true)
			defer isRenewing.Store(false)
			<-ctx.Done()
			time.Sleep(time.Millisecond)
			return 0, ctx.Err()
		}
		stop := k.renewDuring(t.Context(), "c", &wire.Ack{Claim: 1})
		time.Sleep(2 * renewInterval)
		require.True(t, isRenewing.Load())
		stop()
		require.False(t, isRenewing.Load())
	})
}
