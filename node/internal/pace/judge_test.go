package pace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

const restSeconds = int(restTime / time.Second)

func slowDisk(node int) func([]machine) {
	return func(m []machine) { m[node].disk = 100 * ms }
}

func TestALeaderThatMissesAVoterHandsOverToOneThatReachesIt(t *testing.T) {
	simulate(t, threeOrMore, func(t *testing.T, w *world) {
		began := w.second
		w.run(30, func(m []machine) {
			m[1].cutFrom = []int{0}
			m[1].delay = 150 * ms // distance is no trouble
		})
		require.Equal(t, []int{began + 3}, w.attempts)
		require.Greater(t, w.leader, 1)
	})
}

func TestASlowLeaderStaysIfOnlyItReachesAVoter(t *testing.T) {
	simulate(t, []int{5}, func(t *testing.T, w *world) {
		w.run(20, func(m []machine) {
			m[0].disk = 100 * ms
			m[4].cutFrom = []int{1, 2, 3}
		})
		require.Empty(t, w.attempts)
		require.Equal(t, oncelog.WaitNoSuccessor, w.wait)
	})
}

func TestOnlyAVoterThatCanLeadIsChosen(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		w.run(20, func(m []machine) {
			m[0].disk = 100 * ms
			m[1].isOld = true
			m[2].isUnfit = true
		})
		require.Empty(t, w.attempts)
		require.Equal(t, oncelog.WaitNoSuccessor, w.wait)
		w.run(1, func(m []machine) {
			m[0].disk = 100 * ms
			m[1].isOld = true
		})
		require.Equal(t, 2, w.leader)
	})
}

func TestSlownessThatFollowsTheLeaderMovesItOnceInTenMinutes(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		w.run(restSeconds+30, func(m []machine) { m[w.leader].disk = 100 * ms })
		require.Len(t, w.attempts, 2)
		require.GreaterOrEqual(t, w.attempts[1]-w.attempts[0], restSeconds)
		require.Equal(t, oncelog.WaitRecent, w.wait)
	})
}

func TestBurstsOfWorkDoNotEndTheWait(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		for range 3 {
			w.run(15, func(m []machine) { m[w.leader].delay = 100 * ms })
			w.run(3*provingRounds, func([]machine) {})
		}
		require.Len(t, w.attempts, 1)
	})
}

func TestALeaderThatHasLedWellOnlySkipsTheWaitForALastingFault(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		w.run(5+provingRounds, slowDisk(0))
		w.run(keptRounds, func([]machine) {})
		w.run(mostRounds-1, slowDisk(w.leader))
		require.Equal(t, oncelog.WaitRecent, w.wait)
		w.run(keptRounds, func([]machine) {})
		require.Len(t, w.attempts, 1)
		w.run(badRounds, func(m []machine) { m[w.leader].cutFrom = []int{0} })
		require.Len(t, w.attempts, 2)
	})
}

func TestTheWaitOutlastsTheNodeThatBeganIt(t *testing.T) {
	simulate(t, []int{5}, func(t *testing.T, w *world) {
		w.run(5, slowDisk(0))
		w.run(30, func(m []machine) {
			m[0].isDown = true
			m[w.leader].disk = 100 * ms
		})
		require.Len(t, w.attempts, 1)
	})
}

func TestALeaderThatCommitsNothingDoesNotWait(t *testing.T) {
	simulate(t, threeOrMore, func(t *testing.T, w *world) {
		w.run(5, slowDisk(0))
		w.run(keptRounds, func([]machine) {})
		second := w.leader
		w.isIdle = true
		w.run(keptRounds, func(m []machine) { m[second].delay = 100 * ms })
		require.Equal(t, oncelog.WaitRecent, w.wait, "it has nothing to commit")
		w.named, w.isCopying = second, true
		w.run(4, func(m []machine) { m[second].dropsFullPackets = true })
		require.NotEqual(t, second, w.leader)
	})
}

func TestFailedAttemptsBackOff(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		w.failsHandovers = true
		w.run(80, slowDisk(0))
		require.Equal(t, []int{13, 15, 19, 27, 43, 75}, w.attempts)
		require.Equal(t, oncelog.WaitRetry, w.wait)
		w.run(50, func(m []machine) { m[0].dropsFullPackets = true })
		require.Equal(t, []int{105, 135}, w.attempts[6:], "without commits, there are no writes to pause")
	})
}

