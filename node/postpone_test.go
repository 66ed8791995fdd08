package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// postpone postpones the first event that it gets, and gives the others back.
func (q queue) postpone(until time.Time) {
	q.t.Helper()
	got := q.claim(0)
	require.NotEmpty(q.t, got.Events)
	q.ack(wire.Ack{Claim: got.Claim, Postponed: []wire.Postponement{{ID: got.Events[0].ID, Until: until}}, Release: true})
}

func (q queue) job(id uint64) oncelog.Job {
	q.t.Helper()
	job, err := q.n.consumers.Job(q.t.Context(), "jobs", id)
	require.NoError(q.t, err)
	return job
}

func (q queue) claimAs(member string, dead bool) wire.Claimed {
	q.t.Helper()
	got, err := q.n.consumers.Claim(q.t.Context(), "jobs", wire.ClaimRequest{Member: member, Dead: dead})
	require.NoError(q.t, err)
	return got
}

// inQueue runs a test on virtual time, with one node that has a consumer and some events.
func inQueue(t *testing.T, s oncelog.ConsumerSettings, events int, test func(*testing.T, queue)) {
	t.Helper()
	inBubble(t, func(t *testing.T) {
		q := newQueue(t, start(t, testNode(t, "alone")), s)
		q.publish(1, events)
		test(t, q)
	})
}

func TestAPostponedEventComesBackAtItsDate(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		q := newQueue(t, others[0].Node, oncelog.ConsumerSettings{Key: "source", MaxAttempts: 1})
		q.publish(1, 2)
		date := time.Now().Add(20 * time.Second).Truncate(time.Second).UTC()
		q.postpone(date)
		require.Equal(t, []uint64{2}, q.work(), "the event has left its lane")
		c := q.state()
		require.Equal(t, "1 0 0 2", fmt.Sprint(c.Postponed, c.Lag, c.Failing, c.Done))
		require.Equal(t, date, c.NextDue)
		require.Equal(t, oncelog.Job{ID: 1, State: oncelog.JobPostponed, Due: date}, q.job(1))

		require.NoError(t, leader.Close())
		got := q.claim(oncelog.MaxClaimWait)
		require.WithinRange(t, time.Now(), date, date.Add(time.Second))
		require.Equal(t, "1 1 false", fmt.Sprint(got.Events[0].ID, got.Events[0].Attempt, got.Events[0].Redelivered))
		c = q.state()
		require.Equal(t, "0 1 0", fmt.Sprint(c.Postponed, c.Lag, c.Failing))
		require.Equal(t, oncelog.JobClaimed, q.job(1).State)
		require.True(t, q.claim(0).Events[0].Redelivered, "its worker has started over")

		q.postpone(time.Now().Add(-time.Hour))
		require.Empty(t, q.work(), "a postponement lasts at least a second")
		time.Sleep(2 * time.Second)
		require.EqualValues(t, 1, q.state().Lag)
		require.Equal(t, []uint64{1}, q.work())
		require.Equal(t, oncelog.JobDone, q.job(1).State)
		awaitSameState(t, others)
	})
}

func TestARepeatedPostponementCountsOnce(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{}, 2, func(t *testing.T, q queue) {
		got := q.claim(0)
		ack := wire.Ack{Claim: got.Claim, Postponed: []wire.Postponement{{ID: 1, Until: time.Now().Add(time.Hour)}}}
		require.Equal(t, 1, q.ack(ack).Left)
		require.EqualValues(t, 1, q.retry(1))
		ack.Through = 2
		q.ack(ack)
		q.ack(ack)
		require.Equal(t, []uint64{1}, q.work())
		require.Zero(t, q.state().Postponed)
	})
}

