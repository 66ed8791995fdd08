package monitor

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a cluster of three nodes, as seen by n1.
type world struct {
	mu     sync.Mutex
	status map[string]membership.Status
	silent map[string]bool
	leader string
	// sole is the only voter, or "" if all nodes can vote.
	sole    string
	term    uint64
	changed chan struct{}
	// outvoted is the last log entry at which n1 was outvoted, or 0.
	outvoted uint64
	asked    atomic.Int64
	log      testlog.Buffer
}

var home = uuid.New()

func idOf(name string) uuid.UUID { return uuid.NewSHA1(home, []byte(name)) }

// watchWorld runs a monitor on n1 until the test ends. Call it in a synctest bubble.
func watchWorld(t *testing.T) (*world, *Monitor) {
	w := &world{
		status: make(map[string]membership.Status), silent: make(map[string]bool), leader: "n2", term: 7,
		changed: make(chan struct{}),
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		w.status[name] = membership.Status{Cluster: home, Digests: []store.StateHash{{Index: 64, Hash: 1}}}
	}
	m := New(Config{
		Self: idOf("n1"), Name: "n1", Ask: w.ask, Cluster: w.cluster, LeaderChanged: w.leaderChanged,
		Stats:    func() (oncelog.Stats, int) { return oncelog.Stats{Unique: 1}, 1 },
		Outvoted: func(entry uint64) { w.change(func() { w.outvoted = entry }) },
		Logger:   slog.New(slog.NewTextHandler(&w.log, nil)), OnNewLeader: func(time.Duration) {},
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	synctest.Wait()
	return w, m
}

func (w *world) ask(context.Context) map[uuid.UUID]membership.Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked.Add(1)
	answers := make(map[uuid.UUID]membership.Status)
	for name, s := range w.status {
		if !w.silent[name] {
			answers[idOf(name)] = s
		}
	}
	return answers
}

func (w *world) cluster(asked time.Time, answers map[uuid.UUID]membership.Answer) oncelog.Cluster {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := oncelog.Cluster{ID: home.String(), Leader: w.leader, Term: w.term, Voters: 3}
	level := 0
	for _, name := range []string{"n1", "n2", "n3"} {
		a := answers[idOf(name)]
		m := oncelog.Member{
			Name: name, ID: idOf(name).String(), Role: oncelog.Follower, SeenAt: a.At, AppliedIndex: a.Applied,
		}
		if m.Level = a.At.Equal(asked) && a.Applied >= w.status["n1"].Applied; m.Level {
			level++
		}
		m.Lag = w.status["n1"].Applied - a.Applied
		if name == w.leader {
			m.Role = oncelog.Leader
		}
		if w.sole != "" && name != w.sole {
			m.Role, c.Voters = oncelog.Nonvoter, 1
		}
		c.Nodes = append(c.Nodes, m)
	}
	c.FailureTolerance = max(0, level-2)
	return c
}

func (w *world) leaderChanged() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

// change changes the world. If that changes the leader, it notifies the monitor.
func (w *world) change(by func()) {
	w.mu.Lock()
	before := w.leader
	by()
	if w.leader != before {
		close(w.changed)
		w.changed = make(chan struct{})
	}
	w.mu.Unlock()
	synctest.Wait()
}

func (w *world) setStatus(name string, by func(*membership.Status)) {
	s := w.status[name]
	by(&s)
	w.status[name] = s
}

// pass lets time pass, and then waits until the monitor is idle.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func frameOf(t *testing.T, m *Monitor) oncelog.Frame {
	t.Helper()
	f, err := m.Frame(t.Context())
	require.NoError(t, err)
	return f
}

func historyOf(t *testing.T, m *Monitor) oncelog.History {
	t.Helper()
	past, _ := m.Watch(t.Context())
	return past
}

