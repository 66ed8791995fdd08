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

func (l *lonely) erase(ids ...uint64) {
	l.t.Helper()
	events, err := l.Store.PlanErasure(l.t.Context(), ids)
	require.NoError(l.t, err)
	_, err = l.operate(l.t.Context(), raftfsm.NewErasure(raftfsm.ErasurePlan{Events: events}))
	require.NoError(l.t, err)
}

// reportFailure reports that an event has failed, and asks for a long pause.
func (l *lonely) reportFailure(claim, id uint64, giveUp bool) {
	l.t.Helper()
	f := wire.Failure{ID: id, Reason: "the password is hunter2", GiveUp: giveUp}
	if !giveUp {
		f.Retry = new(time.Minute)
	}
	_, err := l.Ack(l.t.Context(), "c", wire.Ack{Claim: claim, Failed: []wire.Failure{f}, Release: true})
	require.NoError(l.t, err)
}

// requireNext checks that the next claim begins with the first attempt of an event, and that the
// consumer remembers no failure.
func (l *lonely) requireNext(id uint64) {
	l.t.Helper()
	got, err := l.Claim(l.t.Context(), "c", wire.ClaimRequest{Member: "next"})
	require.NoError(l.t, err)
	require.NotEmpty(l.t, got.Events)
	require.Equal(l.t, id, got.Events[0].ID)
	require.Equal(l.t, 1, got.Events[0].Attempt)
	c, err := l.Consumer(l.t.Context(), "c")
	require.NoError(l.t, err)
	require.Zero(l.t, c.Dead+c.Failing)
	require.Equal(l.t, l.Store.LastID()-id+1, c.Lag)
	entries, err := l.Store.Metadata()
	require.NoError(l.t, err)
	for name, value := range entries {
		require.NotContains(l.t, string(value), "hunter2", name)
	}
}

func TestALaneContinuesAfterAnErasedEvent(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]func(l *lonely, claim uint64){
		"it was failing":       func(l *lonely, claim uint64) { l.reportFailure(claim, 1, false); l.erase(1) },
		"it was a dead letter": func(l *lonely, claim uint64) { l.reportFailure(claim, 1, true); l.erase(1) },
		"it fails afterwards":  func(l *lonely, claim uint64) { l.erase(1); l.reportFailure(claim, 1, true) },
		"the erasure overtakes the report": func(l *lonely, claim uint64) {
			var erasure uint64
			l.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
				l.fake.ProposeFunc = l.operate
				l.erase(1)
				erasure = l.FSM.Erasures().Index
				return l.operate(ctx, operations...)
			}
			l.reportFailure(claim, 1, true)
			require.Greater(l.t, l.FSM.Erasures().Index, erasure, "the reason is in the Raft log, which needs another purge")
		},
	} {
		for version, isOld := range map[string]bool{"": false, ", with a consumer of an earlier version": true} {
			t.Run(name+version, func(t *testing.T) {
				t.Parallel()
				l := newKeeper(t)
				if isOld {
					l.putUntracked(oncelog.ConsumerSettings{Lanes: 1})
				}
				l.put(oncelog.ConsumerSettings{Lanes: 1})
				l.publish("a", "a", "a")
				claim, ids := l.claim(wire.ClaimRequest{})
				require.Equal(t, []uint64{1, 2, 3}, ids)
				story(l, claim)
				l.requireNext(2)
			})
		}
	}
}

// A node that is behind plans a claim with an event whose erasure has been acknowledged.
func TestAStalePlanDeliversNoErasedEvent(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{Lanes: 1})
	l.publish("a", "a", "a")
	l.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		l.fake.ProposeFunc = l.operate
		l.erase(2)
		return l.operate(ctx, operations...)
	}
	_, ids := l.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 3}, ids)
}

func TestErasedEventsLeaveTheLag(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{})
	l.publish("a", "a", "a")
	for id := range uint64(3) {
		c, err := l.Consumer(t.Context(), "c")
		require.NoError(t, err)
		require.Equal(t, 3-id, c.Lag)
		l.erase(id + 1)
	}
}

func TestAnIdleWorkerGetsNoGapForAnErasedEvent(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{Topics: []string{"a"}})
	l.publish("b")
	l.publish("a")
	l.erase(2)
	_, ids := l.claim(wire.ClaimRequest{})
	require.Empty(t, ids)
	applied := l.Store.Applied()
	l.claim(wire.ClaimRequest{})
	require.Equal(t, applied, l.Store.Applied(), "the lanes only have to move once")

	l.publish("a")
	l.trim("a")
	_, ids = l.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{3}, ids)
}

func TestTheFailureOfAnErasedEventOnlyStopsItsOwnLane(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 0)
	claimed := k.claimAs("m", 0)
	k.erase(1)
	failed := []wire.Failure{{ID: 1}}
	require.Equal(t, 3, k.mustAck(wire.Ack{Claim: claimed.Claim, Events: []uint64{2, 5}, Failed: failed}).Left)
	require.Empty(t, k.claimAs("other", 0).Events, "the claim still has the lanes of 3, 4 and 6")

	// Through would include event 4, which the worker hasn't started.
	require.Zero(t, k.mustAck(wire.Ack{Claim: claimed.Claim, Through: 6, Failed: failed}).Left)
	require.Equal(t, []uint64{3, 4, 6}, positions(k.claimAs("other", 0)))
}
