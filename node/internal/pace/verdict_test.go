package pace

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestASlowLeaderHandsOverOnceAndAllNameTheCause(t *testing.T) {
	t.Parallel()
	for _, fault := range faultsOfOne {
		t.Run(fault.name, func(t *testing.T) {
			simulate(t, threeOrMore, func(t *testing.T, w *world) {
				began := w.second
				w.run(30, func(m []machine) { fault.apply(&m[0]) })
				require.Equal(t, []int{began + 3}, w.attempts)
				require.Equal(t, map[int]bool{0: true}, w.everSlow)
				for observer := range w.ids {
					slow := w.slowness(observer, 0)
					require.Equal(t, fault.cause, slow.Cause)
					require.Greater(t, slow.Millis, 3*slow.OthersMillis)
				}
			})
		})
	}
}

// A lossy follower once made the leader look poorly connected.
func TestAFaultOfOneFollowerCausesNoElection(t *testing.T) {
	t.Parallel()
	for _, fault := range faultsOfOne {
		t.Run(fault.name, func(t *testing.T) {
			simulate(t, threeOrMore, func(t *testing.T, w *world) {
				w.run(30, func(m []machine) { fault.apply(&m[2]) })
				require.Equal(t, fault.cause, w.slowness(2, 2).Cause)
				w.run(30, func([]machine) {})
				require.Empty(t, w.attempts)
				require.Equal(t, map[int]bool{2: true}, w.everSlow)
				require.Nil(t, w.slowness(2, 2), "it has recovered")
			})
		})
	}
	t.Run("links that fail at times", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(200, func(m []machine) {
				m[2].loss = 0.5
				if w.second%20 < 4 {
					m[2].cutFrom = []int{0}
					m[2].loss = 1
				}
			})
			require.Empty(t, w.attempts)
		})
	})
	t.Run("it stops and returns", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(100, func(m []machine) { m[2].isDown = w.second%15 < 6 })
			w.requireCalm(t)
			require.False(t, w.judges[0].history.isBroken(w.ids[0], w.ids[2]))
		})
	})
}

func TestNobodyIsSlowIfAllHaveTheSameProblem(t *testing.T) {
	t.Parallel()
	for _, fault := range faultsOfOne {
		t.Run(fault.name, func(t *testing.T) {
			simulate(t, allSizes, func(t *testing.T, w *world) {
				w.run(30, func(m []machine) {
					for i := range m {
						fault.apply(&m[i])
					}
				})
				w.run(15, func([]machine) {})
				w.requireCalm(t)
			})
		})
	}
}

func TestOfTwoVotersNeitherIsTheBetterLeader(t *testing.T) {
	simulate(t, []int{2}, func(t *testing.T, w *world) {
		for _, fault := range faultsOfOne {
			w.run(15, func(m []machine) { fault.apply(&m[0]) })
			w.run(15, func(m []machine) { fault.apply(&m[1]) })
		}
		w.requireCalm(t)
	})
}

func TestNoiseIsNotSlowness(t *testing.T) {
	simulate(t, allSizes, func(t *testing.T, w *world) {
		w.run(200, func(m []machine) {
			shared := w.random.Duration(100 * ms)
			for i := range m {
				m[i].disk += shared + w.random.Duration(shared+15*ms)
				m[i].stall = w.random.Duration(2 * ms)
			}
		})
		w.requireCalm(t)
	})
}

func TestBursts(t *testing.T) {
	t.Parallel()
	burst := func(w *world, node, seconds, every int, disk time.Duration) func([]machine) {
		return func(m []machine) {
			if w.second%every < seconds {
				m[node].disk = disk
			}
		}
	}
	t.Run("rare ones are forgiven", func(t *testing.T) {
		simulate(t, allSizes, func(t *testing.T, w *world) {
			w.run(60, burst(w, 0, 2, 11, 400*ms))
			w.requireCalm(t)
		})
	})
	t.Run("all nodes have their own", func(t *testing.T) {
		simulate(t, allSizes, func(t *testing.T, w *world) {
			w.run(keptRounds, func(m []machine) { m[w.second%len(m)].disk = 20 * ms })
			w.run(60, func(m []machine) { m[w.second%len(m)].disk = 55 * ms })
			w.requireCalm(t)
		})
	})
	t.Run("under full load, only lasting slowness counts", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			underLoad := func(seconds int) func([]machine) {
				return func(m []machine) {
					for i := range m {
						m[i].disk += 30 * ms
					}
					burst(w, 0, seconds, 10, 330*ms)(m)
				}
			}
			w.run(keptRounds, underLoad(0))
			w.run(30, underLoad(4))
			w.requireCalm(t)
			w.run(6, underLoad(10))
			require.Len(t, w.attempts, 1)
		})
	})
	t.Run("a disk that keeps stalling is slow", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(60, burst(w, 0, 2, 6, 1500*ms))
			require.Len(t, w.attempts, 1)
			require.LessOrEqual(t, w.attempts[0], 2*keptRounds)
		})
	})
}

