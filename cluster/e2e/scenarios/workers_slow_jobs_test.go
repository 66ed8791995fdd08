package scenarios

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// withJobs runs a test with a queue of jobs on virtual time.
func withJobs(t *testing.T, s oncelog.ConsumerSettings, test func(*testing.T, *jobQueue)) {
	t.Helper()
	inBubble(t, cluster.Options{}, func(t *testing.T, c *simulated.Cluster) {
		nodes := c.HTTPClient()
		t.Cleanup(nodes.CloseIdleConnections)
		test(t, newJobQueue(t, c.Cluster, nodes.Transport, s))
	})
}

// requireOnlyOneLaneWaits checks that job 1 only holds up its own lane.
func (q *jobQueue) requireOnlyOneLaneWaits() {
	q.t.Helper()
	state := q.state()
	require.Len(q.t, state.Claims, 1)
	require.Len(q.t, state.Claims[0].Lanes, 1)
	q.t.Logf("%d of %d jobs are done while one is stuck", q.published-int(state.Lag), q.published)
	require.LessOrEqual(q.t, int(state.Lag), q.published/10)
}

func TestASlowJobOnlyDelaysItsOwnLane(t *testing.T) {
	t.Parallel()
	for name, workers := range map[string][]int{"16 handlers": {16}, "2 handlers": {2}, "two workers with one handler": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, oncelog.ConsumerSettings{}, func(t *testing.T, q *jobQueue) {
				q.publish(100)
				handle, finish := stuckAt(t, 1)
				for _, handlers := range workers {
					q.work(direct, handle, client.Concurrency(handlers), client.BatchSize(50))
					time.Sleep(100 * time.Millisecond)
				}
				q.publish(100)
				time.Sleep(5 * time.Second)
				q.requireOnlyOneLaneWaits()
				finish()
				q.requireEachOnce()
			})
		})
	}
}

// Without faults, no job runs twice, however the workers pass the lanes around.
func TestJobsOfAllLengthsRunOnceAndInOrder(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{}, func(t *testing.T, q *jobQueue) {
		var last [oncelog.DefaultLanes]atomic.Uint64
		for _, handlers := range []int{16, 3, 1} {
			q.work(direct, func(e client.Delivery) error {
				if before := last[e.Lane].Swap(e.ID); before > e.ID || e.Redelivered {
					t.Errorf("job %d comes after job %d, redelivered: %t", e.ID, before, e.Redelivered)
				}
				lengths := []time.Duration{0, time.Millisecond, 30 * time.Millisecond, 30 * time.Millisecond, time.Second, 2 * time.Second}
				time.Sleep(lengths[rand.New(rand.NewPCG(e.ID, 0)).IntN(len(lengths))])
				return nil
			}, client.Concurrency(handlers))
		}
		for range 4 {
			q.publish(60)
			time.Sleep(time.Second)
		}
		q.requireEachOnce()
	})
}

func TestALoneHandlerKeepsTheOrderOfTheLogAfterASlowJob(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{Lanes: 3}, func(t *testing.T, q *jobQueue) {
		q.publish(30)
		var order []uint64
		stop := q.work(direct, func(e client.Delivery) error {
			order = append(order, e.ID)
			if e.ID%10 == 2 {
				time.Sleep(2 * time.Second)
			}
			return nil
		}, client.Concurrency(1), client.BatchSize(30))
		q.requireEachOnce()
		require.NoError(t, stop())
		require.True(t, slices.IsSorted(order), "%v", order)
	})
}

func TestGivingLanesBackSurvivesLostResponses(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{Lease: 3 * time.Second}, func(t *testing.T, q *jobQueue) {
		q.publish(100)
		var lost atomic.Int64
		losesResponses := func(body string, send func() (*http.Response, error)) (*http.Response, error) {
			response, err := send()
			if err != nil || !strings.Contains(body, `"keep"`) || lost.Add(1) > 8 {
				return response, err
			}
			return nil, errors.Join(errLinkDown, response.Body.Close())
		}
		handle, finish := stuckAt(t, 1)
		q.work(losesResponses, handle, client.Concurrency(1), client.BatchSize(100))
		time.Sleep(100 * time.Millisecond)
		q.work(direct, handle)
		time.Sleep(10 * time.Second)
		require.Greater(t, lost.Load(), int64(8))
		q.requireOnlyOneLaneWaits()
		finish()
		q.requireEachOnce()
	})
}

func TestAWorkerDoesNotTakeOverItsOwnClaimAfterAnOutage(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{Lease: 2 * time.Second}, func(t *testing.T, q *jobQueue) {
		q.publish(20)
		// Requests for events get through before the renewals do.
		var losesClaims, losesAcks atomic.Bool
		link := func(body string, send func() (*http.Response, error)) (*http.Response, error) {
			if isAck := strings.HasPrefix(body, `{"claim"`); isAck && losesAcks.Load() || !isAck && losesClaims.Load() {
				return nil, errLinkDown
			}
			return send()
		}
		handle, finish := stuckAt(t, 1)
		q.work(link, handle)
		time.Sleep(time.Second)
		losesClaims.Store(true)
		losesAcks.Store(true)
		time.Sleep(5 * time.Second)
		losesClaims.Store(false)
		time.Sleep(5 * time.Second)
		losesAcks.Store(false)
		q.publish(20)
		time.Sleep(3 * time.Second)
		finish()
		q.requireEachOnce()
	})
}