func TestAJobShowsEachState(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Topics: []string{someEvent("").Topic}, Lanes: 256}, 5, func(t *testing.T, q queue) {
		q.fail(wire.Failure{GiveUp: true, Reason: "no address"})
		q.fail(wire.Failure{Reason: "busy", Retry: new(time.Minute)})
		q.fail(wire.Failure{Reason: "down", Retry: new(time.Hour)})
		require.Equal(t, oncelog.Job{ID: 1, State: oncelog.JobDead, Attempts: 1, Reason: "no address"}, q.job(1))
		for id, pause := range map[uint64]time.Duration{2: time.Minute, 3: time.Hour} {
			job := q.job(id)
			require.Equal(t, "failing 1", fmt.Sprintf("%s %d", job.State, job.Attempts))
			require.NotEmpty(t, job.Reason)
			require.WithinDuration(t, time.Now().Add(pause), job.Due, time.Second)
		}
		c := q.state()
		require.Equal(t, "2 0", fmt.Sprint(c.Failing, c.Postponed))
		require.Equal(t, "down", c.Failures[1].Reason)
		require.Equal(t, oncelog.JobWaiting, q.job(4).State)
		q.claim(0)
		require.Equal(t, oncelog.JobClaimed, q.job(4).State)
		_, err := q.n.consumers.Job(t.Context(), "jobs", 6)
		require.ErrorIs(t, err, oncelog.ErrNotFound)

		require.EqualValues(t, 1, q.retry(3))
		q.work()
		require.Equal(t, oncelog.JobDone, q.job(3).State)
	})
}

func TestAnyNumberOfLongPausesHoldsUpNoOtherJob(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Lanes: 256}, 0, func(t *testing.T, q queue) {
		const webhooks = 1500
		_, err := q.n.service().PublishBatch(t.Context(), keyed(0, webhooks+100))
		require.NoError(t, err)
		done := 0
		for got := q.claim(0); got.Claim > 0; got = q.claim(0) {
			ack, hasFailed := wire.Ack{Claim: got.Claim, Release: true}, make(map[int]bool)
			for _, e := range got.Events {
				switch {
				case hasFailed[e.Lane]:
				case e.ID <= webhooks:
					hasFailed[e.Lane] = true
					ack.Failed = append(ack.Failed, wire.Failure{ID: e.ID, Retry: new(3 * time.Minute)})
				default:
					ack.Events = append(ack.Events, e.ID)
					done++
				}
			}
			q.ack(ack)
		}
		require.Equal(t, 100, done)
		require.Equal(t, webhooks, q.state().Failing)
		time.Sleep(150 * time.Second)
		require.NotZero(t, q.state().Stuck, "the alert still fires")
		time.Sleep(time.Minute)
		require.Equal(t, 2, q.claim(0).Events[0].Attempt)
		require.Len(t, q.work(), webhooks)
	})
}

func TestWhatOperatorsCanDoWithAPostponedEvent(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Lanes: 1}, 3, func(t *testing.T, q queue) {
		for range 3 {
			q.postpone(time.Now().Add(20 * time.Second))
		}
		_, err := q.n.consumers.SeekConsumer(t.Context(), "jobs", oncelog.Newest)
		require.NoError(t, err)
		require.Zero(t, q.retry(), "only a named event runs early")
		require.EqualValues(t, 1, q.retry(2, 2))
		require.Equal(t, []uint64{2}, q.work())
		require.NoError(t, q.n.consumers.RemoveDeadLetter(t.Context(), "jobs", 3))
		require.ErrorIs(t, q.n.consumers.RemoveDeadLetter(t.Context(), "jobs", 3), oncelog.ErrNotFound)

		q.setPaused(true)
		time.Sleep(30 * time.Second)
		require.Empty(t, q.work())
		q.setPaused(false)
		q.postpone(time.Now().Add(time.Hour))
		require.EqualValues(t, 1, q.state().Postponed)

		require.NoError(t, q.n.consumers.RemoveConsumer(t.Context(), "jobs"))
		require.NoError(t, q.put(oncelog.ConsumerSettings{}))
		q.postpone(time.Now().Add(time.Hour))
		require.EqualValues(t, 1, q.state().Postponed, "a new consumer has a new shelf")
	})
}

