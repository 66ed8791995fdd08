package consume

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
)

// withThreeLanes returns a keeper whose events 1 and 4, 2 and 5, and 3 and 6 share a lane.
func withThreeLanes(t *testing.T, attempts int) *lonely {
	t.Helper()
	k := newKeeper(t)
	k.publish("a", "b", "c", "a", "b", "c")
	k.put(oncelog.ConsumerSettings{Key: "topic", Lanes: oncelog.MaxLanes, MaxAttempts: attempts})
	return k
}

func (l *lonely) claimAs(member string, limit int) wire.Claimed {
	l.t.Helper()
	got, err := l.Claim(l.t.Context(), "c", wire.ClaimRequest{Member: member, Limit: limit})
	require.NoError(l.t, err)
	return got
}

func (l *lonely) mustAck(a wire.Ack) wire.Acked {
	l.t.Helper()
	acked, err := l.Ack(l.t.Context(), "c", a)
	require.NoError(l.t, err)
	return acked
}

func positions(c wire.Claimed) (ids []uint64) {
	for _, e := range c.Events {
		ids = append(ids, e.ID)
	}
	return ids
}

func TestKeepGivesTheOtherLanesBack(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	slow := k.claimAs("slow", 0)
	keep := wire.Ack{Claim: slow.Claim, Events: []uint64{1}, Keep: []int{slow.Events[1].Lane}, Member: "slow"}
	kept := k.mustAck(keep)
	require.Greater(t, kept.Claim, slow.Claim)
	require.Equal(t, 2, kept.Left)

	other := k.claimAs("other", 0)
	require.Equal(t, []uint64{3, 4, 6}, positions(other))
	for _, e := range other.Events {
		require.Equal(t, 1, e.Attempt)
		require.False(t, e.Redelivered)
	}
	require.Equal(t, kept, k.mustAck(keep), "a retry after a lost response")
	require.Zero(t, k.mustAck(wire.Ack{Claim: kept.Claim, Events: []uint64{1, 2, 5}}).Left)
	require.EqualValues(t, 3, k.state().Lag)
}

// A worker would take the events of such a claim for its own, and acknowledge events that it never got.
func TestKeepDoesNotReturnAnotherClaim(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	first := k.claimAs("m", 0)
	second := k.claimAs("m", 0)
	keep := wire.Ack{Claim: first.Claim, Keep: []int{first.Events[0].Lane}, Member: "m"}
	_, err := k.Ack(t.Context(), "c", keep)
	require.ErrorIs(t, err, oncelog.ErrClaimLost)

	keep.Claim, keep.Member = second.Claim, "another"
	_, err = k.Ack(t.Context(), "c", keep)
	require.ErrorIs(t, err, oncelog.ErrInvalid)
}

func TestKeepSurvivesALaneThatMoves(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	got := k.claimAs("m", 0)
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		if len(operations) > 1 && k.state().Lag == 6 { // a late renewal overtakes the entry
			k.mustAck(wire.Ack{Claim: got.Claim, Events: []uint64{1}})
		}
		return k.operate(ctx, operations...)
	}
	kept := k.mustAck(wire.Ack{Claim: got.Claim, Keep: []int{got.Events[0].Lane}, Member: "m"})
	require.Greater(t, kept.Claim, got.Claim)
	require.Equal(t, 1, kept.Left)
}

func TestKeepLeavesAClaimThatCannotBeReplaced(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	got := k.claimAs("m", 0)
	k.put(oncelog.ConsumerSettings{Topics: []string{"a", "b"}})
	kept := k.mustAck(wire.Ack{Claim: got.Claim, Keep: []int{got.Events[0].Lane}, Member: "m"})
	require.Equal(t, got.Claim, kept.Claim)
	require.Positive(t, kept.Left)
}

func TestAWorkerWithSeveralClaimsCountsOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		members []string
		most    int
	}{
		"derived names":   {[]string{"w", wire.MemberOf("w", 2), wire.MemberOf("w", 3)}, 128},
		"users' own ones": {[]string{"w", "w+2", "w/3"}, 64},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := withThreeLanes(t, 0)
			for _, member := range c.members {
				require.Len(t, k.claimAs(member, 1).Events, 1)
			}
			waiting := wire.MemberOf("w", 4)
			defer k.leave("c", waiting, k.join("c", waiting))
			require.Zero(t, k.Waiting()["c"], "the other nodes count its claims")
			_, most := k.share(k.FSM.Consumers().Find("c"), "new")
			require.Equal(t, c.most, most)
		})
	}
}

