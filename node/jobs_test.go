package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

// queue uses the consumer "jobs" at one node. The events have the topic of someEvent.
type queue struct {
	t *testing.T
	n *Node
}

func newQueue(t *testing.T, n *Node, s oncelog.ConsumerSettings) queue {
	t.Helper()
	awaitReady(t, n)
	q := queue{t, n}
	require.NoError(t, q.put(s))
	return q
}

func (q queue) put(s oncelog.ConsumerSettings) error {
	_, _, err := q.n.consumers.PutConsumer(q.t.Context(), "jobs", s)
	return err
}

// publish stores the events from first to last, each in a block of its own.
func (q queue) publish(first, last int) {
	q.t.Helper()
	for i := first; i <= last; i++ {
		_, err := q.n.Publish(q.t.Context(), someEvent(fmt.Sprint(i)))
		require.NoError(q.t, err)
	}
}

func (q queue) claim(wait time.Duration) wire.Claimed {
	q.t.Helper()
	got, err := q.n.consumers.Claim(q.t.Context(), "jobs", wire.ClaimRequest{Member: "worker", Wait: wait})
	require.NoError(q.t, err)
	return got
}

func (q queue) ack(a wire.Ack) wire.Acked {
	q.t.Helper()
	acked, err := q.n.consumers.Ack(q.t.Context(), "jobs", a)
	require.NoError(q.t, err)
	return acked
}

// work finishes all events that it gets without waiting, and returns their positions.
func (q queue) work() (ids []uint64) {
	q.t.Helper()
	for got := q.claim(0); got.Claim > 0; got = q.claim(0) {
		for _, e := range got.Events {
			ids = append(ids, e.ID)
		}
		q.ack(wire.Ack{Claim: got.Claim, Through: got.Through})
	}
	return ids
}

// fail reports a failure for the first event that it gets, and gives the others back.
func (q queue) fail(f wire.Failure) {
	q.t.Helper()
	got := q.claim(0)
	f.ID = got.Events[0].ID
	q.ack(wire.Ack{Claim: got.Claim, Failed: []wire.Failure{f}, Release: true})
}

func (q queue) state() oncelog.Consumer {
	q.t.Helper()
	c, err := q.n.consumers.Consumer(q.t.Context(), "jobs")
	require.NoError(q.t, err)
	return c
}

func (q queue) setPaused(isPaused bool) {
	q.t.Helper()
	c, err := q.n.consumers.PauseConsumer(q.t.Context(), "jobs", isPaused)
	require.NoError(q.t, err)
	require.Equal(q.t, isPaused, !c.PausedAt.IsZero())
}

func (q queue) retry(ids ...uint64) uint64 {
	q.t.Helper()
	retried, err := q.n.consumers.RetryDeadLetters(q.t.Context(), "jobs", ids)
	require.NoError(q.t, err)
	return retried.Count
}

// requireOnTime waits for the next event, and requires that it has waited for its delay, but hardly longer.
func (q queue) requireOnTime(storedAt time.Time, delay time.Duration) {
	q.t.Helper()
	got := q.claim(oncelog.MaxClaimWait)
	require.Len(q.t, got.Events, 1)
	require.WithinRange(q.t, time.Now(), storedAt.Add(delay-50*time.Millisecond), storedAt.Add(delay+time.Second))
	q.ack(wire.Ack{Claim: got.Claim, Through: got.Through})
}

