package consume

import (
	"context"
	"errors"
	"strconv"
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

// later advances the log's own time past all pauses.
func (l *lonely) later() {
	l.clock += 1 << 20
	l.publish("other")
	l.put(oncelog.ConsumerSettings{}) // this entry contains the time
}

// fail reports the events of a claim as failed.
func (l *lonely) fail(number uint64, ids []uint64) {
	l.t.Helper()
	a := wire.Ack{Claim: number}
	for _, id := range ids {
		a.Failed = append(a.Failed, wire.Failure{ID: id, Reason: "the database is away"})
	}
	_, err := l.Ack(l.t.Context(), "c", a)
	require.NoError(l.t, err)
}

func (l *lonely) state() oncelog.Consumer {
	l.t.Helper()
	c, err := l.Consumer(l.t.Context(), "c")
	require.NoError(l.t, err)
	return c
}

// An event that fails ten times is retried each time, is visible with its reason, and succeeds in
// the end. The next event doesn't wait for it.
func TestAFailingEventIsSetAsideAndRetried(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order")
	k.put(oncelog.ConsumerSettings{Topics: []string{"order"}})
	for attempt := 1; attempt <= 10; attempt++ {
		got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
		require.NoError(t, err)
		require.Len(t, got.Events, 1, "attempt %d", attempt)
		require.Equal(t, attempt, got.Events[0].Attempt)
		require.Equal(t, attempt > 5, got.Events[0].Lane >= oncelog.MaxLanes, "a lane of its own")
		k.fail(got.Claim, []uint64{1})
		c := k.state()
		require.Equal(t, 1, c.Failing)
		require.Equal(t, uint64(1), c.Lag)
		require.Zero(t, c.Done, "the event isn't done")
		require.False(t, c.Oldest.IsZero())
		require.Equal(t, "the database is away", c.Failures[0].Reason)
		require.Equal(t, attempt, c.Failures[0].Attempts)
		require.Equal(t, "order", c.Failures[0].Topic)
		require.Positive(t, c.Failures[0].Left)
		require.LessOrEqual(t, c.Failures[0].Left, time.Minute)
		number, _ := k.claim(wire.ClaimRequest{})
		require.Zero(t, number, "its pause isn't over")
		k.later()
	}
	number, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1}, ids)
	_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Through: 1})
	require.NoError(t, err)
	c := k.state()
	require.Zero(t, c.Failing+c.Dead)
	require.Zero(t, c.Lag)
}

// If an event was set aside and can no longer be delivered, it becomes a dead letter, so that
// someone notices.
func TestEventsThatWereSetAsideAndAreGone(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order", "mail")
	k.put(oncelog.ConsumerSettings{Topics: []string{"order", "mail"}})
	for range 5 {
		for number, ids := k.claim(wire.ClaimRequest{Limit: 1}); number > 0; number, ids = k.claim(wire.ClaimRequest{Limit: 1}) {
			k.fail(number, ids)
		}
		k.later()
	}
	require.Equal(t, 2, k.state().Failing)
	k.put(oncelog.ConsumerSettings{Topics: []string{"mail"}})
	for number, ids := k.claim(wire.ClaimRequest{}); number > 0; number, ids = k.claim(wire.ClaimRequest{}) {
		require.Equal(t, []uint64{2}, ids)
		_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Through: 2})
		require.NoError(t, err)
	}
	letters, err := k.DeadLetters(t.Context(), "c", 0, 10)
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.Equal(t, uint64(1), letters[0].ID)
	require.Contains(t, letters[0].Reason, "other topics")
}

// Dead letters are only claimed on request. They are removed once they are done.
func TestDeadLettersAreRetriedOnRequest(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("a", "b", "c")
	k.put(oncelog.ConsumerSettings{MaxAttempts: 1})
	for number, ids := k.claim(wire.ClaimRequest{Limit: 1}); number > 0; number, ids = k.claim(wire.ClaimRequest{Limit: 1}) {
		k.fail(number, ids)
	}
	require.Equal(t, 3, k.state().Dead)
	got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m", Dead: true, Limit: 2})
	require.NoError(t, err)
	require.Len(t, got.Events, 2)
	require.Equal(t, 2, got.Events[0].Attempt)
	k.fail(got.Claim, []uint64{1})
	_, err = k.Ack(t.Context(), "c", wire.Ack{Claim: got.Claim, Events: []uint64{2}})
	require.NoError(t, err)
	got, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m", Dead: true, After: 2, Wait: time.Second})
	require.NoError(t, err)
	require.Equal(t, uint64(3), got.Events[0].ID)
	got, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m", Dead: true, After: 3, Ack: &wire.Ack{Claim: got.Claim, Through: 3}})
	require.NoError(t, err)
	require.Zero(t, got.Claim)
	letters, err := k.DeadLetters(t.Context(), "c", 0, 10)
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.Equal(t, 2, letters[0].Attempts)
}

// While a node runs an earlier version, a new consumer gets that version's limit of attempts,
// because that node would stop at an entry without a limit. A node that hasn't heard from all
// others can't know their versions.
func TestAnEarlyConsumerKeepsItsLimitUntilItIsLifted(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.putUntracked(oncelog.ConsumerSettings{})
	k.put(oncelog.ConsumerSettings{})
	require.Equal(t, 5, k.state().MaxAttempts, "an existing consumer keeps its limit")
	k.put(oncelog.ConsumerSettings{MaxAttempts: oncelog.NoLimit})
	require.Equal(t, oncelog.NoLimit, k.state().MaxAttempts)
}