func TestAMaxAgeMustOutlastADate(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Lanes: 1}, 3, func(t *testing.T, q queue) {
		set := func(topic string, days time.Duration) error {
			return q.n.service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: topic, MaxAge: days * 24 * time.Hour})
		}
		topic := someEvent("").Topic
		require.NoError(t, set(topic, 30))
		for _, days := range []time.Duration{31, 1, 20} {
			q.postpone(time.Now().Add(days * 24 * time.Hour))
		}
		require.Equal(t, oncelog.JobDead, q.job(1).State)
		require.Contains(t, q.job(1).Reason, "max-age")

		require.ErrorContains(t, set(topic, 19), "would remove event 3")
		require.NoError(t, set(topic, 21))
		require.NoError(t, set("", 2))
		require.ErrorIs(t, q.n.retention.Remove(t.Context(), topic), oncelog.ErrRefused, "the default rule would apply")
		require.NoError(t, q.n.consumers.RemoveDeadLetter(t.Context(), "jobs", 3))
		require.NoError(t, q.n.retention.Remove(t.Context(), topic))

		// A worker for dead letters can't postpone the letter that far either.
		dead := q.claimAs("operator", true)
		q.ack(wire.Ack{Claim: dead.Claim, Postponed: []wire.Postponement{{ID: 1, Until: time.Now().AddDate(1, 0, 0)}}})
		require.Equal(t, oncelog.JobDead, q.job(1).State)
	})
}

func TestARemovedEventBecomesADeadLetterAtItsDate(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Lanes: 1}, 2, func(t *testing.T, q queue) {
		date := time.Now().Add(time.Minute)
		q.postpone(date)
		running := q.claim(0)
		q.publish(3, 3)
		removeEvents(t, q.n, oncelog.RetentionRule{Topic: someEvent("").Topic, MaxEvents: 1})
		q.ack(wire.Ack{Claim: running.Claim, Through: 2, Postponed: []wire.Postponement{{ID: 2, Until: date}}})
		require.Equal(t, []uint64{3}, q.work())
		time.Sleep(2 * time.Minute)
		require.Empty(t, q.work())
		for id := range uint64(2) {
			require.Contains(t, q.job(id+1).Reason, "retention has removed")
		}
	})
}

// Postponing publishes nothing, so neither keys nor schemas nor meters see the event again.
func TestAPostponementOnlyConcernsItsConsumer(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{}, 1, func(t *testing.T, q queue) {
		q.postpone(time.Now().Add(time.Minute))
		_, err := q.n.schemas.SetSchema(t.Context(), oncelog.Schema{Topic: someEvent("").Topic, Document: []byte("false")})
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		require.Equal(t, []uint64{1}, q.work())
		stats, err := q.n.local().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 1, stats.Received)
	})
}

// flush puts the store's changes into its files, where a purge must find them.
func flush(t *testing.T, n *Node) {
	t.Helper()
	_, err := n.group.Store.Flush()
	require.NoError(t, err)
}

func TestAnErasedEventIsNeverDeliveredAndLeavesNoReason(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	q := newQueue(t, start(t, c), oncelog.ConsumerSettings{})
	q.publish(1, 2)
	q.fail(wire.Failure{Reason: password, Retry: new(time.Hour)})
	q.postpone(time.Now().Add(time.Hour))
	require.True(t, hasPassword(t, c.DataDir))
	flush(t, q.n)
	eraseAndPurge(t, q.n, oncelog.Erasure{IDs: []uint64{1, 2}})
	require.False(t, hasPassword(t, c.DataDir))
	require.Zero(t, q.retry(1, 2))
	state := q.state()
	require.Equal(t, "0 0", fmt.Sprint(state.Postponed, state.Failing))
}

func TestErasingExpiredEventsOnlyClearsTheirReasons(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	q := newQueue(t, start(t, c), oncelog.ConsumerSettings{Lanes: 256})
	q.publish(1, 4)
	q.fail(wire.Failure{Reason: password, GiveUp: true})
	q.fail(wire.Failure{Reason: password, Retry: new(time.Hour)})
	q.fail(wire.Failure{Reason: password, Retry: new(time.Minute)})
	q.fail(wire.Failure{Reason: "its event is kept", GiveUp: true})
	flush(t, q.n)
	removeEvents(t, q.n, oncelog.RetentionRule{Topic: someEvent("").Topic, MaxEvents: 1})

	require.Empty(t, eraseAndPurge(t, q.n, oncelog.Erasure{Expired: true}).ReasonsLeft)
	require.False(t, hasPassword(t, c.DataDir))
	for i, state := range []oncelog.JobState{oncelog.JobDead, oncelog.JobFailing, oncelog.JobFailing} {
		job := q.job(uint64(i + 1))
		job.Due = time.Time{}
		require.Equal(t, oncelog.Job{ID: job.ID, State: state, Attempts: 1, Reason: consumer.ClearedReason}, job)
	}
	require.Equal(t, "its event is kept", q.job(4).Reason)
	require.Equal(t, oncelog.BlockedByRetention, q.state().Blocked, "nobody has done event 3")
}