func TestALeaderThatEndsIsToldOnceWithReasonAndGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		pass(2500 * time.Millisecond)
		w.change(func() { w.leader, w.silent["n2"] = "", true })
		require.Equal(t, "n2", frameOf(t, m).Cluster.Leader, "an election is not a state")
		view, err := m.View(t.Context())
		require.NoError(t, err)
		require.Empty(t, view.Leader, "who asks gets the leader as it is")
		require.Contains(t, view.Health.Text, "n2 leads")

		pass(20 * time.Millisecond)
		w.change(func() {
			w.leader, w.term = "n3", 8
			w.setStatus("n3", func(s *membership.Status) {
				s.Candidacy = consensus.Candidacy{Term: 8, Why: oncelog.LeaderEnded}
				s.Publishing.Waiting = true
			})
		})
		f := frameOf(t, m)
		require.Equal(t, "n3", f.Cluster.Leader, "at once")
		require.Equal(t, oncelog.Care, f.Cluster.Health.Tone)
		require.Contains(t, f.Cluster.Health.Text, "2 of 3 nodes, n3 leads")
		require.Empty(t, historyOf(t, m).Changes, "clients still wait, so the gap is not known")

		w.change(func() {
			w.setStatus("n1", func(s *membership.Status) {
				s.Publishing = membership.Publishing{GapTerm: 8, Gap: 21 * time.Millisecond}
			})
			w.setStatus("n3", func(s *membership.Status) {
				s.Publishing = membership.Publishing{GapTerm: 8, Gap: 17 * time.Millisecond}
			})
		})
		pass(5 * time.Second)
		changes := historyOf(t, m).Changes
		require.Len(t, changes, 2)
		require.Equal(t, oncelog.Change{At: changes[1].At, What: oncelog.NodeAway, Name: "n2"}, changes[1])
		require.False(t, changes[0].At.IsZero())
		changes[0].At = time.Time{}
		require.Equal(t, oncelog.Change{
			What: oncelog.LeaderChanged, From: "n2", To: "n3", Why: oncelog.LeaderEnded,
			Term: 8, Gap: 21 * time.Millisecond, Name: "n1",
		}, changes[0])
		require.Equal(t, 1, strings.Count(w.log.String(),
			`msg="leader changed" from=n2 to=n3 term=8 gap=21ms why=ended gap_at=n1`), w.log.String())
	})
}

// Clients that wait at a node that is cut off can't be seen, so "gap=0s" would claim too much.
func TestAGapThatNobodyHasMeasuredIsNotLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := watchWorld(t)
		w.change(func() { w.leader, w.term, w.silent["n2"] = "n3", 8, true })
		pass(time.Minute)
		require.Contains(t, w.log.String(), `msg="leader changed" from=n2 to=n3 term=8`)
		require.NotContains(t, w.log.String(), "gap")
	})
}

// An election can be over before the round of questions that it has caused.
func TestAStatusFromBeforeTheElectionDoesNotHideTheGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		w.change(func() {
			w.leader, w.term = "n1", 8
			w.setStatus("n3", func(s *membership.Status) { s.Voting = 7 })
		})
		w.change(func() {
			w.setStatus("n3", func(s *membership.Status) {
				s.Voting, s.Publishing = 8, membership.Publishing{GapTerm: 8, Gap: 9 * time.Millisecond}
			})
		})
		pass(time.Second)
		require.Equal(t, 9*time.Millisecond, historyOf(t, m).Changes[0].Gap)
	})
}

func TestNoLeaderIsSaidAfterAWhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		w.change(func() { w.leader = "" })
		pass(electionTime - time.Millisecond)
		require.Equal(t, "n2", frameOf(t, m).Cluster.Leader)
		pass(time.Millisecond)
		f := frameOf(t, m)
		require.Empty(t, f.Cluster.Leader)
		require.Equal(t, oncelog.Bad, f.Cluster.Health.Tone)
		w.change(func() { w.leader, w.term = "n2", 9 })
		pass(time.Second)
		changes := historyOf(t, m).Changes
		require.Len(t, changes, 1)
		require.Equal(t, "n2", changes[0].From)
		require.Equal(t, "n2", changes[0].To)
		require.Equal(t, oncelog.LeaderNext, changes[0].Why)
	})
}

func TestTheLossOfAMajorityIsAChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		w.change(func() { w.leader, w.silent["n2"], w.silent["n3"] = "", true, true })
		pass(time.Minute)
		changes := historyOf(t, m).Changes
		require.Len(t, changes, 2)
		for i, name := range []string{"n2", "n3"} {
			require.Equal(t, oncelog.Change{At: changes[i].At, What: oncelog.NodeAway, Name: name}, changes[i])
		}
	})
}

func TestANodeThatReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		for name := range w.status {
			w.change(func() { w.setStatus(name, func(s *membership.Status) { s.Applied = 100 }) })
		}
		pass(time.Second)
		w.change(func() { w.silent["n3"] = true })
		pass(time.Second)
		w.change(func() {
			for _, name := range []string{"n1", "n2"} {
				w.setStatus(name, func(s *membership.Status) { s.Applied = 600 })
			}
		})
		pass(9 * time.Second)
		f := frameOf(t, m)
		require.Equal(t, uint64(100), f.Cluster.Nodes[2].AppliedIndex, "the last that is known")
		require.InDelta(t, 10, f.At.Sub(f.Cluster.Nodes[2].SeenAt).Seconds(), 0.01)
		away := historyOf(t, m).Changes
		require.Len(t, away, 1)
		require.Equal(t, oncelog.Change{At: away[0].At, What: oncelog.NodeAway, Name: "n3"}, away[0])

		w.change(func() { w.silent["n3"] = false })
		pass(time.Second)
		require.Contains(t, frameOf(t, m).Cluster.Health.Text, "n3 is catching up")
		asked := w.asked.Load()
		pass(time.Second)
		require.Equal(t, asked+4, w.asked.Load(), "more often while it catches up")
		w.change(func() { w.setStatus("n3", func(s *membership.Status) { s.Applied = 600 }) })
		pass(3 * time.Second)
		changes := historyOf(t, m).Changes[1:]
		require.Len(t, changes, 2)
		require.Equal(t, oncelog.Change{At: changes[0].At, What: oncelog.NodeBack, Name: "n3", Behind: 500}, changes[0])
		require.Equal(t, oncelog.Change{At: changes[1].At, What: oncelog.NodeLevel, Name: "n3"}, changes[1])
	})
}

func TestCopiesAreCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		require.Equal(t, uint64(64), frameOf(t, m).AgreedIndex)
		digests := func(name string, d ...store.StateHash) {
			w.setStatus(name, func(s *membership.Status) { s.Digests = d })
		}
		w.change(func() {
			digests("n1", store.StateHash{Index: 64, Hash: 1}, store.StateHash{Index: 128, Hash: 2},
				store.StateHash{Index: 140, Hash: 9})
			digests("n2", store.StateHash{Index: 128, Hash: 2}, store.StateHash{Index: 192, Hash: 3})
			digests("n3", store.StateHash{Index: 128, Hash: 2}, store.StateHash{Index: 141, Hash: 8})
		})
		pass(time.Second)
		require.Equal(t, uint64(128), frameOf(t, m).AgreedIndex, "the last one that all have in common")

		w.change(func() {
			digests("n1", store.StateHash{Index: 192, Hash: 3})
			digests("n3", store.StateHash{Index: 192, Hash: 4})
		})
		pass(5 * time.Second)
		f := frameOf(t, m)
		require.Equal(t, uint64(128), f.AgreedIndex)
		require.Equal(t, uint64(1), f.Differences, "one index is compared once")
		require.Equal(t, oncelog.Bad, f.Cluster.Health.Tone)
		require.Equal(t, 1, strings.Count(w.log.String(), "level=ERROR"))
		require.Contains(t, w.log.String(), "digests."+idOf("n3").String()+"=4")

		other := uuid.New()
		w.change(func() {
			digests("n1", store.StateHash{Index: 256, Hash: 5})
			digests("n2", store.StateHash{Index: 256, Hash: 5})
			w.setStatus("n3", func(s *membership.Status) {
				s.Cluster, s.Digests = other, []store.StateHash{{Index: 256, Hash: 7}}
			})
		})
		pass(time.Second)
		f = frameOf(t, m)
		require.Equal(t, uint64(256), f.AgreedIndex, "a node of another cluster is no copy")
		require.NotEqual(t, oncelog.Bad, f.Cluster.Health.Tone, "the copies agree again")
	})
}

