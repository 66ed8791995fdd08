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

// publishLevels stores an event of the topic "app" for each level.
func (l *lonely) publishLevels(levels ...string) {
	l.t.Helper()
	for _, level := range levels {
		l.publishPayload("app", []byte(`{"level":"`+level+`"}`))
	}
}

func (l *lonely) shown() oncelog.Consumer {
	l.t.Helper()
	c, err := l.Consumer(l.t.Context(), "c")
	require.NoError(l.t, err)
	return c
}

func TestAConsumerGetsOnlyWhatMeetsItsConditions(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.publishLevels("info", "error", "info", "fatal", "error", "error", "info")
	l.erase(6)
	l.put(oncelog.ConsumerSettings{Where: []string{"level=error", "level=fatal"}, Lanes: 1})
	require.EqualValues(t, 3, l.shown().Lag)

	claim, ids := l.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{2, 4, 5}, ids)
	failed := []wire.Failure{{ID: 4, Retry: new(time.Duration)}}
	claim, ids = l.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: claim, Events: []uint64{2}, Failed: failed}})
	require.Equal(t, []uint64{4}, ids, "the events in between don't count as unsettled")
	claim, ids = l.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: claim, Through: 4}})
	require.Equal(t, []uint64{5}, ids)
	_, ids = l.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: claim, Through: 7}})
	require.Empty(t, ids)
	c := l.shown()
	require.Equal(t, []uint64{0, 7}, []uint64{c.Lag, c.Done})
}

func TestConditionsChangeOnlyOnRequest(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.publishLevels("info", "error", "fatal")
	selections := make(map[string]bool)
	for _, c := range []struct {
		where []string
		want  []uint64
	}{
		{[]string{"level=error"}, []uint64{2}},
		{nil, []uint64{2}},
		{[]string{"level=fatal"}, []uint64{3}},
		{[]string{}, []uint64{1, 2, 3}},
	} {
		l.put(oncelog.ConsumerSettings{Where: c.where})
		_, err := l.SeekConsumer(t.Context(), "c", 0)
		require.NoError(t, err)
		_, ids := l.claim(wire.ClaimRequest{})
		require.Equal(t, c.want, ids, "%q", c.where)
		selections[l.shown().Selection] = true
	}
	require.Len(t, selections, 3)
}

// A node that is behind plans a claim without the conditions that the consumer has by now.
func TestAStalePlanDeliversNothingUnfiltered(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{})
	l.publishLevels("info", "error")
	l.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		l.fake.ProposeFunc = l.operate
		l.put(oncelog.ConsumerSettings{Where: []string{"level=error"}})
		return l.operate(ctx, operations...)
	}
	_, ids := l.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{2}, ids)
}

func TestConditionsAreChecked(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	put := func(where ...string) error {
		_, _, err := l.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Where: append([]string{}, where...)})
		return err
	}
	for _, wrong := range []string{"", "ms=>5", "level='error'", string(make([]byte, oncelog.MaxConditionBytes+1))} {
		var invalid *oncelog.ValidationError
		require.ErrorAs(t, put("a=1", wrong), &invalid, wrong)
		require.Equal(t, "/where/1", invalid.Fields[0].Pointer)
	}
	require.Empty(t, l.FSM.Consumers().All())
}

// The store can't tell whether removed events were for a consumer. So a worker that waits for a rare
// event has to pass over the others before retention removes them.
func TestAWaitingWorkerStaysAheadOfRetention(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]oncelog.ConsumerSettings{
		"conditions": {Where: []string{"level=error"}}, "source": {Source: "rare"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newKeeper(t)
			l.Await = func(ctx context.Context, q oncelog.Query, after uint64) (uint64, error) {
				last, _ := l.Store.Await(ctx, q.Topics, after)
				return last, nil
			}
			l.put(settings)
			var claimed wire.Claimed
			ended := make(chan error)
			go func() {
				var err error
				claimed, err = l.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m", Wait: oncelog.MaxClaimWait})
				ended <- err
			}()
			require.Eventually(t, func() bool { return l.Waiting()["c"] == 1 }, time.Minute, time.Millisecond)
			l.publishLevels("info", "info", "info")
			passed := func() bool { return l.FSM.Consumers().Find("c").Lanes[0].Done == 3 }
			require.Eventually(t, passed, oncelog.MaxClaimWait, 10*time.Millisecond)

			l.trim("app")
			l.publishPayload("rare", []byte(`{"level":"error"}`))
			require.NoError(t, <-ended)
			require.Len(t, claimed.Events, 1)
		})
	}
}

func TestOtherTopicsCostNoEntry(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{Topics: []string{"app"}, Where: []string{"level=error"}})
	l.publish("other")
	applied := l.Store.Applied()
	l.claim(wire.ClaimRequest{})
	require.Equal(t, applied, l.Store.Applied())
}
