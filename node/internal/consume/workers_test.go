package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm"
)

// These are fixed scenes with real Go workers. TestWorkersKeepTheirBounds has random ones.

// starts records when the jobs of a team have started.
type starts struct {
	mu  sync.Mutex
	ids []uint64
	at  []time.Time
}

// taking returns a handler that records each job, and takes as long as length says.
func (s *starts) taking(length func(e client.Delivery) time.Duration) handler {
	return func(_ context.Context, _ *teamWorker, e client.Delivery) error {
		s.add(e.ID)
		time.Sleep(length(e))
		return nil
	}
}

func (s *starts) add(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(s.ids, id)
	s.at = append(s.at, time.Now())
}

// since returns the jobs that have started at a time or later.
func (s *starts) since(t time.Time) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearchFunc(s.at, t, time.Time.Compare)
	return slices.Clone(s.ids[i:])
}

func always(d time.Duration) func(client.Delivery) time.Duration {
	return func(client.Delivery) time.Duration { return d }
}

// inBubble runs a test in parallel to others, and on virtual time.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, test)
}

// Sixteen handlers do 80 jobs a second. A crash makes all events of a worker's claims suspect.
func TestABusyWorkerHoldsAboutASecondOfWork(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{}, 4000, 1, 3*ms)
		var claimed atomic.Int64
		tm.onClaim = func(_ *teamWorker, c wire.Claimed) { claimed.Add(int64(len(c.Events))) }
		var jobs starts
		w := tm.start(jobs.taking(always(200 * ms)))
		time.Sleep(20 * time.Second)
		require.NoError(t, w.stop())
		started := len(jobs.since(tm.begun))
		require.Greater(t, started, 1500, "the handlers are busy")
		require.Less(t, int(claimed.Load()), started*5/4, "most events start in their first claim")
	})
}

// Each claim costs a round trip. If the slow jobs decided the size of the hot key's claims, it would do 55 jobs a second.
func TestAHotKeyStaysQuickNextToSlowJobs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{Key: "source"}, 0, 1, 3*ms)
		tm.roundTrip = 60 * ms
		for i := range 400 {
			tm.publish(append(slices.Repeat([]string{"hot"}, 9), "key"+strconv.Itoa(i))...)
		}
		sorter := newSorter(&tm.FSM.Consumers().Find("c").Settings)
		hotLane := sorter.lane(&oncelog.Record{Event: oncelog.Event{Source: "hot"}})
		var quick atomic.Int64
		tm.start(func(_ context.Context, _ *teamWorker, e client.Delivery) error {
			// Jobs that end at the same instant would leave their order to the scheduler.
			length := time.Second + time.Duration(e.ID%97)*ms
			if e.Lane == hotLane {
				quick.Add(1)
				length = 5 * ms
			}
			time.Sleep(length + time.Duration(e.ID))
			return nil
		})
		const seconds = 20
		time.Sleep(seconds * time.Second)
		require.Greater(t, int(quick.Load())/seconds, 100)
	})
}

func TestAnErasureOrASeekTakesEffectWithinTwoSeconds(t *testing.T) {
	t.Parallel()
	const events = 1000
	for name, change := range map[string]func(*team){
		"erasure": func(tm *team) {
			var all []uint64
			for id := range uint64(events) {
				all = append(all, id+1)
			}
			tm.erase(all...)
		},
		"seek": func(tm *team) {
			_, err := tm.SeekConsumer(tm.t.Context(), "c", oncelog.Newest)
			require.NoError(tm.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := newTeam(t, oncelog.ConsumerSettings{Lanes: 1}, events, 1, 3*ms)
				tm.mayLoseClaims = true
				var jobs starts
				// The first job is quick, so the next claim is far too large.
				tm.start(jobs.taking(func(e client.Delivery) time.Duration { return min(time.Duration(e.ID-1)*time.Second, 300*ms) }),
					client.Concurrency(1))
				time.Sleep(100 * ms)
				change(tm)
				changed := time.Now()
				time.Sleep(time.Minute)
				require.NotEmpty(t, jobs.since(changed))
				require.Empty(t, jobs.since(changed.Add(2*time.Second)))
			})
		})
	}
}