func TestARetryWithLimitedAttemptsWaitsForTheWorkersOtherClaims(t *testing.T) {
	t.Parallel()
	for attempts, isLimited := range map[int]bool{3: true, oncelog.NoLimit: false} {
		k := withThreeLanes(t, attempts)
		slow := k.claimAs("w", 1)
		require.Equal(t, new(false), slow.Alone)
		second := wire.MemberOf("w", 2)
		k.mustAck(wire.Ack{Claim: k.claimAs(second, 1).Claim, Failed: []wire.Failure{{ID: 2}}})
		k.clock += 1000
		k.mustAck(wire.Ack{Claim: slow.Claim}) // moves the log's own time past the pause

		retry := k.claimAs(second, 0)
		require.Equal(t, new(isLimited), retry.Alone)
		if isLimited {
			require.Zero(t, retry.Claim)
			k.mustAck(wire.Ack{Claim: slow.Claim, Through: 1, Release: true})
			retry = k.claimAs(second, 0)
			require.Equal(t, new(true), retry.Alone)
		}
		require.Equal(t, []uint64{2}, positions(retry))
		require.True(t, retry.Events[0].Redelivered)
	}
}

func TestEventsOfALostClaimAreMarked(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]string{"after the lease": "other", "after a restart with the same name": "m"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := withThreeLanes(t, 0)
			require.False(t, slices.ContainsFunc(k.claimAs("m", 2).Events, func(e oncelog.Delivery) bool { return e.Redelivered }))
			if next != "m" {
				k.clock += uint64(oncelog.DefaultLease.Milliseconds())
				k.put(oncelog.ConsumerSettings{}) // moves the log's own time
			}
			var marked []uint64
			for got := k.claimAs(next, 0); got.Claim > 0; got = k.claimAs(next, 0) {
				for _, e := range got.Events {
					require.Equal(t, 1, e.Attempt)
					if e.Redelivered {
						marked = append(marked, e.ID)
					}
				}
				k.mustAck(wire.Ack{Claim: got.Claim, Through: got.Through})
			}
			require.Equal(t, []uint64{1, 2}, marked)
		})
	}
}

// The log that was recovered may have lost the claims of its last moments.
func TestEventsFromBeforeARecoveryAreMarked(t *testing.T) {
	t.Parallel()
	k, old := withThreeLanes(t, 0), uuid.New()
	k.apply(raft.LogCommand, raftfsm.EncodeOpen(old))
	k.apply(raft.LogCommand, raftfsm.EncodeOpen(raftfsm.Successor(old, k.FSM.Configuration())))
	k.publish("a")
	got := k.claimAs("m", 0)
	require.Len(t, got.Events, 7)
	for _, e := range got.Events {
		require.Equal(t, e.ID <= 6, e.Redelivered, e.ID)
	}
}

// The worker's new claim has only kept lanes, so it looks like the replacement that the late request asks for.
func TestALateKeepSkipsNothingAfterTheConsumerWentBack(t *testing.T) {
	t.Parallel()
	seek := func(k *lonely) { k.seek(0) }
	recreate := func(k *lonely) {
		require.NoError(k.t, k.RemoveConsumer(k.t.Context(), "c"))
		k.put(oncelog.ConsumerSettings{Lanes: 1})
	}
	for name, c := range map[string]struct {
		goBack func(*lonely)
		late   wire.Ack
		limit  int
	}{
		"through is within the new claim": {seek, wire.Ack{Through: 4}, 6},
		"through is after the new claim":  {seek, wire.Ack{Through: 4}, 2},
		"the ack only lists events":       {seek, wire.Ack{Events: []uint64{1, 2}}, 6},
		"the consumer was created again":  {recreate, wire.Ack{Through: 4}, 6},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := newKeeper(t)
			k.publish(slices.Repeat([]string{"a"}, 6)...)
			k.put(oncelog.ConsumerSettings{Lanes: 1})
			c.late.Claim, c.late.Keep, c.late.Member = k.claimAs("m", 0).Claim, []int{0}, "m"
			c.goBack(k)
			again := k.claimAs("m", c.limit)

			_, err := k.Ack(t.Context(), "c", c.late)
			require.ErrorIs(t, err, oncelog.ErrClaimLost)
			require.EqualValues(t, 6, k.state().Lag)
			require.Equal(t, c.limit, k.mustAck(wire.Ack{Claim: again.Claim}).Left, "the new claim is untouched")
		})
	}
}

func TestALateKeepDoesNotFinishEventsThatRetentionHasRemoved(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	for range 4 {
		k.publish("a")
	}
	k.put(oncelog.ConsumerSettings{Lanes: 1})
	late := wire.Ack{Claim: k.claimAs("m", 0).Claim, Through: 3, Keep: []int{0}, Member: "m"}
	k.seek(0)
	k.claimAs("m", 2)
	k.trim("a")
	_, err := k.Ack(t.Context(), "c", late)
	require.ErrorIs(t, err, oncelog.ErrClaimLost)
}

func TestARepeatedKeepWithThroughFindsItsReplacement(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	got := k.claimAs("m", 0)
	keep := wire.Ack{Claim: got.Claim, Through: 3, Events: []uint64{1, 2, 3}, Keep: []int{got.Events[3].Lane}, Member: "m"}
	kept := k.mustAck(keep)
	require.Greater(t, kept.Claim, got.Claim)
	require.Equal(t, kept, k.mustAck(keep))
}
