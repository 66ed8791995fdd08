package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/security"
)

// shortRounds is the number of faults for each seed of "make test".
const shortRounds = 15

// Whole clusters on virtual time, with faults that overlap. Each seed has its own plan. Besides the checks of
// TestNemesis, a healthy majority must serve within a fixed time. "make simulate" runs many seeds.
func TestSimulation(t *testing.T) {
	useTinyKeys(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the nodes allocate a lot, but keep little
	var covered coverage
	cpu := cpuTime()
	isLong := testenv.Simulate(t, 3, func(t *testing.T, seed uint64) {
		p := randomPlan(seed)
		// "make simulate-bugs" doesn't spend a bug's time on seeds that can't find it.
		if wanted := os.Getenv("ONCELOG_FEATURE"); wanted != "" && !slices.Contains(p.features, wanted) {
			return
		}
		if os.Getenv(rig.MinutesVariable) == "" {
			p.rounds, p.calm = shortRounds, 0
		}
		s := newSimulation(t, p)
		s.found()
		s.run(t, s.storm)
		s.requireWhole(t)
		if s.calendar != nil {
			s.requireClosedMonths()
			s.requireExpiredGone()
		}
		covered.add(s)
	})
	t.Log(covered.report(cpuTime() - cpu))
	if isLong {
		require.Empty(t, covered.missed(), "rare states that no seed has reached")
	}
}

// useTinyKeys makes all stores act as if their logs were large, and compare each verdict on a key with Pebble's own.
// The test must not be parallel.
func useTinyKeys(t *testing.T) {
	tiny, compare := invariant.TinyKeys, invariant.CompareKeys
	t.Cleanup(func() { invariant.TinyKeys, invariant.CompareKeys = tiny, compare })
	invariant.TinyKeys, invariant.CompareKeys = true, true
}

// simulation is a cluster on virtual time, with its clients and its faults. Only the test's goroutine uses it.
type simulation struct {
	*workload
	t     *testing.T
	plan  plan
	nodes *simulated.Cluster
	// replicas has the nodes that should be running. Only a fleet changes them.
	replicas []*cluster.Node
	// fleet is nil unless the plan has max-voters.
	fleet  *fleet
	random *rand.Rand
	// requests waits for the simulation's own clients.
	requests sync.WaitGroup
	watcher  *watcher
	// clocks has the offset of each node's clock.
	clocks map[string]*atomic.Int64
	// calendar is nil unless the plan has a test clock.
	calendar *calendar

	// silenced has the directions between nodes that are cut. unhealthy has the nodes whose links are slow, or whose
	// clients don't hear them. throttled has those of them whose links carry little.
	silenced             map[[2]*cluster.Node]bool
	unhealthy, throttled map[*cluster.Node]bool
	// replaced is a node that has lost its disk, and may have no vote yet. replacedID is its former id.
	replaced   *cluster.Node
	replacedID string
	// faults counts the faults by their kind.
	faults map[string]int
	// longestWait is the longest time that a healthy majority took to serve.
	longestWait time.Duration
}

// newSimulation starts the nodes, but doesn't wait for them. Call it inside a bubble.
func newSimulation(t *testing.T, p plan) *simulation {
	t.Helper()
	testenv.SkipShort(t)
	t.Log(p)
	s := &simulation{
		t: t, plan: p, random: rand.New(rand.NewPCG(p.seed, 1)), watcher: newWatcher(),
		clocks: make(map[string]*atomic.Int64), faults: make(map[string]int),
		silenced:  make(map[[2]*cluster.Node]bool),
		unhealthy: make(map[*cluster.Node]bool), throttled: make(map[*cluster.Node]bool),
	}
	dir := keptOnFailure(t, p.seed)
	note := openNotes(t, dir, p.seed)
	options := cluster.Options{
		Nodes: p.nodes, Dir: dir, Timeout: rig.Patience, SlowHandover: !p.keepsSlowLeaders, Configure: s.configure,
		OnFailure: func(f cluster.Failure) {
			if !s.isForgotten(f.Err) {
				s.nodeFailed(f)
			}
		},
	}
	if p.hasSecret {
		options.SecretFile, options.PlainAPI = filepath.Join(dir, "secret"), true
		_, err := security.Create(options.SecretFile)
		require.NoError(t, err)
	}
	options.MaxVoters, options.Zones = p.maxVoters, p.zones
	s.nodes = simulated.New(t, p.seed, options)
	s.replicas = slices.Clone(s.nodes.Nodes())
	if p.maxVoters > 0 {
		s.prepareFleet()
	}
	s.workload = newWorkload(t, newTraffic(s.nodes.Nodes(), p.seed, p.size), s.nodes.Cluster, dir, note)
	if p.hasSecret {
		s.traffic.useSecret(t, options.SecretFile)
	}
	s.shipper.hasTinyEras = true
	if p.hasTestClock {
		s.startCalendar()
	}
	s.use(t, p.features...)
	for _, n := range s.nodes.Nodes() {
		s.clocks[n.Name()] = new(atomic.Int64)
	}
	for _, n := range s.replicas {
		s.start(n)
	}
	return s
}

// openNotes returns a function that records what happens. It writes to a file, so that the notes survive a panic. A
// test that fails prints them.
func openNotes(t *testing.T, dir string, seed uint64) func(format string, args ...any) {
	t.Helper()
	file, err := os.Create(filepath.Join(dir, "faults.txt"))
	require.NoError(t, err)
	t.Cleanup(func() {
		notes, err := os.ReadFile(file.Name())
		require.NoError(t, errors.Join(err, file.Close()))
		if t.Failed() {
			t.Logf("the faults of seed %d:\n%s", seed, notes)
		}
	})
	return func(format string, args ...any) {
		_, _ = fmt.Fprintln(file, time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
	}
}

// configure completes a node's settings before each of its starts.
func (s *simulation) configure(c *node.Config) {
	offset := s.clocks[c.Name]
	c.Clock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	c.Logger = slog.New(watchedOutput{c.Logger.Handler(), s.watcher, c.Name})
	s.plan.configure(c, s.random)
	if s.calendar != nil {
		s.calendar.configure(c)
	}
	if s.fleet != nil {
		s.configureReplica(c)
	}
}

func (s *simulation) start(n *cluster.Node) {
	s.t.Helper()
	if rig.Running(n) {
		return
	}
	s.pause(2 * time.Millisecond) // the timers of real machines aren't in step either
	s.note("start %s", n)
	if s.fleet != nil {
		s.startReplica(n)
		return
	}
	require.NoError(s.t, n.Start())
}

// pause lets a random time pass, up to one of the limits.
func (s *simulation) pause(limits ...time.Duration) {
	time.Sleep(rig.Between(s.random, 0, oneOf(s.random, limits...)))
}

// found returns when the nodes have formed their cluster, despite the plan's first faults.
func (s *simulation) found() {
	s.t.Helper()
	for range s.plan.foundingFaults {
		s.pause(5*time.Millisecond, time.Second)
		s.strike(oneOf(s.random, foundingFaults...), s.anyNode())
	}
	s.heal()
	require.NoError(s.t, restartAll(s.t.Context(), s.cluster))
}

// storm causes the plan's faults. They add up until the next repair. At the end, all nodes are ready and have a vote.
func (s *simulation) storm(ctx context.Context) {
	reading, stop := context.WithCancel(ctx)
	defer s.requests.Wait()
	defer stop()
	s.requests.Go(func() { s.readAfterElections(reading) })
	if s.calendar != nil {
		s.createLedger()
		s.requests.Go(func() { s.calendar.run(reading, s.note) })
	}

	time.Sleep(s.plan.calm)
	for range s.plan.rounds {
		victim, rareState := s.awaitVictim()
		hasStruck := s.strike(oneOf(s.random, s.plan.faults...), victim)
		if hasStruck && rareState != "" {
			s.watcher.reach(rareState)
		}
		s.perhapsRepair()
		require.NoError(s.t, s.traffic.err())
	}
	s.heal()
	require.NoError(s.t, restartAll(ctx, s.cluster))
	s.requireService()
}

// awaitVictim waits for the time of the next fault, and returns the node that it hits. An election or a copy often
// ends the wait, because a node is most vulnerable then.
func (s *simulation) awaitVictim() (victim *cluster.Node, rareState string) {
	var moments <-chan moment
	if s.random.IntN(2) == 0 {
		moments = s.watcher.moments
	}
	select {
	case m := <-moments:
		s.pause(time.Millisecond, 10*time.Millisecond)
		return oneOf(s.random, s.cluster.Node(m.node), s.leader()), m.state
	case <-time.After(rig.Between(s.random, 0, oneOf(s.random, 10*time.Millisecond, 300*time.Millisecond, 1500*time.Millisecond))):
		// With so few clients, most faults would otherwise find no request in progress.
		s.burst()
		s.pause(3 * time.Millisecond)
		return oneOf(s.random, s.anyNode(), s.leader()), ""
	}
}

// perhapsRepair ends all faults, or only some, or lets the next fault join them.
func (s *simulation) perhapsRepair() {
	s.t.Helper()
	if s.random.IntN(2) == 0 {
		return
	}
	s.pause(10*time.Millisecond, time.Second, 2*time.Second)
	if s.random.IntN(40) == 0 {
		s.pause(20 * time.Second) // often beyond the timeouts of requests and of gossip
	}
	if s.random.IntN(3) == 0 {
		s.requireService()
	}
	switch s.random.IntN(6) {
	case 0:
		s.start(s.anyNode())
	case 1:
		s.healNetwork()
	case 2, 3:
		s.heal()
	default:
		s.heal()
		s.requireService()
	}
}

func (s *simulation) healNetwork() {
	s.note("heal the network")
	s.nodes.Heal()
	clear(s.silenced)
	clear(s.unhealthy)
	clear(s.throttled)
}

// heal ends all faults except for wrong clocks. It doesn't wait for the nodes.
func (s *simulation) heal() {
	s.t.Helper()
	s.healNetwork()
	for _, i := range s.random.Perm(len(s.replicas)) {
		s.start(s.replicas[i])
	}
}

// leader returns the winner of the last election, which may have lost its place since.
func (s *simulation) leader() *cluster.Node {
	return cmp.Or(s.cluster.Node(s.watcher.lastLeader()), s.nodes.Nodes()[0])
}

func (s *simulation) anyNode() *cluster.Node { return oneOf(s.random, s.replicas...) }

// peers returns the other replicas.
func (s *simulation) peers(n *cluster.Node) []*cluster.Node { return without(s.replicas, n) }

func without(nodes []*cluster.Node, some ...*cluster.Node) []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *cluster.Node) bool { return slices.Contains(some, n) })
}

// others returns all other nodes, including those that a fleet may start later.
func (s *simulation) others(n *cluster.Node) []*cluster.Node { return rig.Others(s.cluster, n) }