func TestBatchSizeKeepsAClaimUntilItIsDone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{}, 20, 1, 3*ms)
		var claims atomic.Int64
		tm.onClaim = func(*teamWorker, wire.Claimed) { claims.Add(1) }
		var jobs starts
		tm.start(jobs.taking(always(300*ms)), client.Concurrency(1), client.BatchSize(20))
		time.Sleep(7 * time.Second)
		require.Len(t, jobs.since(tm.begun), 20)
		require.EqualValues(t, 1, claims.Load())
	})
}

func TestAFailureIsReportedBeforeItsClaimEnds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{MaxAttempts: 5}, 100, 1, 3*ms)
		tm.start(func(_ context.Context, _ *teamWorker, e client.Delivery) error {
			switch e.ID {
			case 1: // The next claim is large.
				return nil
			case 2:
				return errOnce
			}
			time.Sleep(300 * ms)
			return nil
		}, client.Concurrency(1))
		time.Sleep(100 * ms)
		require.Equal(t, 1, tm.state().Failing)
	})
}

// withKeys returns a team whose events have these sources, which are their keys.
func withKeys(t *testing.T, sources ...string) *team {
	t.Helper()
	tm := newTeam(t, oncelog.ConsumerSettings{Key: "source", Lanes: oncelog.MaxLanes}, 0, 1, 3*ms)
	tm.publish(sources...)
	lanes, sorter := make(map[int]bool), newSorter(&tm.FSM.Consumers().Find("c").Settings)
	for _, source := range sources {
		lanes[sorter.lane(&oncelog.Record{Event: oncelog.Event{Source: source}})] = true
	}
	require.Len(t, lanes, len(slices.Compact(slices.Sorted(slices.Values(sources)))), "each key needs its own lane")
	return tm
}

func TestTheFailureOfAnErasedJobLeavesTheOtherJobsAlone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "erased", "other", "erased")
		var jobs starts
		w := tm.start(func(ctx context.Context, _ *teamWorker, e client.Delivery) error {
			jobs.add(e.ID)
			switch e.ID {
			case 1:
				tm.erase(1)
				return errors.New("there is no such customer")
			case 2:
				sleep.For(ctx, 5*time.Second)
			}
			return ctx.Err()
		})
		time.Sleep(2 * time.Second)
		require.ElementsMatch(t, []uint64{1, 2, 3}, jobs.since(tm.begun), "event 3 doesn't wait for the slow job")
		time.Sleep(4 * time.Second)
		require.Len(t, jobs.since(tm.begun), 3, "the slow job runs once")
		require.Zero(t, tm.state().Lag)
		require.NoError(t, w.stop())
	})
}

// The other lanes move ahead during the slow job. Retention then removes their events.
func TestAWorkerThatWasStoppedDuringASlowJobReturnsToNoGap(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "slow", "quick")
		var jobs starts
		handle := jobs.taking(func(e client.Delivery) time.Duration { return map[uint64]time.Duration{1: time.Minute}[e.ID] })
		w := tm.start(handle)
		time.Sleep(time.Second)
		for range 3 {
			tm.publish("quick")
		}
		time.Sleep(30 * time.Second)
		require.NoError(t, w.stop())
		tm.publish("quick")
		tm.trim("quick")

		w = tm.start(handle)
		time.Sleep(time.Second)
		require.NoError(t, w.stop())
		require.ElementsMatch(t, []uint64{1, 2, 3, 4, 5, 6}, jobs.since(tm.begun))
	})
}