// A node that was behind checks again before it reports that there are no events.
func TestNothingIsConfirmed(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{})
	k.fake.CatchUpFunc = func(context.Context) error {
		k.fake.CatchUpFunc = func(context.Context) error { return nil }
		k.publish("acknowledged before at another node")
		return nil
	}
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1}, ids)

	k = newKeeper(t)
	k.put(oncelog.ConsumerSettings{})
	cut := errors.New("no quorum")
	k.fake.CatchUpFunc = func(context.Context) error { return cut }
	_, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, cut)
}

// Retention can remove an event after this node has read it and before its claim is granted.
func TestAClaimHasNoRemovedEvents(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order")
	k.publish("order")
	k.put(oncelog.ConsumerSettings{})
	ask := k.fake.ProposeFunc
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		k.fake.ProposeFunc = ask
		k.trim("order")
		return ask(ctx, operations...)
	}
	_, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
}

// For a minute, each node tells the others when a worker last asked for events.
func TestAskedForEvents(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{})
	require.Zero(t, k.state().Asked)
	k.claim(wire.ClaimRequest{})
	require.WithinDuration(t, time.Now(), k.state().Asked, 10*time.Second)
	k.asked["c"] = time.Now().Add(-2 * time.Minute)
	require.Zero(t, k.state().Asked)
	require.Empty(t, k.asked)
	other := membership.Answer{Status: membership.Status{Asked: map[string]int{"c": 20}}, At: time.Now()}
	k.fake.AnswersFunc = func() map[uuid.UUID]membership.Answer { return map[uuid.UUID]membership.Answer{{2}: other} }
	require.WithinDuration(t, time.Now().Add(-20*time.Second), k.state().Asked, 10*time.Second)
}

// A set-aside event that has been removed becomes a dead letter, no matter what number the last
// claim has. In a quiet cluster, there may be no other claim for a long time.
func TestAPersonHearsOfEventsThatAreGone(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order")
	k.put(oncelog.ConsumerSettings{Topics: []string{"order", "mail"}})
	for range 5 {
		k.fail(k.claim(wire.ClaimRequest{}))
		k.later()
	}
	k.publish("mail")
	for k.FSM.Consumers().LastClaim%redeliverEvery != 0 {
		number, ids := k.claim(wire.ClaimRequest{})
		require.Len(t, ids, 1)
		_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Release: true})
		require.NoError(t, err)
	}
	k.put(oncelog.ConsumerSettings{Topics: []string{"none"}})
	number, _ := k.claim(wire.ClaimRequest{})
	require.Zero(t, number)
	require.Equal(t, 1, k.state().Dead)
}

// Events that retention removed before a consumer was created don't count as missing, even if
// retention removes other events during a claim.
func TestAClaimMissesOnlyItsOwnEvents(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	for _, topic := range []string{"mail", "order", "order", "other", "other"} {
		k.publish(topic)
	}
	k.trim("order")
	k.put(oncelog.ConsumerSettings{Topics: []string{"mail", "order"}})
	ask := k.fake.ProposeFunc
	k.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		k.fake.ProposeFunc = ask
		k.trim("other")
		return ask(ctx, operations...)
	}
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 3}, ids)
}

// If other workers already have the maximum number of claims, a worker waits instead of filling the
// log with requests.
func TestMoreWorkersThanClaimsOfDeadLetters(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	topics := make([]string, consumer.MaxRedeliveryClaims+1)
	for i := range topics {
		topics[i] = "order"
	}
	k.publish(topics...)
	k.put(oncelog.ConsumerSettings{MaxAttempts: 1, Lanes: oncelog.MaxLanes})
	for number, ids := k.claim(wire.ClaimRequest{Limit: 1}); number > 0; number, ids = k.claim(wire.ClaimRequest{Limit: 1}) {
		k.fail(number, ids)
	}
	claim := func(i int) wire.Claimed {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		got, err := k.Claim(ctx, "c", wire.ClaimRequest{Member: strconv.Itoa(i), Dead: true, Limit: 1})
		require.NoError(t, err)
		return got
	}
	for i := range consumer.MaxRedeliveryClaims {
		require.NotZero(t, claim(i).Claim)
	}
	before := k.index
	require.Zero(t, claim(consumer.MaxRedeliveryClaims).Claim)
	require.Equal(t, before, k.index)
}

// Requests for consumers that don't exist leave nothing behind.
func TestAskedForAnUnknownConsumer(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	_, err := k.Claim(t.Context(), "unknown", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, oncelog.ErrNotFound)
	require.Empty(t, k.Asked())
}

// A worker that retries dead letters needs no lanes, so the other workers can have all of them.
func TestDeadLettersTakeNoLanes(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order")
	k.put(oncelog.ConsumerSettings{MaxAttempts: 1})
	k.fail(k.claim(wire.ClaimRequest{}))
	got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "dead", Dead: true})
	require.NoError(t, err)
	require.NotZero(t, got.Claim)
	share, _ := k.share(k.FSM.Consumers().Find("c"), "m")
	require.Equal(t, oncelog.DefaultLanes, share)
}