// A node whose copy differs from the majority's must stop. A node with the correct copy keeps
// running.
func TestANodeThatIsAloneWithItsCopyStops(t *testing.T) {
	t.Parallel()
	for wrong, stops := range map[string]bool{"n1": true, "n3": false} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := watchWorld(t) // as seen by n1
			w.change(func() {
				for _, name := range []string{"n1", "n2", "n3"} {
					hash := uint64(3)
					if name == wrong {
						hash = 4
					}
					w.setStatus(name,
						func(s *membership.Status) { s.Digests = []store.StateHash{{Index: 192, Hash: hash}} })
				}
			})
			pass(5 * time.Second)
			w.mu.Lock()
			defer w.mu.Unlock()
			require.Equal(t, stops, w.outvoted == 192, "%s has another copy: %d", wrong, w.outvoted)
		})
	}
}

// Copies can contain the same events but differ in something else, such as a consumer. Nodes with
// earlier versions have no hash for that, so they are neither compared nor counted.
func TestCopiesThatDifferOnlyInOtherThingsThanEvents(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		others      [3]uint64
		differ      uint64
		n1IsStopped bool
	}{
		"the same":                   {others: [3]uint64{5, 5, 5}},
		"n1 is alone":                {others: [3]uint64{6, 5, 5}, differ: 1, n1IsStopped: true},
		"n3 is alone":                {others: [3]uint64{5, 5, 6}, differ: 1},
		"n2 is of an old version":    {others: [3]uint64{5, 0, 5}},
		"only n1 is of a new one":    {others: [3]uint64{5, 0, 0}},
		"two differ, and one is old": {others: [3]uint64{6, 0, 5}, differ: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, m := watchWorld(t) // as seen by n1
				w.change(func() {
					for i, name := range []string{"n1", "n2", "n3"} {
						w.setStatus(name, func(s *membership.Status) {
							s.Digests = []store.StateHash{{Index: 192, Hash: 3, Others: test.others[i]}}
						})
					}
				})
				pass(2 * time.Second)
				require.Equal(t, test.differ, frameOf(t, m).Differences)
				w.mu.Lock()
				defer w.mu.Unlock()
				require.Equal(t, test.n1IsStopped, w.outvoted == 192)
			})
		})
	}
}

// After a restore, there is only one voter. New nodes may have corrupted copies, but must not make
// the voter stop.
func TestOnlyVotersSayWhichCopyIsRight(t *testing.T) {
	t.Parallel()
	for sole, stops := range map[string]bool{"n1": false, "n2": true} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := watchWorld(t) // as seen by n1
			w.change(func() { w.sole, w.leader = sole, sole })
			for index := uint64(128); index < 20*64; index += 64 {
				w.change(func() {
					for name, hash := range map[string]uint64{"n1": 4, "n2": 3, "n3": 3} {
						w.setStatus(name,
							func(s *membership.Status) { s.Digests = []store.StateHash{{Index: index, Hash: hash}} })
					}
				})
				pass(2 * time.Second)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			require.Equal(t, stops, w.outvoted > 0, "only %s votes: %d", sole, w.outvoted)
		})
	}
}

// The first events must be visible immediately, because "the log is empty" would be wrong right
// after them.
func TestViewKnowsOfTheFirstEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, m := watchWorld(t)
		m.mu.Lock()
		empty := *m.frame
		empty.Stats = oncelog.Stats{}
		m.frame = &empty
		m.mu.Unlock()
		view, err := m.View(t.Context())
		require.NoError(t, err)
		require.NotContains(t, view.Health.Advice, "empty")
	})
}

