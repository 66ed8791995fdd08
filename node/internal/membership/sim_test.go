package membership

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The power fails at a random point of a cluster's history. Some logs are damaged, and some nodes stay
// down. The others elect a leader exactly if they can know that it has everything, and otherwise after
// a recovery with peers.json, which may take several attempts with different lists. No node stops, and
// they lose no committed entry that one of them has.
//
// ONCELOG_SEED is the first seed, and ONCELOG_SEEDS is their number. A seed decides what is on the
// disks, but not Raft's timeouts or the nodes' ids.
func TestSimulatedElectionsAfterDamage(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	first, _ := strconv.ParseUint(os.Getenv("ONCELOG_SEED"), 10, 64)
	count, err := strconv.ParseUint(os.Getenv("ONCELOG_SEEDS"), 10, 64)
	if err != nil {
		count = uint64(testenv.Cases(40))
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { simulate(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func simulate(t *testing.T, random *rand.Rand) {
	t.Helper()
	w := newSimWorld(t, []int{3, 3, 5}[random.IntN(3)])
	defer w.close()
	up := w.nodes
	if random.IntN(2) == 0 {
		up = up[:len(up)-1-random.IntN(w.quorum())]
	}
	damaged := up[:random.IntN(len(up)+1)]
	// Otherwise, a node that is down may have the only remaining copy of a committed entry.
	safe := len(up) == len(w.nodes) || len(up)-len(damaged) >= w.quorum()

	w.writeHistory(random)
	w.stop()
	for _, n := range damaged {
		damages := []func(){n.tearNewestMeta, n.tearOlderMeta}
		// Without a recovery, a node stops if an older log brings back entries that a leader had replaced.
		if n.grown && (!safe || !n.truncated) {
			damages = append(damages, n.putBackLog)
		}
		damages[random.IntN(len(damages))]()
	}
	kept := w.lastCommitOn(up)
	if kept == w.commits[len(w.commits)-1] && safe {
		w.start(up...)
		w.requireLeader(kept, up...)
		return
	}
	if !safe && random.IntN(2) == 0 { // the operator first tries a restart
		w.start(up...)
		time.Sleep(10 * time.Second)
		w.stop()
		require.Empty(t, w.elected, "nobody can know that this leader has everything")
	}
	for range random.IntN(4) {
		w.abandonRecovery(random, up)
	}
	if random.IntN(3) == 0 {
		w.interruptRecovery(random, up)
	}
	w.writePeers(up...)
	for _, i := range random.Perm(len(up)) {
		w.start(up[i])
		time.Sleep(time.Duration(random.IntN(4)) * time.Second)
	}
	w.requireLeader(kept, up...)
}

// The power fails while two nodes elect a successor for the node with the longest log. Only that node
// may lead, but its next term is one in which the damaged nodes may have voted.
func TestTheLongestLogLeadsFromAnEarlierTerm(t *testing.T) {
	t.Parallel()
	for name, damaged := range map[string][]int{"it is damaged": {0, 1}, "its voters are damaged": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSimWorld(t, 3)
				defer w.close()
				w.propose(w.nodes[0], nil)
				w.elect(w.nodes[1], w.nodes[2:])
				w.stop()
				for _, i := range damaged {
					w.nodes[i].tearOlderMeta()
				}
				w.start(w.nodes...)
				w.requireLeader(w.nodes[0].last(), w.nodes...)
			})
		})
	}
}

// Two of three survivors are a majority, but must not elect a leader before they have heard of the third.
func TestARecoveryWaitsForTheSurvivorWithTheNewestData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 5)
		defer w.close()
		survivors, lost := w.nodes[:3], w.nodes[3:]
		w.propose(survivors[0], lost)
		w.stop()
		survivors[0].tearOlderMeta()
		w.writePeers(survivors...)
		w.start(survivors[1:]...)
		time.Sleep(10 * time.Second)
		w.start(survivors[0])
		w.requireLeader(survivors[0].last(), survivors...)
	})
}

// The node has seen entries committed in a term that the second recovery's entry doesn't reach.
func TestARecoveryWorksWithALogFromBeforeTheLastOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 3)
		defer w.close()
		n := w.nodes[0]
		for range 2 {
			w.stop()
			n.putBackLog()
			w.writePeers(n)
			w.start(n)
			w.requireLeader(n.last(), n)
		}
	})
}

// requireLeader waits until the nodes have applied an entry of a new leader, and may all vote again.
// Each of them must then have the entry kept.
func (w *simWorld) requireLeader(kept store.RaftPosition, nodes ...*simNode) {
	w.t.Helper()
	waits := func(n *simNode) bool {
		return n.Group.Store.Applied().Term != n.Group.CurrentTerm() || n.Dir.Identity().Regression != nil
	}
	for end := time.Now().Add(time.Minute); slices.ContainsFunc(nodes, waits); time.Sleep(100 * time.Millisecond) {
		if w.t.Failed() || time.Now().After(end) {
			for _, n := range nodes {
				s := n.status()
				w.t.Logf("%s: term %d, last entry %+v, regression %+v", n.name, s.Voting, s.Last, n.Dir.Identity().Regression)
			}
			w.t.Fatal("the nodes have no leader that they all follow")
		}
	}
	for _, n := range nodes {
		require.True(w.t, n.has(kept), "%s has lost entry %+v", n.name, kept)
	}
}