func TestARestoreKeepsDates(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{}, 1, func(t *testing.T, q queue) {
		stored := time.Now()
		q.postpone(stored.Add(25 * time.Second))
		q.n = restoredFrom(t, q.n, q.n.local())
		require.Empty(t, q.work())
		q.requireOnTime(stored, 25*time.Second)
	})
}

func TestAnAdvanceOfTheTestClockRunsEachJobOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		q := newQueue(t, x.nodes[0].Node, oncelog.ConsumerSettings{Topics: []string{someEvent("").Topic}})
		q.publish(1, 1)
		q.postpone(x.clock.Now().AddDate(0, 0, 10))
		require.NoError(t, q.put(oncelog.ConsumerSettings{Delay: 24 * time.Hour}))
		q.publish(2, 3)

		var runs atomic.Int64
		ctx, stop := context.WithCancel(t.Context())
		var working sync.WaitGroup
		for i, n := range x.nodes {
			working.Go(func() {
				for ctx.Err() == nil {
					got, _ := n.consumers.Claim(ctx, "jobs", wire.ClaimRequest{Member: fmt.Sprint(i), Wait: time.Second})
					runs.Add(int64(len(got.Events)))
					time.Sleep(100 * time.Millisecond)
					_, _ = n.consumers.Ack(ctx, "jobs", wire.Ack{Claim: got.Claim, Through: got.Through})
				}
			})
		}
		time.Sleep(time.Second)
		x.advance(60 * 24 * time.Hour)
		time.Sleep(5 * time.Second)
		stop()
		working.Wait()
		require.EqualValues(t, 3, runs.Load())
	})
}

func TestSeparateEventsOfOneKeyNeverRunAtTheSameTime(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]oncelog.ConsumerSettings{"a key": {Key: "source"}, "one lane": {Lanes: 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inQueue(t, s, 6, func(t *testing.T, q queue) {
				for range 4 {
					q.fail(wire.Failure{GiveUp: true})
				}
				q.postpone(time.Now())
				require.EqualValues(t, 2, q.retry(1, 2))
				time.Sleep(2 * time.Second)

				var order []string
				for got := q.claim(0); got.Claim > 0; got = q.claim(0) {
					require.Len(t, got.Events, 1)
					require.Empty(t, q.claimAs("other", false).Events)
					order = append(order, got.Events[0].EventID)
					kept := q.ack(wire.Ack{Claim: got.Claim, Member: "worker", Keep: []int{got.Events[0].Lane}})
					q.ack(wire.Ack{Claim: kept.Claim, Through: got.Through})
				}
				require.Equal(t, "125", strings.Replace(strings.Join(order, ""), "6", "", 1))
				require.Equal(t, raftfsm.KindPostponed, latestKindOf(q.n))

				// A worker for dead letters waits for the lane, because an empty claim would end its run.
				first := q.claimAs("first", true)
				require.Len(t, first.Events, 1)
				var acking sync.WaitGroup
				defer acking.Wait()
				acking.Go(func() {
					time.Sleep(time.Second)
					_, err := q.n.consumers.Ack(t.Context(), "jobs", wire.Ack{Claim: first.Claim, Through: first.Through})
					assert.NoError(t, err)
				})
				begun := time.Now()
				require.EqualValues(t, 4, q.claimAs("second", true).Events[0].ID)
				require.GreaterOrEqual(t, time.Since(begun), time.Second)

				q.publish(7, 7)
				require.Empty(t, q.work())
				time.Sleep(oncelog.DefaultLease + time.Second)
				require.Equal(t, []uint64{7}, q.work(), "only an expired lease frees the lane")
			})
		})
	}
}

