package nemesis

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The nodes run their first rounds while a follower is away, and the place of the backups keeps failing.
func TestARoundForcesNeitherACopyNorAGapInTheBackups(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		s := newSimulation(t, plainPlan(t, "retention", "backups"))
		s.found()
		s.run(t, func(context.Context) {
			leader := s.leader()
			s.publishFor(3*time.Second, leader)
			s.crash(s.others(leader)[0])
			time.Sleep(agingRule.MaxAge + retentionDelay)
			require.Positive(t, s.aging.removed.Load())
			require.Zero(t, s.watcher.states()[roundEnded], "the rounds wait for the follower")
			s.heal()
			s.awaitRounds(s.plan.nodes)
		})
		s.requireWhole(t)
		require.Zero(t, s.watcher.states()["a copy is installed"])
		require.Zero(t, s.restores.inGaps)
	})
}

// Months pass, so the nodes crash in the middle of their rounds, and those overlap with the purges of erasures.
func TestRoundsNextToCrashesAndErasures(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t, "retention", "erasures")
		p.hasTestClock, p.rounds = true, shortRounds
		p.faults = []simulatedFault{crashFault}
		s := newSimulation(t, p)
		s.found()
		s.run(t, func(ctx context.Context) {
			s.storm(ctx)
			s.crashDuringRound(ctx)
		})
		s.requireWhole(t)
		// The seed decides how many days have passed so far. Only the next day's rounds are certain.
		earlier := s.watcher.states()[roundEnded]
		s.requireExpiredGone()
		s.awaitRounds(earlier + p.nodes)
	})
}

// crashDuringRound crashes a node in the middle of its round, which a storm only does by chance.
func (s *simulation) crashDuringRound(ctx context.Context) {
	s.t.Helper()
	absent := s.anyNode()
	victim := s.partner(absent)
	s.strike(crashFault, absent) // the others' rounds wait for this node, so they can't end too early
	s.watcher.forgetRounds()
	// There is no round until retention has removed an event, so one day may not be enough.
	for days := 0; !s.watcher.isInRound(victim.Name()); days++ {
		require.Less(s.t, days, 20, "no round begins at %s", victim)
		require.NoError(s.t, s.calendar.clock.Advance(ctx, 24*time.Hour))
		time.Sleep(5 * time.Second)
	}
	s.strike(crashFault, victim)
	s.heal()
	require.NoError(s.t, restartAll(ctx, s.cluster))
	s.requireService()
}

func (s *simulation) awaitRounds(count int) {
	s.t.Helper()
	testenv.Eventually(s.t, func() bool { return s.watcher.states()[roundEnded] >= count }, 5*time.Minute, time.Second, "the rounds end")
}

// requireExpiredGone lets a day pass on the test clock. No file may then have a payload that retention has removed.
func (s *simulation) requireExpiredGone() {
	s.t.Helper()
	if !slices.Contains(s.plan.features, "retention") {
		return
	}
	require.NoError(s.t, s.calendar.clock.Advance(s.t.Context(), 24*time.Hour))
	hasPayload := func(n *cluster.Node) bool { return len(rig.FilesWith(s.t, n.Dir(), agingMark)) > 0 }
	// A leader keeps the entries after a copy for at least a minute.
	testenv.Eventually(s.t, func() bool { return !slices.ContainsFunc(s.cluster.Alive(), hasPayload) },
		5*time.Minute, 3*time.Second, "the removed payloads leave all files")
}