func TestAnEventIsDueAfterItsConsumersDelay(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		q := newQueue(t, others[0].Node, oncelog.ConsumerSettings{Delay: 20 * time.Second})
		first := time.Now()
		q.publish(1, 1)
		time.Sleep(5 * time.Second)
		second := time.Now()
		q.publish(2, 2)
		c := q.state()
		require.Zero(t, c.Lag+c.Done)
		require.WithinDuration(t, first.Add(20*time.Second), c.NextDue, 100*time.Millisecond)

		before := leader.group.Store.Applied().Index
		require.Empty(t, q.claim(10*time.Second).Events)
		require.Less(t, leader.group.Store.Applied().Index-before, uint64(3), "a waiting worker writes no entries")
		require.NoError(t, leader.Close())
		q.requireOnTime(first, 20*time.Second)
		require.EqualValues(t, 1, q.state().Done, "a sink may seek to this position")

		time.Sleep(10 * time.Second)
		c = q.state()
		require.EqualValues(t, 1, c.Lag)
		require.Zero(t, c.NextDue)
		require.WithinDuration(t, second.Add(20*time.Second), c.Oldest, 100*time.Millisecond)
		q.fail(wire.Failure{Retry: new(time.Duration(0))})
		require.Equal(t, []uint64{2}, q.work(), "a retry doesn't wait again")

		q.publish(3, 3)
		require.NoError(t, q.put(oncelog.ConsumerSettings{Lease: time.Minute}))
		require.Empty(t, q.work(), "other settings keep the delay")
		require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: oncelog.NoDelay}))
		require.Equal(t, []uint64{3}, q.work())
	})
}

func TestOneWrongClockDoesNotMoveADueTime(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		offset          time.Duration
		leads, losesOne bool
	}{
		"a fast follower":              {offset: time.Hour},
		"a slow follower":              {offset: -time.Hour},
		"a slow leader":                {offset: -time.Hour, leads: true},
		"a slow leader, one node down": {offset: -time.Hour, leads: true, losesOne: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes, offset := startWithOffset(t)
				leader, others := leaderOf(t, nodes)
				wrong := others[0]
				if c.leads {
					wrong = leader
				}
				offset(wrong, c.offset)
				time.Sleep(5 * time.Second) // The nodes compare their clocks.
				if c.losesOne {
					require.NoError(t, others[1].Close())
					time.Sleep(5 * time.Second)
				}
				q := newQueue(t, others[0].Node, oncelog.ConsumerSettings{Delay: 20 * time.Second})
				stored := time.Now()
				q.publish(1, 1)
				q.requireOnTime(stored, 20*time.Second)
			})
		})
	}
}

// startWithOffset starts a cluster, and returns a function that sets how far a node's clock is ahead.
func startWithOffset(t *testing.T) ([]*restartable, func(*restartable, time.Duration)) {
	offsets := make(map[string]*atomic.Int64)
	nodes := startCluster(t, func(c *Config) {
		offset := new(atomic.Int64)
		offsets[c.Name] = offset
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	})
	return nodes, func(n *restartable, d time.Duration) { offsets[n.c.Name].Store(int64(d)) }
}

func TestEventsBecomeDueAfterALeadersClockWasAhead(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes, offset := startWithOffset(t)
		leader, others := leaderOf(t, nodes)
		q := newQueue(t, others[0].Node, oncelog.ConsumerSettings{Delay: 30 * time.Second})
		offset(leader, 365*24*time.Hour)
		q.publish(1, 1)
		offset(leader, 0)
		time.Sleep(29 * time.Second)
		require.Empty(t, q.work())
		time.Sleep(80 * time.Second)
		require.Equal(t, []uint64{1}, q.work())
	})
}

func TestTheTestClockMakesEventsDue(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		q := newQueue(t, x.nodes[1].Node, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{someEvent("").Topic}, Delay: 24 * time.Hour})
		q.publish(1, 1)
		x.advance(23 * time.Hour)
		q.publish(2, 2)
		require.Empty(t, q.work())
		x.advance(time.Hour)
		require.Equal(t, []uint64{1}, q.work())
	})
}

