package consume

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// A worker has missed the response to its claim, and asks again at a node that hasn't applied the pause yet.
func TestAStalePlanDeliversNothingDuringAPause(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{Lanes: 1})
	l.publish("a", "a")
	l.claim(wire.ClaimRequest{})
	l.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		l.fake.ProposeFunc = l.operate
		_, err := l.operate(ctx, raftfsm.NewPauseConsumer(consumer.Pause{Name: "c"}))
		require.NoError(t, err)
		return l.operate(ctx, operations...)
	}
	_, ids := l.claim(wire.ClaimRequest{})
	require.Empty(t, ids)
	require.Empty(t, l.FSM.Consumers().Find("c").Claims)

	_, err := l.PauseConsumer(t.Context(), "c", false)
	require.NoError(t, err)
	_, ids = l.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 2}, ids)
}