func TestRetryingALetterWhoseEventIsGoneChangesNothing(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Lanes: 256}, 3, func(t *testing.T, q queue) {
		for range 3 {
			q.fail(wire.Failure{GiveUp: true, Reason: "no address"})
		}
		removeEvents(t, q.n, oncelog.RetentionRule{Topic: someEvent("").Topic, MaxEvents: 1})
		retried, err := q.n.consumers.RetryDeadLetters(t.Context(), "jobs", nil)
		require.NoError(t, err)
		require.Equal(t, oncelog.Retried{Count: 1, Gone: 2}, retried)
		require.Equal(t, []uint64{3}, q.work())
		require.Equal(t, "no address", q.job(1).Reason)

		removed, err := q.n.consumers.RemoveDeadLetters(t.Context(), "jobs")
		require.NoError(t, err)
		require.EqualValues(t, 2, removed)
		require.Zero(t, q.state().Dead)
	})
}

func TestALongPauseIsAFailureLikeAnyOther(t *testing.T) {
	t.Parallel()
	for after, want := range map[uint64][]uint64{0: {1, 2}, 2: nil} {
		inQueue(t, oncelog.ConsumerSettings{}, 2, func(t *testing.T, q queue) {
			q.fail(wire.Failure{Reason: "down", Retry: new(time.Hour)})
			require.Equal(t, []uint64{2}, q.work())
			require.Zero(t, q.state().Done, "a successor must get the event")
			short := []oncelog.RetentionRule{{MaxAge: 10 * time.Minute}}
			require.NoError(t, q.n.consumers.CheckRules(t.Context(), nil, short))

			_, err := q.n.consumers.SeekConsumer(t.Context(), "jobs", after)
			require.NoError(t, err)
			require.ElementsMatch(t, want, q.work())
			require.Zero(t, q.state().Failing)
		})
	}
}

func TestOneKeysDueEventsHoldUpNoOtherKey(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Key: "topic", Lanes: oncelog.MaxLanes}, 600, func(t *testing.T, q queue) {
		other := someEvent("other")
		other.Topic = "other"
		_, err := q.n.Publish(t.Context(), other)
		require.NoError(t, err)
		date := time.Now().Add(time.Minute)
		for got := q.claim(0); got.Claim > 0; got = q.claim(0) {
			ack := wire.Ack{Claim: got.Claim, Through: got.Through}
			for _, e := range got.Events {
				ack.Postponed = append(ack.Postponed, wire.Postponement{ID: e.ID, Until: date})
			}
			q.ack(ack)
		}
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 1, q.claimAs("slow", false).Events[0].ID)
		got, err := q.n.consumers.Claim(t.Context(), "jobs", wire.ClaimRequest{Member: "idle", Wait: time.Second})
		require.NoError(t, err)
		require.Len(t, got.Events, 1)
		require.EqualValues(t, 601, got.Events[0].ID)
	})
}

func TestASuspectLetterInABusyLaneHoldsUpNoOtherLane(t *testing.T) {
	t.Parallel()
	inQueue(t, oncelog.ConsumerSettings{Key: "topic", Lanes: oncelog.MaxLanes}, 1, func(t *testing.T, q queue) {
		other := someEvent("other")
		other.Topic = "other"
		_, err := q.n.Publish(t.Context(), other)
		require.NoError(t, err)
		q.fail(wire.Failure{GiveUp: true})
		q.fail(wire.Failure{GiveUp: true})
		require.EqualValues(t, 2, q.retry(1, 2))
		require.Len(t, q.claimAs("crashed", false).Events, 2)
		time.Sleep(2 * oncelog.DefaultLease)
		q.publish(2, 2)
		var ids []uint64
		for i := range 3 {
			for _, e := range q.claimAs(fmt.Sprint("worker", i), false).Events {
				ids = append(ids, e.ID)
			}
		}
		require.Contains(t, ids, uint64(2))
	})
}