// The worker gives event 3 back, and the node can no longer read it.
func TestAnEventThatRetentionRemovesFromAClaimIsNotSkippedSilently(t *testing.T) {
	t.Parallel()
	for name, removal := range map[string]time.Duration{"before the claim shrinks": 500 * ms, "after that": 3 * time.Second} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := withKeys(t, "b", "a")
				tm.publish("a")
				tm.publish("b", "b")
				tm.publish("a")
				var isFinished atomic.Bool
				w := tm.start(func(ctx context.Context, _ *teamWorker, e client.Delivery) error {
					switch e.ID {
					case 2:
						isFinished.Store(sleep.For(ctx, 25*time.Second))
					case 4:
						time.Sleep(1500 * ms)
					}
					return nil
				}, client.Concurrency(2))
				time.Sleep(removal)
				tm.trim("a")
				time.Sleep(time.Minute)
				require.True(t, isFinished.Load(), "the running job keeps its claim")
				require.ErrorIs(t, w.stop(), oncelog.ErrTrimmed)
			})
		})
	}
}

// Retention removes the events 2 and 3 while their jobs run. The worker then wants to give lane b back, but the node
// can't tell that event 2 belongs to another lane.
func TestJobsMayOutlastTheRetentionOfTheirEvents(t *testing.T) {
	t.Parallel()
	for name, events := range map[string]struct{ claimed, later []string }{
		"a lane with another event": {[]string{"b"}, []string{"a"}},
		"a finished lane":           {[]string{"c", "c"}, []string{"a", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := withKeys(t, "a", "a", "b")
				tm.publish(events.claimed...)
				var jobs starts
				w := tm.start(jobs.taking(func(e client.Delivery) time.Duration {
					return map[uint64]time.Duration{2: time.Minute, 3: 3 * time.Second, 4: 4 * time.Second}[e.ID]
				}))
				time.Sleep(time.Second)
				tm.publish(events.later...)
				tm.trim("a")
				tm.trim("b")
				time.Sleep(2 * time.Minute)
				require.NoError(t, w.stop())
				require.Len(t, jobs.since(tm.begun), 3+len(events.claimed)+len(events.later))
				require.Zero(t, tm.state().Lag)
			})
		})
	}
}

// Event 2 is removed while its job runs, and lane b stays in the claim. That job must still be done.
func TestALaneThatWaitsAtAGapHidesNoUnfinishedJob(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*teamWorker) error{
		"crash":   func(w *teamWorker) error { w.crash(); return nil },
		"stop":    func(w *teamWorker) error { w.cancel(); return w.ctx.Err() },
		"failure": func(*teamWorker) error { return errOnce },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := withKeys(t, "a", "a", "b")
				tm.mayLoseClaims = true
				tm.publish("b")
				tm.start(func(_ context.Context, w *teamWorker, e client.Delivery) error {
					time.Sleep(map[uint64]time.Duration{2: time.Minute, 3: 3 * time.Second}[e.ID])
					if e.ID == 2 {
						return end(w)
					}
					return nil
				})
				time.Sleep(time.Second)
				tm.publish("a")
				tm.trim("a")
				tm.trim("b")
				time.Sleep(3 * time.Minute)
				_, err := tm.Claim(t.Context(), "c", wire.ClaimRequest{Member: "next"})
				require.ErrorIs(t, err, oncelog.ErrTrimmed)
			})
		})
	}
}

// Retention only removes the finished event 3, so the node can count all open events. Lane b still waits in the claim.
func TestALaneThatWaitsAtAGapStartsNoErasedJob(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a", "a", "b")
		tm.publish("b", "b")
		var jobs starts
		w := tm.start(jobs.taking(func(e client.Delivery) time.Duration {
			return map[uint64]time.Duration{2: time.Minute, 3: 3 * time.Second, 4: 10 * time.Second}[e.ID]
		}))
		time.Sleep(time.Second)
		tm.trim("b")
		time.Sleep(4 * time.Second)
		tm.erase(5)
		time.Sleep(2 * time.Minute)
		require.NoError(t, w.stop())
		require.ElementsMatch(t, []uint64{1, 2, 3, 4}, jobs.since(tm.begun))
	})
}