func TestAnIdleCluster(t *testing.T) {
	t.Parallel()
	t.Run("one slow write counts once", func(t *testing.T) {
		simulate(t, allSizes, func(t *testing.T, w *world) {
			w.run(1, func(m []machine) { m[0].disk = 500 * ms })
			w.isIdle = true
			w.run(30, func([]machine) {})
			w.requireCalm(t)
		})
	})
	t.Run("a bad link counts, whatever the disks did earlier", func(t *testing.T) {
		simulate(t, threeOrMore, func(t *testing.T, w *world) {
			w.run(1, func(m []machine) {
				for i := range m {
					m[i].disk = 900 * ms
				}
			})
			w.isIdle = true
			w.run(3, func(m []machine) { m[0].delay = 100 * ms })
			require.Len(t, w.attempts, 1)
		})
	})
}

func TestADiskWithoutWritesIsNotKnownToBeFast(t *testing.T) {
	simulate(t, []int{3}, func(t *testing.T, w *world) {
		w.run(keptRounds, func(m []machine) { m[2].skipsWrites = true })
		w.run(30, func(m []machine) {
			m[0].disk, m[1].disk = 100*ms, 100*ms
			m[2].skipsWrites = true
		})
		w.requireCalm(t)
	})
}

func TestTwoSlowNodes(t *testing.T) {
	simulate(t, threeOrMore, func(t *testing.T, w *world) {
		w.run(30, func(m []machine) { m[0].disk, m[1].disk = 100*ms, 150*ms })
		if len(w.ids) < 5 { // each majority has a slow node
			w.requireCalm(t)
			return
		}
		require.Len(t, w.attempts, 1)
		require.Greater(t, w.leader, 1)
		require.Equal(t, map[int]bool{0: true, 1: true}, w.everSlow)
	})
}

// The node that was away has missed the bad rounds, which once made it look best.
func TestANodeThatReturnsIsNoBetterThanTheOthers(t *testing.T) {
	simulate(t, []int{3, 5}, func(t *testing.T, w *world) {
		w.run(5, func(m []machine) {
			for i := range m {
				m[i].disk = 200 * ms
			}
			m[2].isDown = true
		})
		w.run(20, func([]machine) {})
		w.requireCalm(t)
	})
}

func TestBrokenLinks(t *testing.T) {
	simulate(t, threeOrMore, func(t *testing.T, w *world) {
		w.run(5, func(m []machine) { m[1].cutFrom = []int{2} })
		for _, j := range w.judges {
			require.True(t, j.history.isBroken(w.ids[1], w.ids[2]))
			require.False(t, j.history.carriesSmallPackets(w.ids[1], w.ids[2]))
			require.False(t, j.history.isBroken(w.ids[0], w.ids[2]))
		}
		w.run(5, func(m []machine) { m[2].dropsFullPackets = true })
		for _, j := range w.judges {
			require.True(t, j.history.isBroken(w.ids[0], w.ids[2]))
			require.True(t, j.history.carriesSmallPackets(w.ids[0], w.ids[2]))
		}
		require.Empty(t, w.attempts)
	})
}

func TestAReportFitsIntoASmallPacket(t *testing.T) {
	t.Parallel()
	const long, maxVoters = 99 * time.Second, 7
	r := Report{
		Disk: long, DiskAge: 1 << 62, Stall: long, Rest: restTime, Links: make(map[uuid.UUID]Link),
		Tally: Tally{Writes: 1e6 / 3, Long: 1e-5 / 3, Blocked: 1e-5 / 3, BlockedLately: 1e-5 / 3, KnowsBlocked: true, HadStreak: true},
		Wait:  &oncelog.HandoverWait{Reason: oncelog.WaitNoSuccessor, SecondsLeft: 600},
	}
	for range maxVoters - 1 {
		r.Links[uuid.New()] = Link{Trip: long, Least: long}
	}
	text, err := json.Marshal(r)
	require.NoError(t, err)
	require.Less(t, len(text), 1000, "every IPv6 link carries 1,280 bytes, including all headers")
}