func TestAMaxAgeMustOutlastADelay(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	q := newQueue(t, n, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}, Delay: 24 * time.Hour})
	set := func(topic string, hours time.Duration) error {
		return n.service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: topic, MaxAge: hours * time.Hour})
	}
	for _, topic := range []string{"order", "ord*", ""} {
		require.ErrorIs(t, set(topic, 24), oncelog.ErrRefused, topic)
	}
	require.NoError(t, set("order", 25))
	require.NoError(t, set("", 1))
	require.ErrorIs(t, n.retention.Remove(t.Context(), "order"), oncelog.ErrRefused, "the default rule would apply")
	require.ErrorIs(t, q.put(oncelog.ConsumerSettings{Delay: 25 * time.Hour}), oncelog.ErrRefused)
	require.ErrorIs(t, q.put(oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order*"}}), oncelog.ErrRefused)
	require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: time.Minute}))
	require.NoError(t, n.retention.Remove(t.Context(), "order"))
}

func TestRemovingAnEventBeforeItIsDue(t *testing.T) {
	t.Parallel()
	oneEvent := oncelog.RetentionRule{Topic: someEvent("").Topic, MaxEvents: 1}
	t.Run("max-events blocks the consumer", func(t *testing.T) {
		t.Parallel()
		q := newQueue(t, start(t, testNode(t, "alone")), oncelog.ConsumerSettings{Delay: time.Hour})
		q.publish(1, 3)
		removeEvents(t, q.n, oneEvent)
		_, err := q.n.consumers.Claim(t.Context(), "jobs", wire.ClaimRequest{Member: "worker"})
		require.ErrorIs(t, err, oncelog.ErrTrimmed)
	})
	t.Run("a paused consumer passes over events too", func(t *testing.T) {
		t.Parallel()
		q := newQueue(t, start(t, testNode(t, "alone")), oncelog.ConsumerSettings{Where: []string{"event_id=3"}})
		q.setPaused(true)
		q.publish(1, 3)
		require.Empty(t, q.work())
		removeEvents(t, q.n, oneEvent)
		q.setPaused(false)
		require.Equal(t, []uint64{3}, q.work())
	})
	t.Run("unless it has passed over that event", func(t *testing.T) {
		t.Parallel()
		q := newQueue(t, start(t, testNode(t, "alone")), oncelog.ConsumerSettings{Where: []string{"event_id=3"}, Delay: time.Hour})
		q.publish(1, 3)
		require.Empty(t, q.work())
		removeEvents(t, q.n, oneEvent)
		require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: oncelog.NoDelay}))
		require.Equal(t, []uint64{3}, q.work())
	})
}

func TestAPauseGrantsNoClaimButLetsJobsFinish(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		q, elsewhere := newQueue(t, nodes[0].Node, oncelog.ConsumerSettings{Lanes: 256}), queue{t, nodes[1].Node}
		q.publish(1, 4)
		q.fail(wire.Failure{GiveUp: true})
		running := q.claim(0)
		require.Len(t, running.Events, 3)
		elsewhere.setPaused(true)

		kept := q.ack(wire.Ack{Claim: running.Claim, Member: "worker", Keep: []int{running.Events[0].Lane}})
		require.Equal(t, 1, kept.Left, "the running job stays with its worker")
		q.ack(wire.Ack{Claim: kept.Claim, Through: running.Through})
		require.NoError(t, q.put(oncelog.ConsumerSettings{Lease: time.Minute}))
		paused := q.claim(5 * time.Second)
		require.Empty(t, paused.Events)
		require.Equal(t, "paused", paused.Blocked)
		c := q.state()
		require.EqualValues(t, 2, c.Lag)
		require.Empty(t, c.Blocked)

		dead, err := q.n.consumers.Claim(t.Context(), "jobs", wire.ClaimRequest{Member: "operator", Dead: true})
		require.NoError(t, err)
		require.Len(t, dead.Events, 1)
		require.Zero(t, q.retry(1), "a worker has the letter")
		q.ack(wire.Ack{Claim: dead.Claim, Release: true})
		require.EqualValues(t, 1, q.retry(1))
		require.Empty(t, q.work())

		elsewhere.setPaused(false)
		require.ElementsMatch(t, []uint64{1, 3, 4}, q.work())
		awaitSameState(t, nodes)
	})
}

