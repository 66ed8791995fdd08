package consume

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// Workers that were waiting at a node that is now down have switched to other nodes. The consumer
// must not keep lanes free for them.
func TestMembersAtADeadNodeHaveNoShare(t *testing.T) {
	t.Parallel()
	now := time.Now()
	waiting := membership.Status{Waiting: map[string]int{"c": 1}}
	answers := map[uuid.UUID]membership.Answer{{1}: {Status: waiting, At: now}, {2}: {Status: waiting, At: now.Add(-time.Minute)}}
	k := lonely{fake: part.Funcs{AnswersFunc: func() map[uuid.UUID]membership.Answer { return answers }}}
	k.Keeper = &Keeper{Cluster: &k.fake}
	share, _ := k.share(&consumer.Consumer{Name: "c", Lanes: make([]consumer.Lane, 16)}, "m")
	require.Equal(t, 8, share)
}

// If all lanes advance at the same pace, the workers need the same part of the log, and each node
// reads it once.
func TestAWorkerWithFewerLanesGetsFewerEvents(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish(slices.Repeat([]string{"order"}, 1500)...)
	k.put(oncelog.ConsumerSettings{Lanes: 3})
	alone := k.fake.AnswersFunc
	k.fake.AnswersFunc = func() map[uuid.UUID]membership.Answer {
		answers := maps.Clone(alone())
		answers[uuid.UUID{2}] = membership.Answer{Status: membership.Status{Waiting: map[string]int{"c": 1}}, At: time.Now()}
		return answers
	}
	got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "two lanes", Limit: 300})
	require.NoError(t, err)
	require.Len(t, got.Events, 300)
	k.fake.AnswersFunc = alone
	got, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "one lane", Limit: 300})
	require.NoError(t, err)
	require.Len(t, got.Events, 150)
	got, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "one lane", Limit: 80})
	require.NoError(t, err)
	require.Len(t, got.Events, 80, "a small claim stays as it is")
}

// The log's own time may stop. If a node's estimate kept advancing, the node would request the same
// lanes over and over.
func TestTheEstimateFollowsTheLog(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.seen = k.seen.Add(-time.Hour)
	k.changed([]string{"c"}) // called for an entry with the same time
	require.Less(t, k.now(), uint64(time.Hour/time.Millisecond))
}

// A failed event is paused, even if nothing was written for longer than the pause before. A plan
// that ignores the pause is rejected, and costs an additional entry.
func TestAFailureAndTheNextClaimAreOneEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k := newKeeper(t)
		k.publish(slices.Repeat([]string{"order"}, 10)...)
		k.put(oncelog.ConsumerSettings{})
		ack := &wire.Ack{Failed: []wire.Failure{{ID: 1}}}
		ack.Claim, _ = k.claim(wire.ClaimRequest{Limit: 1})
		const quiet = 1100 * time.Millisecond // longer than the first pause
		k.clock, k.seen = k.clock+uint64(quiet.Milliseconds()), k.seen.Add(-quiet)
		var entries [][]raftfsm.Operation
		k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
			entries = append(entries, operations)
			return k.operate(ctx, operations...)
		}
		_, ids := k.claim(wire.ClaimRequest{Ack: ack})
		require.NotEmpty(t, ids, "those of other lanes")
		require.NotContains(t, ids, uint64(1))
		require.Len(t, entries, 1)
		require.Len(t, entries[0], 2, "the failure and the claim")
	})
}

// Some programs create a consumer with a new name at each start, and remove it later. This must not
// use up memory.
func TestNothingIsKeptOfARemovedConsumer(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	_, err := k.measure(t.Context(), &consumer.Consumer{Name: "c"}, true, k.soon())
	require.NoError(t, err)
	require.Len(t, k.lags, 1)
	k.changed([]string{"c"}) // the state no longer contains it
	require.Empty(t, k.lags)
}

// A worker that missed a response retries its ack, and then waits for events. While it waits, other
// workers end claims until the consumer forgets that ack. The worker must not get an error.
func TestARepeatedAckStaysValidWhileItsWorkerWaits(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{})
	work := func() wire.Ack {
		k.publish("order")
		number, ids := k.claim(wire.ClaimRequest{})
		ack := wire.Ack{Claim: number, Through: ids[0]}
		_, err := k.Ack(t.Context(), "c", ack)
		require.NoError(t, err)
		return ack
	}
	repeated := work()
	line := k.join("c", "first in line")
	line.turn <- struct{}{}
	claimed := make(chan error, 1)
	var got wire.Claimed
	go func() {
		var err error
		got, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "waiting", Ack: &repeated, Wait: oncelog.MaxClaimWait})
		claimed <- err
	}()
	require.Eventually(t, func() bool { return k.Waiting()["c"] == 2 }, time.Minute, time.Millisecond)
	k.leave("c", "first in line", line)

	for k.FSM.Consumers().Find("c").EndedWell(repeated.Claim, sumOf(&repeated)) {
		work()
	}
	k.publish("order")
	<-line.turn
	require.NoError(t, <-claimed)
	require.Len(t, got.Events, 1)
}