func TestANamedLeaderKeepsItsPlace(t *testing.T) {
	t.Parallel()
	far := func(delay time.Duration) func([]machine) {
		return func(m []machine) { m[2].delay = delay }
	}
	name := func(w *world) {
		w.run(keptRounds, far(50*ms))
		w.named = 2
		w.run(2, far(50*ms)) // the election takes a while
		w.leader = 2
		w.run(30, far(100*ms))
	}
	t.Run("until it becomes much slower", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			name(w)
			require.Equal(t, oncelog.WaitNamed, w.wait)
			w.run(3, far(200*ms))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("until it misses a voter", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			name(w)
			w.run(3, func(m []machine) { m[2].cutFrom = []int{0} })
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("until another node has led", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			name(w)
			w.leader = 0
			w.run(2*keptRounds, far(50*ms))
			w.leader = 2
			w.run(1, far(50*ms))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("but a fault that had ended excuses no new one", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(keptRounds, far(200*ms))
			w.run(2, far(0))
			w.named, w.leader = 2, 2
			w.run(keptRounds, far(0))
			require.Empty(t, w.attempts)
			w.run(3, far(200*ms))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("but not if its disk becomes slow right after its start and the choice", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.judges[2].history = nil
			w.named, w.leader = 2, 2
			w.run(keptRounds, slowDisk(2))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("even if it hadn't written since its start", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.reports[2].Disk, w.isIdle = 0, true
			w.run(keptRounds, slowDisk(2))
			w.named = 2
			w.run(1, slowDisk(2))
			w.leader, w.isIdle = 2, false
			w.run(30, slowDisk(2))
			require.Equal(t, oncelog.WaitNamed, w.wait)
		})
	})
	t.Run("even if its slow disk was idle then", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(1, slowDisk(2))
			w.isIdle = true
			w.run(2*keptRounds, slowDisk(2))
			w.named, w.leader, w.isIdle = 2, 2, false
			w.run(30, slowDisk(2))
			require.Equal(t, oncelog.WaitNamed, w.wait)
		})
	})
}

func TestAHandoverWaitsForACopyThatAdvances(t *testing.T) {
	t.Parallel()
	t.Run("until the copy stops", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.isCopying = true
			w.run(30, slowDisk(0))
			require.Equal(t, oncelog.WaitCopy, w.wait)
			w.isCopying = false
			w.run(keptRounds, slowDisk(0))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("unless writes fail", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.isCopying = true
			w.run(3, func(m []machine) { m[1].cutFrom = []int{0} })
			require.Len(t, w.attempts, 1)
		})
	})
}

func TestADisabledHandoverOnlyReports(t *testing.T) {
	simulate(t, threeOrMore, func(t *testing.T, w *world) {
		w.judges[0].disabled = true
		w.run(20, func(m []machine) { m[0].dropsFullPackets = true })
		require.Empty(t, w.attempts)
		require.Equal(t, oncelog.WaitDisabled, w.wait)
		require.True(t, w.everSlow[0])
	})
}

// Each machine gets random faults that stay, and the leader's work may slow it down too.
func TestLeadershipNeverGoesInCircles(t *testing.T) {
	simulate(t, allSizes, func(t *testing.T, w *world) {
		for range 5 {
			fixed := make([]machine, len(w.ids))
			for i := range fixed {
				fixed[i].disk = 3 * ms
				switch draw := w.random.IntN(2*len(faultsOfOne) + 2); {
				case draw < len(faultsOfOne):
					faultsOfOne[draw].apply(&fixed[i])
				case draw < len(faultsOfOne)+2:
					fixed[i].cutFrom = []int{(i + 1) % len(fixed)}
				}
			}
			work := time.Duration(w.random.IntN(2)) * 200 * ms
			w.attempts = nil
			leaders := []int{w.leader}
			for range 60 {
				w.run(1, func(m []machine) {
					copy(m, fixed)
					m[w.leader].disk += work
				})
				// For ten rounds, the verdict may still rest on the previous faults.
				if len(w.attempts) > 0 && w.attempts[len(w.attempts)-1] == w.second {
					require.NotContains(t, leaders[1:], w.leader, "%+v", fixed)
					leaders = append(leaders, w.leader)
				}
			}
			require.LessOrEqual(t, len(w.attempts), 2, "%+v", fixed)
		}
	})
}