// Claims requests several batches together, and gives the later ones back after a slow one.
func TestClaimsSkipsNoBatchThatRetentionHasRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{}, 0, 1, 3*ms)
		for range 4 {
			tm.publish("a")
		}
		var last error
		for claim, err := range tm.connect().consumer.Claims(t.Context(), 1) {
			last = err
			if err != nil || claim.Events[0].ID == 4 {
				break
			}
			if claim.Events[0].ID == 2 { // Its claim has event 3 too.
				time.Sleep(time.Second)
				tm.trim("a")
			}
			claim.Done()
		}
		require.ErrorIs(t, last, oncelog.ErrTrimmed)
	})
}

func TestRetentionMayRemoveEventsThatAClaimHasGivenBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "b", "a", "a", "b", "b")
		var jobs starts
		handle := jobs.taking(func(e client.Delivery) time.Duration { return map[uint64]time.Duration{3: time.Minute}[e.ID] })
		slow := tm.start(handle, client.Concurrency(1), client.BatchSize(5))
		time.Sleep(2 * time.Second)
		other := tm.start(handle)
		time.Sleep(time.Second)
		tm.publish("a", "b")
		tm.trim("a")
		tm.trim("b")
		time.Sleep(2 * time.Minute)
		require.NoError(t, slow.stop())
		require.NoError(t, other.stop())
		require.ElementsMatch(t, []uint64{1, 2, 3, 4, 5, 6, 7}, jobs.since(tm.begun))
	})
}

// After a change of the topics, the node can't take lanes back.
func TestAClaimThatCannotShrinkContinuesNextToItsSlowJob(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a", "b", "b", "b", "b")
		var jobs starts
		tm.start(jobs.taking(func(e client.Delivery) time.Duration {
			return map[bool]time.Duration{true: time.Minute, false: 1500 * ms}[e.ID == 1]
		}))
		time.Sleep(10 * ms)
		tm.put(oncelog.ConsumerSettings{Topics: []string{"a", "b", "c"}})
		time.Sleep(10 * time.Second)
		require.Len(t, jobs.since(tm.begun), 5)
	})
}

// retrying returns a team with a retried dead letter for each source.
func retrying(t *testing.T, sources ...string) *team {
	t.Helper()
	tm := withKeys(t, sources...)
	failing := tm.start(func(context.Context, *teamWorker, client.Delivery) error { return oncelog.GiveUp(errors.New("down")) })
	time.Sleep(time.Minute)
	require.NoError(t, failing.stop())
	_, err := tm.RetryDeadLetters(t.Context(), "c", nil)
	require.NoError(t, err)
	return tm
}

func TestASlowRetriedLetterOnlyHoldsUpItsOwnKey(t *testing.T) {
	for name, others := range map[string]time.Duration{"finished letters": ms, "waiting letters": 1500 * ms} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := retrying(t, "a", "b", "c", "d", "e")
				var jobs starts
				tm.start(jobs.taking(func(e client.Delivery) time.Duration {
					return map[bool]time.Duration{true: time.Minute, false: others}[e.ID == 1]
				}), client.Concurrency(2))
				time.Sleep(100 * ms)
				tm.publish("a", "b", "e")
				time.Sleep(20 * time.Second)
				require.ElementsMatch(t, []uint64{1, 2, 3, 4, 5, 7, 8}, jobs.since(tm.begun))
				time.Sleep(time.Minute)
				require.ElementsMatch(t, []uint64{1, 2, 3, 4, 5, 6, 7, 8}, jobs.since(tm.begun))
			})
		})
	}
}