// The job that wasn't tried is in one claim, and a slow job in another.
func TestAllClaimsOfAWorkerShareItsPause(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{}, func(t *testing.T, q *jobQueue) {
		const pause = 10 * time.Second
		q.publish(60)
		var refusedAt atomic.Pointer[time.Time]
		q.work(direct, func(e client.Delivery) error {
			if at := refusedAt.Load(); at != nil && time.Since(*at) < pause {
				t.Errorf("job %d starts %s into the pause", e.ID, time.Since(*at))
			}
			if e.ID == 1 {
				time.Sleep(3 * time.Second)
			}
			if e.ID == 61 {
				time.Sleep(100 * time.Millisecond) // the worker is asking for other jobs by then
			}
			if e.ID == 61 && refusedAt.CompareAndSwap(nil, new(time.Now())) {
				return oncelog.NotTried(errors.New("429"), pause)
			}
			return nil
		})
		time.Sleep(time.Second)
		q.publish(1)
		q.await("the refusal", func() bool { return refusedAt.Load() != nil })
		time.Sleep(100 * time.Millisecond) // the worker may not have released the refused job yet
		require.Len(t, q.state().Claims, 1, "job 1 is still running")
		q.publish(20)
		q.await("all jobs are done", func() bool { return q.state().Lag == 0 })
		require.Less(t, time.Since(*refusedAt.Load()), pause+time.Second)
		require.Equal(t, 2, q.started()[61])
	})
}

func TestAStopWaitsForAllClaims(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{Lanes: oncelog.MaxLanes, Lease: time.Hour}, func(t *testing.T, q *jobQueue) {
		stop := q.work(direct, func(client.Delivery) error {
			time.Sleep(5 * time.Second)
			return nil
		}, client.Concurrency(3))
		for range 5 {
			q.publish(1)
			time.Sleep(100 * time.Millisecond)
		}
		claims := q.state().Claims
		require.Len(t, claims, 3, "they share the worker's concurrency")
		for _, claim := range claims {
			require.Equal(t, claims[0].Member, wire.WorkerOf(claim.Member))
		}
		require.NoError(t, stop())
		require.Empty(t, q.state().Claims)
		require.EqualValues(t, 2, q.state().Lag)
	})
}

func TestAWorkerThatCannotRunARetryContinuesOnceAnotherHas(t *testing.T) {
	withJobs(t, oncelog.ConsumerSettings{Lanes: oncelog.MaxLanes, MaxAttempts: 3}, func(t *testing.T, q *jobQueue) {
		q.publish(2)
		stuck, finish := stuckAt(t, 1)
		q.work(direct, func(e client.Delivery) error {
			if e.ID == 2 {
				return errors.New("an ordinary failure")
			}
			return stuck(e)
		})
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, q.started()[2], "the retry must not run next to job 1")
		stop := q.work(direct, stuck)
		q.await("the retry is done", func() bool { return q.state().Lag == 1 })
		require.NoError(t, stop())
		q.publish(3)
		q.await("the first worker continues", func() bool { return q.state().Lag == 1 })
		finish()
	})
}

// Two jobs crash their worker each time. Every seventh job fails until its last attempt, so a single
// crash that counted against it would make it a dead letter.
func TestOnlyTheJobsThatCrashAWorkerBecomeDeadLetters(t *testing.T) {
	testenv.Long(t)
	const attempts = 3
	withJobs(t, oncelog.ConsumerSettings{Lease: time.Second, MaxAttempts: attempts}, func(t *testing.T, q *jobQueue) {
		poisoned := []uint64{30, 75}
		var crashes atomic.Int64
		var lives sync.WaitGroup
		defer lives.Wait()
		for q.published < 120 || q.state().Lag > 0 {
			var isDead atomic.Bool
			stop := q.work(func(_ string, send func() (*http.Response, error)) (*http.Response, error) {
				if isDead.Load() {
					return nil, errLinkDown
				}
				return send()
			}, func(e client.Delivery) error {
				if q.started()[e.ID] > 1 && !e.Redelivered {
					t.Errorf("job %d looks new, but has started before", e.ID)
				}
				time.Sleep(time.Duration(e.ID%5) * 50 * time.Millisecond)
				if slices.Contains(poisoned, e.ID) {
					time.Sleep(500 * time.Millisecond)
					crashes.Add(1)
					isDead.Store(true)
				}
				if e.ID%7 == 0 && e.Attempt < attempts {
					return errors.New("an ordinary failure")
				}
				return nil
			})
			q.await("a crash or the end", func() bool {
				if q.published < 120 {
					q.publish(2)
				}
				return isDead.Load() || q.published == 120 && q.state().Lag == 0
			})
			lives.Go(func() { _ = stop() })
		}
		var dead []uint64
		for letter, err := range q.log.DeadLetters(t.Context(), jobsName) {
			require.NoError(t, err)
			dead = append(dead, letter.ID)
		}
		require.Equal(t, poisoned, dead)
		require.GreaterOrEqual(t, crashes.Load(), int64(attempts*len(poisoned)))
	})
}
