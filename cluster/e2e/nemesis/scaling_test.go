package nemesis

import (
	"context"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// shortScalingRounds is the number of faults for each seed of "make test-long".
const shortScalingRounds = 6

// Like TestSimulation, with max-voters, while the service grows and shrinks between 3 and 12 replicas. Whenever a
// majority of the voters is healthy, it must serve within a fixed time. "make simulate" runs many seeds.
func TestScaling(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the nodes allocate a lot, but keep little
	var covered coverage
	cpu := cpuTime()
	isLong := testenv.Simulate(t, 2, func(t *testing.T, seed uint64) {
		p := scalingPlan(seed)
		// "make simulate-bugs" doesn't spend a bug's time on seeds that can't find it.
		wanted := os.Getenv("ONCELOG_FEATURE")
		if wanted != "" && !slices.ContainsFunc(p.faults, func(f simulatedFault) bool { return f.name == wanted }) {
			return
		}
		if os.Getenv(rig.MinutesVariable) == "" {
			p.rounds = shortScalingRounds
		}
		s := newSimulation(t, p)
		s.found()
		s.fleet.votes.begin(s.replicas)
		s.run(t, s.scalingStorm)
		s.requireWhole(t)
		covered.addFleet(s)
	})
	t.Log(covered.report(cpuTime() - cpu))
	if isLong {
		require.Empty(t, covered.missed(), "rare states that no seed has reached")
	}
}

func scalingPlan(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	p := plan{
		seed: seed, nodes: minReplicas, size: smallSize, rounds: oneOf(random, 10, 20),
		maxVoters: oneOf(random, 3, 5, 5, 5, 7), forgetAfter: oneOf(random, 10*time.Second, 10*time.Second, 20*time.Second),
		zones:         []string{"a", "b", "c"}[:oneOf(random, 0, 2, 3, 3)],
		snapshotBytes: oneOf[int64](random, 0, 8<<10, 128<<10), sendsCopies: random.IntN(2) == 0,
		hasSecret: seed%2 == 1,
		features:  pick(random, oneOf(random, 0, 0, 1, 1, 3), []string{"workers", "erasures", "backups", "dates"}),
	}
	// Small fleets are cheaper, and have fewer stand-bys to hide a mistake.
	small := []int{minReplicas, 4, 4, 5, 5, 5, 6}
	p.fleetSizes = oneOf(random, small, small, small, []int{minReplicas, 5, 7, 9, maxReplicas})
	p.size.pause = oneOf(random, 6*time.Second, 12*time.Second)
	p.size.extraErasePause = 20 * time.Second // each erasure has all replicas rewrite files, and the client search them
	p.faults = append(pick(random, 2+random.IntN(3), plainFleetFaults), pick(random, 2+random.IntN(3), fleetFaults)...)
	p.faults = append(p.faults, scaleFault, scaleFault)
	// The nodes only disagree about the voters for a moment, which chance alone would rarely hit.
	if random.IntN(2) == 0 {
		p.faults = append(p.faults, changeFault, changeFault, changeFault)
	}
	return p
}

// scalingStorm is like storm. At the end, the members are exactly the replicas, and the votes are where they belong.
func (s *simulation) scalingStorm(ctx context.Context) {
	reading, stop := context.WithCancel(ctx)
	defer s.requests.Wait()
	defer s.fleet.stops.Wait()
	defer stop()
	s.requests.Go(func() { s.readAfterElections(reading) })

	s.strike(scaleFault, s.anyNode())
	s.pause(10 * time.Second)
	for range s.plan.rounds {
		victim, _ := s.awaitVictim()
		if !s.isReplica(victim) {
			victim = s.anyNode()
		}
		s.strike(oneOf(s.random, s.plan.faults...), victim)
		s.perhapsRepairFleet()
		require.NoError(s.t, s.traffic.err())
		require.NoError(s.t, s.fleet.votes.err())
	}
	s.settle()
	s.awaitReplicas("the votes to be in place, and all other members to be forgotten", s.checkPlacement)
	s.requireAccepted(s.replicas, len(s.replicas))
	require.NoError(s.t, s.fleet.votes.err())
	for _, n := range without(s.nodes.Nodes(), s.replicas...) {
		rig.Hooks.ForgetRun(n) // so that the last checks don't ask why it has ended
	}
}

// perhapsRepairFleet ends all faults, or only some, or lets the next fault join them.
func (s *simulation) perhapsRepairFleet() {
	s.t.Helper()
	s.restartForgotten()
	if s.random.IntN(3) == 0 {
		return
	}
	// Votes move after 5 s of silence.
	s.pause(time.Second, 8*time.Second)
	if s.random.IntN(2) == 0 {
		s.requireVotersServe()
	}
	switch s.random.IntN(6) {
	case 0:
		s.start(s.anyNode())
	case 1:
		s.healNetwork()
	case 2, 3:
		s.heal()
	case 4:
		s.settle()
	}
}

// addFleet is like add, with the rare states of a fleet instead of those of the features.
func (c *coverage) addFleet(s *simulation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addRun(s)
	c.states.add(s.fleet.votes.states())
	if s.plan.hasSecret {
		c.features.add(counts{"a secret": 1})
	}
}