func TestKeepForSeparateEventsCanBeRetried(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := retrying(t, "a", "b", "c")
		got := tm.claimAs("m", 0)
		require.Equal(t, []uint64{1, 2, 3}, positions(got))
		keep := wire.Ack{Claim: got.Claim, Events: []uint64{1}, Through: 1, Keep: []int{got.Events[1].Lane}, Member: "m"}
		kept := tm.mustAck(keep)
		require.NotEqual(t, got.Claim, kept.Claim)
		require.Equal(t, kept, tm.mustAck(keep), "a retry after a lost response")
		require.Equal(t, []uint64{3}, positions(tm.claimAs("other", 0)))
		require.Zero(t, tm.mustAck(wire.Ack{Claim: kept.Claim, Events: []uint64{1, 2}, Through: 2}).Left)
	})
}

func TestAPauseStopsAClaimOfRetriedLetters(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := newTeam(t, oncelog.ConsumerSettings{}, 16, 1, 3*ms)
		failing := tm.start(func(context.Context, *teamWorker, client.Delivery) error { return oncelog.GiveUp(errors.New("down")) })
		time.Sleep(time.Minute)
		require.NoError(t, failing.stop())
		retried, err := tm.RetryDeadLetters(t.Context(), "c", nil)
		require.NoError(t, err)
		require.EqualValues(t, 16, retried.Count)

		var jobs starts
		tm.start(jobs.taking(always(1900*ms)), client.Concurrency(2))
		time.Sleep(100 * ms)
		_, err = tm.PauseConsumer(t.Context(), "c", true)
		require.NoError(t, err)
		late := time.Now().Add(2 * time.Second)
		time.Sleep(time.Minute)
		require.Empty(t, jobs.since(late))
		_, err = tm.PauseConsumer(t.Context(), "c", false)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Len(t, jobs.since(tm.begun), 16)
	})
}

// The node must refuse on its own, because the leader may be the node that is too old.
func TestAWorkerFailsAnEventThatItsClusterCannotPostpone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a")
		tm.CheckKind = func(context.Context, raftfsm.Kind) error {
			return fmt.Errorf("%w: node n1 runs an earlier version; upgrade it", oncelog.ErrNotReady)
		}
		w := tm.start(func(context.Context, *teamWorker, client.Delivery) error {
			return oncelog.Postpone(time.Now().Add(time.Hour))
		})
		time.Sleep(10 * time.Second)
		require.NoError(t, w.stop())
		state := tm.state()
		require.Zero(t, state.Postponed)
		require.Len(t, state.Failures, 1)
		require.Contains(t, state.Failures[0].Reason, "upgrade all nodes")
	})
}

// The node has no lane to take back, which doesn't mean that it's unable to.
func TestAClaimDoesNotReturnToLanesThatWereErased(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a", "b", "c", "c", "c")
		var jobs starts
		tm.start(jobs.taking(always(3*time.Second)), client.Concurrency(2))
		time.Sleep(100 * ms)
		tm.erase(3, 4, 5)
		time.Sleep(time.Minute)
		require.ElementsMatch(t, []uint64{1, 2}, jobs.since(tm.begun))
	})
}

func TestAnInterruptedJobGoesBackWhileAnotherOneFinishes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "interrupted", "stubborn")
		w := tm.start(func(_ context.Context, w *teamWorker, e client.Delivery) error {
			if e.ID == 2 {
				time.Sleep(time.Minute)
				return nil
			}
			sleep.For(w.ctx, time.Hour)
			return w.ctx.Err()
		})
		time.Sleep(100 * ms)
		w.cancel()
		time.Sleep(100 * ms)
		got := tm.claimAs("next", 0)
		require.Equal(t, []uint64{1}, positions(got))
		require.Equal(t, 1, got.Events[0].Attempt)
		require.False(t, got.Events[0].Redelivered)
	})
}

