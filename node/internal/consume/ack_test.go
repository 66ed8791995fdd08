package consume

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
)

// A worker doesn't start the events after a failed event. They are redelivered, even if the
// consumer no longer selects the failed event when the ack arrives.
func TestNothingBehindAFailedEventIsSettled(t *testing.T) {
	t.Parallel()
	failed := []wire.Failure{{ID: 2}}
	for name, test := range map[string]struct {
		ack wire.Ack
		// left contains the events that are redelivered.
		left []uint64
	}{
		"through":                 {wire.Ack{Through: 5, Failed: failed}, []uint64{3, 4, 5}},
		"a part of the events":    {wire.Ack{Through: 1, Failed: failed}, []uint64{3, 4, 5}},
		"events":                  {wire.Ack{Events: []uint64{1, 3}, Failed: failed}, []uint64{4, 5}},
		"events with one between": {wire.Ack{Events: []uint64{1, 4}, Failed: failed}, []uint64{3, 4, 5}},
		"two failures":            {wire.Ack{Events: []uint64{1}, Failed: append(failed, wire.Failure{ID: 4})}, []uint64{3, 4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, vanish := range []func(*lonely){
				func(k *lonely) { k.put(oncelog.ConsumerSettings{Topics: []string{"a"}}) },
				func(k *lonely) { k.trim("b") },
			} {
				k := newKeeper(t)
				k.publish("a")
				k.publish("b")
				k.publish("a", "a", "a")
				k.publish("b")
				k.put(oncelog.ConsumerSettings{Topics: []string{"a", "b"}, Lanes: 1})
				ack := test.ack
				var ids []uint64
				ack.Claim, ids = k.claim(wire.ClaimRequest{Limit: 5})
				require.Equal(t, []uint64{1, 2, 3, 4, 5}, ids)
				vanish(k)
				done, err := k.Ack(t.Context(), "c", ack)
				require.NoError(t, err)
				require.Zero(t, done.Left, "the rest is given back")
				k.put(oncelog.ConsumerSettings{Topics: []string{"a"}}) // otherwise, the removed events would be reported
				_, ids = k.claim(wire.ClaimRequest{})
				require.Equal(t, test.left, ids)
			}
		})
	}
}

// Retention can remove a failed event before its next attempt. It was never processed, so the
// consumer reports the removal.
func TestAFailedEventIsNotSkippedSilently(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("a")
	k.publish("a")
	k.publish("a")
	k.put(oncelog.ConsumerSettings{})
	ack := &wire.Ack{Events: []uint64{1}, Failed: []wire.Failure{{ID: 2}}}
	ack.Claim, _ = k.claim(wire.ClaimRequest{Limit: 2})
	k.trim("a")
	_, err := k.Ack(t.Context(), "c", *ack)
	require.NoError(t, err)
	_, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
}

func TestACompleteAckIsNoGapAfterRetention(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("a", "a", "a")
	k.put(oncelog.ConsumerSettings{})
	number, _ := k.claim(wire.ClaimRequest{})
	k.publish("a")
	k.trim("a")
	require.Zero(t, k.mustAck(wire.Ack{Claim: number, Through: 1, Events: []uint64{2, 3}}).Left)
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{4}, ids)
}

// A node whose disk hangs can't catch up, and so can't record an ack. The worker keeps its claim for
// many leases, although another worker keeps asking for the events.
func TestAnAckThatWaitsLosesNoLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lease = time.Second
		k, begun := newKeeper(t), time.Now()
		k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
			k.applying.Lock()
			k.clock = 1 + uint64(time.Since(begun).Milliseconds())
			k.applying.Unlock()
			return k.operate(ctx, operations...)
		}
		k.publish("a", "a")
		k.put(oncelog.ConsumerSettings{Lanes: 1, Lease: lease})
		number, _ := k.claim(wire.ClaimRequest{})
		k.fake.CatchUpFunc = func(context.Context) error {
			k.fake.CatchUpFunc = func(context.Context) error { return nil }
			got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "other", Wait: 10 * lease})
			require.Empty(t, got.Events)
			return err
		}
		// An ack with a failure makes the node catch up first.
		_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Failed: []wire.Failure{{ID: 1}}})
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(begun), 10*lease)
	})
}