func TestARetriedLetterReachesOnlyItsOwnWorkers(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	q := newQueue(t, n, oncelog.ConsumerSettings{Key: "source", MaxAttempts: 1})
	q.publish(1, 3)
	q.fail(wire.Failure{})
	q.fail(wire.Failure{})
	require.Equal(t, []uint64{3}, q.work())

	require.Zero(t, q.retry(3, 99), "these aren't dead")
	require.EqualValues(t, 1, q.retry(1, 3))
	require.Zero(t, q.retry(1), "repeating the request is safe")
	require.Equal(t, 1, q.claim(0).Events[0].Attempt)
	q.fail(wire.Failure{})
	require.Equal(t, 2, q.state().Dead)

	require.EqualValues(t, 2, q.retry())
	require.EqualValues(t, 3, q.state().Done, "a sink's checkpoint must not go back")
	_, err := n.consumers.SeekConsumer(t.Context(), "jobs", 1)
	require.NoError(t, err)
	require.ElementsMatch(t, []uint64{1, 2, 3}, q.work(), "a seek neither drops a retried letter nor repeats it")
	c := q.state()
	require.Zero(t, c.Dead+c.Failing)
	require.EqualValues(t, 3, c.Done)
	require.EqualValues(t, 3, n.group.Store.LastID(), "nothing was published")
}

func TestAJobWhoseEventIsGoneIsNeverDelivered(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	q := newQueue(t, n, oncelog.ConsumerSettings{Lanes: 1})
	q.publish(1, 2)
	q.fail(wire.Failure{GiveUp: true})
	q.fail(wire.Failure{GiveUp: true})
	require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: time.Hour}))
	q.publish(3, 4)
	removeEvents(t, n, oncelog.RetentionRule{Topic: someEvent("").Topic, MaxEvents: 3})
	require.EqualValues(t, 1, q.retry())
	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{2, 3}})

	require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: oncelog.NoDelay}))
	require.Equal(t, []uint64{4}, q.work())
	letters, err := n.consumers.DeadLetters(t.Context(), "jobs", 0, 10)
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.EqualValues(t, 1, letters[0].ID)
}

func TestALongPauseHoldsUpNoUnrelatedJob(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		settings   oncelog.ConsumerSettings
		pause      time.Duration
		othersWait bool
	}{
		"a day":        {pause: 24 * time.Hour},
		"a minute":     {pause: time.Minute, othersWait: true},
		"with a key":   {oncelog.ConsumerSettings{Key: "source"}, 24 * time.Hour, true},
		"with a limit": {oncelog.ConsumerSettings{MaxAttempts: 5}, 24 * time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				q := newQueue(t, start(t, testNode(t, "alone")), c.settings)
				_, err := q.n.service().PublishBatch(t.Context(), keyed(0, 160))
				require.NoError(t, err)
				q.fail(wire.Failure{Retry: &c.pause})
				done := q.work()
				require.NotContains(t, done, uint64(1))
				require.Equal(t, c.othersWait, len(done) < 159, "%d jobs have run", len(done))
				require.Equal(t, c.othersWait, latestKindOf(q.n) < raftfsm.KindJobs)
			})
		})
	}
}

func TestARestoreKeepsDueTimesPausesAndRetriedLetters(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		q := newQueue(t, start(t, testNode(t, "alone")), oncelog.ConsumerSettings{})
		q.publish(1, 1)
		q.fail(wire.Failure{GiveUp: true})
		require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: 25 * time.Second}))
		stored := time.Now()
		q.publish(2, 2)
		q.setPaused(true)
		require.EqualValues(t, 1, q.retry())

		q.n = restoredFrom(t, q.n, q.n.local())
		require.Empty(t, q.work())
		require.EqualValues(t, 1, q.state().Done)
		q.setPaused(false)
		require.Equal(t, []uint64{1}, q.work())
		q.requireOnTime(stored, 25*time.Second)
	})
}