// A cancellation reaches related contexts one after the other, so the handler's can be first.
func TestAJobThatSeesTheStopBeforeItsWorkerUsesNoAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "interrupted")
		tm.start(func(_ context.Context, w *teamWorker, _ client.Delivery) error {
			time.AfterFunc(ms, w.cancel)
			return context.Canceled
		})
		time.Sleep(100 * ms)
		got := tm.claimAs("next", 0)
		require.Equal(t, []uint64{1}, positions(got))
		require.Equal(t, 1, got.Events[0].Attempt)
	})
}

func TestOtherFailuresDoNotWaitForAStop(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{
		context.DeadlineExceeded, oncelog.GiveUp(context.Canceled), oncelog.NotTried(context.Canceled, time.Minute),
	} {
		synctest.Test(t, func(t *testing.T) {
			w := withKeys(t, "fails").connect()
			var returned, reported time.Time
			handle := func(context.Context, client.Delivery) error {
				returned = time.Now()
				return failure
			}
			require.NoError(t, w.consumer.Run(w.ctx, handle, client.OnFailure(func(client.Delivery, error) {
				reported = time.Now()
				w.cancel()
			})))
			require.Equal(t, returned, reported, failure)
		})
	}
}

// Event 1 is done when its claim ends, and the node can no longer read it.
func TestRetentionMayRemoveAFinishedEventOfALaneThatIsGivenBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a")
		tm.publish("a")
		var jobs starts
		w := tm.start(jobs.taking(always(3 * time.Second)))
		time.Sleep(time.Second)
		tm.trim("a")
		time.Sleep(time.Minute)
		require.NoError(t, w.stop())
		require.Equal(t, []uint64{1, 2}, jobs.since(tm.begun))
	})
}

func TestRetentionMayRemoveAFailedEventWhoseRetryHasSucceeded(t *testing.T) {
	t.Parallel()
	for name, sources := range map[string][]string{
		"the last of its lane": {"a", "a", "slow"},
		"before another one":   {"a", "a", "slow", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				tm := withKeys(t, sources...)
				w := tm.start(func(_ context.Context, _ *teamWorker, e client.Delivery) error {
					if e.ID == 2 && e.Attempt == 1 {
						return errOnce
					}
					time.Sleep(map[uint64]time.Duration{3: time.Minute}[e.ID])
					return nil
				})
				time.Sleep(15 * time.Second)
				tm.publish("a", "slow")
				time.Sleep(time.Second)
				tm.trim("a")
				tm.trim("slow")
				time.Sleep(2 * time.Minute)
				require.NoError(t, w.stop())
				require.Zero(t, tm.state().Lag)
			})
		})
	}
}

func TestDeadLettersGetTheirLanesNextToABacklog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := withKeys(t, "a", "b")
		failing := tm.start(func(context.Context, *teamWorker, client.Delivery) error { return oncelog.GiveUp(errors.New("down")) })
		time.Sleep(time.Minute)
		require.NoError(t, failing.stop())
		tm.publish(slices.Repeat([]string{"a", "b"}, 50)...)
		var jobs starts
		tm.start(jobs.taking(always(7 * time.Second)))
		time.Sleep(time.Second)

		for id := range uint64(2) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			got, err := tm.Claim(ctx, "c", wire.ClaimRequest{Member: "dead", Dead: true, Limit: 1})
			cancel()
			require.NoError(t, err)
			require.Equal(t, []uint64{id + 1}, positions(got))
			tm.mustAck(wire.Ack{Claim: got.Claim, Through: got.Through})
		}
		time.Sleep(time.Hour)
		require.Len(t, jobs.since(tm.begun), 100, "no job is repeated")
	})
}

func TestTheRetriedLettersOfOneLaneKeepUpWithItsBacklog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		tm := retrying(t, slices.Repeat([]string{"a"}, 32)...)
		tm.publish(slices.Repeat([]string{"a"}, 900)...)
		var jobs starts
		tm.start(jobs.taking(always(40 * ms)))
		time.Sleep(15 * time.Second)
		started := jobs.since(tm.begun)
		require.Contains(t, started, uint64(32))
		require.Contains(t, started, uint64(33))
	})
}
