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

func TestDefiningKeepsTheSelectionThePositionAndTheClaims(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("a", "b", "c")
	before, created, err := k.DefineConsumer(t.Context(), "c", oncelog.ConsumerSettings{
		Topics: []string{"a", "b"}, Where: []string{"source!=x"},
	})
	require.NoError(t, err)
	require.True(t, created)
	claim, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 2}, ids)

	for _, other := range []oncelog.ConsumerSettings{
		{Topics: []string{"a"}}, {Topics: []string{"*"}}, {Source: "a"}, {Where: []string{}}, {Where: []string{"source=a"}},
	} {
		_, _, err := k.DefineConsumer(t.Context(), "c", other)
		require.ErrorIs(t, err, oncelog.ErrUnauthorized, "%+v", other)
	}
	after, created, err := k.DefineConsumer(t.Context(), "c", oncelog.ConsumerSettings{
		Topics: []string{"b", "a"}, After: oncelog.Newest, Lease: time.Hour,
	})
	require.NoError(t, err)
	require.False(t, created)
	require.Equal(t, time.Hour, after.Lease)
	require.Equal(t, before.Selection, after.Selection)
	require.Zero(t, after.Done)
	require.Len(t, after.Claims, 1)
	require.Equal(t, claim, after.Claims[0].Claim)
}

func TestDefiningNoticesARequestThatOvertakesIt(t *testing.T) {
	t.Parallel()
	ours, theirs := oncelog.ConsumerSettings{Topics: []string{"a"}}, oncelog.ConsumerSettings{Topics: []string{"a", "b"}}
	for name, c := range map[string]struct {
		exists   bool
		overtake func(*lonely)
		want     oncelog.ConsumerSettings
		err      error
	}{
		"created":       {false, func(k *lonely) { k.put(theirs) }, theirs, oncelog.ErrUnauthorized},
		"created alike": {false, func(k *lonely) { k.put(ours) }, ours, nil},
		"changed":       {true, func(k *lonely) { k.put(theirs) }, theirs, oncelog.ErrUnauthorized},
		"removed":       {true, func(k *lonely) { require.NoError(k.t, k.RemoveConsumer(k.t.Context(), "c")) }, ours, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := newKeeper(t)
			if c.exists {
				k.put(ours)
			}
			k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
				k.fake.ProposeFunc = k.operate
				c.overtake(k)
				return k.operate(ctx, operations...)
			}
			_, _, err := k.DefineConsumer(t.Context(), "c", ours)
			require.ErrorIs(t, err, c.err)
			require.Equal(t, c.want.Topics, k.FSM.Consumers().Find("c").Settings.Topics)
		})
	}
}

// Workers repeat their consumer's settings. If a person removes the consumer just then, they create a new one.
func TestAConsumerThatIsRemovedDuringARepeatStartsLikeANewOne(t *testing.T) {
	t.Parallel()
	for name, put := range map[string]func(*Keeper, context.Context, string, oncelog.ConsumerSettings) (oncelog.Consumer, bool, error){
		"put": (*Keeper).PutConsumer, "define": (*Keeper).DefineConsumer,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k, settings := newKeeper(t), oncelog.ConsumerSettings{After: oncelog.Newest}
			k.put(settings)
			k.publish("a", "a", "a")
			k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
				k.fake.ProposeFunc = k.operate
				require.NoError(t, k.RemoveConsumer(ctx, "c"))
				return k.operate(ctx, operations...)
			}
			shown, created, err := put(k.Keeper, t.Context(), "c", settings)
			require.NoError(t, err)
			require.EqualValues(t, 3, shown.Done, "it must not repeat the old events")
			require.Equal(t, oncelog.NoLimit, shown.MaxAttempts)
			require.True(t, created)
		})
	}
}