// Someone who asks right after a load wants to see all of it, not the state of the previous second.
func TestViewAsksTheNodesAfresh(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		pass(100 * time.Millisecond)
		w.change(func() {
			for name := range w.status {
				w.setStatus(name, func(s *membership.Status) {
					s.Applied, s.Digests = 70, []store.StateHash{{Index: 70, Hash: 2, Events: 10_000}}
				})
			}
		})
		view, err := m.View(t.Context())
		require.NoError(t, err)
		require.Equal(t, "All copies are identical up to event 10,000.", view.Health.Advice)
		require.Equal(t, uint64(70), view.Nodes[2].AppliedIndex)
	})
}

// If a clock is set back, that must not stop the samples or hide the loss of a leader.
func TestTheClockIsSetBack(t *testing.T) {
	t.Parallel()
	at, before := time.Unix(5000, 0), time.Unix(1000, 0)
	h, s := history{}, sampler{before: make(map[uuid.UUID]membership.Answer)}
	for _, now := range []time.Time{at, at.Add(time.Second), before, before, before.Add(time.Second)} {
		h.add(s.sample(now, &oncelog.Cluster{}, nil), nil)
	}
	require.Len(t, h.samples, 2)
	require.Equal(t, int64(999), h.samples[0].Second)

	w := leaderWatch{name: "n1"}
	require.Equal(t, electionTime, w.electing(at, ""))
	require.Equal(t, electionTime, w.electing(before, ""))
	require.Zero(t, w.electing(before.Add(electionTime), ""))
}

func TestSamplesOfAllNodesTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		latencies := func(n int, d time.Duration) []uint64 {
			counts := make([]uint64, latencyBuckets)
			counts[bucketOf(d)] = uint64(n)
			return counts
		}
		w.change(func() {
			for _, name := range []string{"n1", "n2", "n3"} {
				w.setStatus(name, func(s *membership.Status) { s.Stored, s.Duplicates, s.Commit = 5000, 70, 900 })
			}
			w.setStatus("n1", func(s *membership.Status) { s.Publishing.Latencies = latencies(90, 4*time.Millisecond) })
			w.setStatus("n3",
				func(s *membership.Status) { s.Publishing.Latencies = latencies(10, 80*time.Millisecond) })
		})
		pass(time.Second)
		s := frameOf(t, m).Sample
		require.Equal(t, time.Now().Unix()-1, s.Second)
		require.Equal(t, uint64(5000), s.Stored)
		require.Equal(t, uint64(70), s.Duplicates)
		require.Equal(t, uint64(900), s.Commit)
		require.Equal(t, "n2", s.Leader)
		require.InEpsilon(t, 4*time.Millisecond, s.P50, 0.1)
		require.InEpsilon(t, 80*time.Millisecond, s.P99, 0.1)
		pass(time.Second)
		s = frameOf(t, m).Sample
		require.Equal(t, oncelog.Sample{Second: s.Second, Commit: 900, Leader: "n2"}, s,
			"totals that stay the same are nothing")

		pass(2000 * time.Second)
		samples := historyOf(t, m).Samples
		require.Len(t, samples, keptSamples)
		for i, s := range samples {
			require.Equal(t, samples[0].Second+int64(i), s.Second, "one for each second")
		}
	})
}

func TestASlowReaderGetsTheNewestFrameAndAllChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := watchWorld(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		past, frames := m.Watch(ctx)
		require.Empty(t, past.Changes)
		n := 0
		for f := range frames {
			require.Equal(t, frameOf(t, m).At, f.At)
			switch n++; n {
			case 1:
				require.Empty(t, f.Changes)
				for term, leader := range []string{"n3", "n1", "n2"} {
					w.change(func() { w.leader, w.term = leader, uint64(8+term) })
					pass(5 * time.Second)
				}
			case 2:
				require.Len(t, f.Changes, 3)
				require.Equal(t, "n3", f.Changes[0].To)
			case 3:
				require.Empty(t, f.Changes, "each change once")
				cancel()
			}
		}
		require.Equal(t, 3, n)
	})
}
