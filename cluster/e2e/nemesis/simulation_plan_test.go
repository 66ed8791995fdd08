package nemesis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node"
)

// plan is what a seed has picked. It has only a few features and kinds of faults, because runs with everything
// turned on all look alike (Groce et al., "Swarm Testing", ISSTA 2012).
type plan struct {
	seed     uint64
	nodes    int
	features []string
	size     sizes
	faults   []simulatedFault
	// foundingFaults strike before the cluster exists, and each of the rounds has one fault under load.
	foundingFaults, rounds int
	// calm is how long the clients run before the first round.
	calm time.Duration
	// snapshotBytes is 0 for the default. With sendsCopies, a leader keeps no entries for an absent member.
	snapshotBytes int64
	sendsCopies   bool
	// mixesSettings gives each start of a node its own timeouts and memory, as during a rolling change.
	mixesSettings bool
	// profiles has the timeouts of the nodes that don't use the default ones.
	profiles map[string]node.RaftProfile
	// keepsSlowLeaders turns off the handover of a leader that is slow or has lost a link.
	keepsSlowLeaders bool
	// hasTestClock lets months pass. Such nodes can have neither backups nor wrong clocks.
	hasTestClock bool
	// With maxVoters, the replicas in zones scale between fleetSizes, and a silent one is forgotten after forgetAfter.
	maxVoters   int
	fleetSizes  []int
	zones       []string
	forgetAfter time.Duration
	// hasSecret encrypts the traffic between the nodes, and makes the clients send a token.
	hasSecret bool
}

// smallSize leaves most of the CPU time for faults.
var smallSize = sizes{
	pause: 3 * time.Second, restorePause: 20 * time.Second,
	spenders: 4, holders: 4, payers: 3, racers: 2, loaders: 2, jobAllowance: 14,
	chunkInterval: 2 * time.Second, keptLines: 50,
}

// plainPlan is for a test that causes its own faults.
func plainPlan(t *testing.T, features ...string) plan {
	t.Helper()
	return plan{seed: rig.Seed(t), nodes: 3, features: features, size: smallSize}
}

// worstFaults has the fault that threatens a feature most. Chance alone would rarely bring the two together.
var worstFaults = map[string]string{
	"retention": "all clocks jump", "keys": "wrong clock", "rates": "wrong clock", "holds": "handover", "backups": "replace",
	"refunds": "replies to clients lost", "meters": "fall behind", "balances": "fall behind", "columns": "fall behind",
	"erasures": "keep resetting", "views": "keep resetting", "delays": "wrong clock", "dates": "wrong clock",
}

func randomPlan(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	p := plan{
		seed: seed, nodes: oneOf(random, 1, 3, 3, 3, 3, 5, 5), size: smallSize,
		foundingFaults: oneOf(random, 0, 0, 0, 4), rounds: oneOf(random, 40, 60, 80),
		snapshotBytes: oneOf[int64](random, 0, 8<<10, 8<<10, 128<<10), sendsCopies: random.IntN(3) > 0,
		mixesSettings: random.IntN(3) == 0,
	}
	p.size.pause = oneOf(random, 2*time.Second, 6*time.Second, 12*time.Second)
	// Neighboring seeds have different main features, so that a short run has them all.
	all := new(workload).allFeatures()
	turn, place := seed/uint64(len(all)), seed%uint64(len(all))
	main := all[place]
	p.features = []string{main.name}
	for _, f := range pick(random, oneOf(random, 0, 0, 1, 2), all) {
		if f.name != main.name {
			p.features = append(p.features, f.name)
		}
	}
	// This feature costs almost nothing, because it publishes no events of its own.
	if !slices.Contains(p.features, "meters") && random.IntN(2) == 0 {
		p.features = append(p.features, "meters")
	}
	possible := slices.Concat(nodeFaults, networkFaults, clusterFaults)
	if p.nodes == 1 {
		possible = nodeFaults
		p.foundingFaults = 0
	}
	// Each main feature gets the clock in every fourth turn, whatever the number of features.
	p.hasTestClock = (turn+place)%4 == 3 && !slices.Contains(p.features, "backups")
	if p.hasTestClock {
		possible = slices.DeleteFunc(slices.Clone(possible), func(f simulatedFault) bool { return strings.Contains(f.name, "clock") })
	}
	p.faults = pick(random, 3+random.IntN(5), possible)
	if main.actsAfter > 0 && !p.hasTestClock {
		p.calm = main.actsAfter
		p.rounds = 120
		p.features = p.features[:1] // other clients would spend these minutes without any fault
	}
	worst := slices.IndexFunc(possible, func(f simulatedFault) bool { return f.name == worstFaults[main.name] })
	if worst >= 0 && random.IntN(4) > 0 {
		p.faults = append(p.faults, possible[worst])
	}
	// Only with five nodes can a former leader keep a follower.
	if p.nodes == 5 {
		p.faults = append(p.faults, unheardHandover)
	}
	return p
}

// pick returns count different choices, or all if there are fewer.
func pick[T any](random *rand.Rand, count int, choices []T) (picked []T) {
	for _, i := range random.Perm(len(choices))[:min(count, len(choices))] {
		picked = append(picked, choices[i])
	}
	return picked
}

func (p plan) configure(c *node.Config, random *rand.Rand) {
	c.CacheBytes, c.FilterBytes, c.MemTableBytes = 1<<20, 64<<10, 1<<20
	if p.snapshotBytes > 0 {
		c.SnapshotBytes, c.TrailingBytes = p.snapshotBytes, 1
	}
	if p.sendsCopies {
		c.CatchUpBytes = -1
	}
	// One node only has room for a few indexes of keys, and one for none.
	c.KeyCacheBytes = map[string]int64{"n2": 300, "n3": 1}[c.Name]
	if profile, isSet := p.profiles[c.Name]; isSet {
		c.RaftProfile = profile
	}
	if p.mixesSettings {
		c.RaftProfile = oneOf(random, node.RaftFast, node.RaftDefault, node.RaftSlow)
		c.KeyCacheBytes = oneOf[int64](random, 0, 300, 1)
		c.DisableJournal = random.IntN(2) == 0
	}
}

func (p plan) String() string {
	features := append([]string{"events"}, p.features...)
	if p.hasTestClock {
		features = append(features, "test clock")
	}
	if p.hasSecret {
		features = append(features, "a secret")
	}
	if p.maxVoters > 0 {
		features = append(features, fmt.Sprintf("max-voters %d, zones %v, forget-after %s", p.maxVoters, p.zones, p.forgetAfter))
	}
	return fmt.Sprintf("seed %d, cluster of %d: %s", p.seed, p.nodes, strings.Join(features, ", "))
}
