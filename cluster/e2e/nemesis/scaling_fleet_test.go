package nemesis

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/datadir"
)

const (
	minReplicas, maxReplicas = 3, 12
	// fleetNames is the number of names. The clients must know them all from the start.
	fleetNames = 21
)

// fleet is what a simulation needs to play an autoscaler, and the supervisor that restarts a forgotten node.
type fleet struct {
	votes *votes
	// stops waits for the nodes that are stopping.
	stops sync.WaitGroup
	// casualty is the last disk that was emptied or rolled back.
	casualty casualty
}

// casualty is a member that has lost entries, which it may have acknowledged.
type casualty struct {
	id string
	at time.Time
	// node is nil unless the member returns with an older disk.
	node *cluster.Node
}

func (s *simulation) prepareFleet() {
	s.fleet = &fleet{votes: newVotes()}
	s.watcher.votes = s.fleet.votes
	for len(s.nodes.Nodes()) < fleetNames {
		_, err := s.nodes.Add()
		require.NoError(s.t, err)
	}
}

// configureReplica gives all replicas the same settings, as one deployment does. So any three new ones could found a
// cluster. Like a name in DNS, join leads to all current replicas, even to those that are down.
func (s *simulation) configureReplica(c *node.Config) {
	c.BootstrapExpect, c.ForgetAfter, c.Join = minReplicas, s.plan.forgetAfter, nil
	for _, n := range s.peers(s.nodes.Node(c.Name)) {
		c.Join = append(c.Join, n.Addresses().Gossip)
	}
}

func (s *simulation) isReplica(n *cluster.Node) bool { return slices.Contains(s.replicas, n) }

// isForgotten reports whether a node has ended for the one reason that a fleet allows.
func (s *simulation) isForgotten(err error) bool {
	return s.fleet != nil && errors.Is(err, node.ErrForgotten)
}

// startReplica starts a node. A forgotten one must stay down with its files, unless it can ask the leader.
func (s *simulation) startReplica(n *cluster.Node) {
	s.t.Helper()
	s.awaitExit(n)
	v, before, leader := s.fleet.votes, idOf(n), s.leader()
	mayAsk := rig.Running(leader) && s.reach(n, leader)
	v.noteStart(before)
	err := n.Start()
	if s.isForgotten(err) {
		s.note("  %v", err)
		v.reach(keptFiles)
		require.Equal(s.t, before, idOf(n), "the id in the directory of %s", n)
		return
	}
	require.NoError(s.t, err)
	if before == "" || before == idOf(n) {
		return
	}
	s.note("  it has started over")
	v.reach(startedOver)
	require.True(s.t, v.inAny(func(c configuration) bool { return !c.has(before) }), "%s has deleted a member's files", n)
	mayAsk = mayAsk || s.leader() != leader && s.reach(n, s.leader())
	require.True(s.t, mayAsk, "%s has deleted its files, although it can't reach the leader, %s", n, leader)
}

// awaitExit waits until a node that has ended has released its directory. After a failure, such as being forgotten,
// a node doesn't wait for all its goroutines, which would end with a real process.
func (s *simulation) awaitExit(n *cluster.Node) {
	s.t.Helper()
	for end := time.Now().Add(stopTime); ; time.Sleep(100 * time.Millisecond) {
		if _, _, err := datadir.Identify(n.Dir()); !errors.Is(err, node.ErrDirectoryInUse) {
			return
		}
		require.True(s.t, time.Now().Before(end), "%s has ended, but still uses its directory", n)
	}
}

// reach reports whether two nodes can talk to each other.
func (s *simulation) reach(a, b *cluster.Node) bool {
	return !s.silenced[[2]*cluster.Node{a, b}] && !s.silenced[[2]*cluster.Node{b, a}]
}

// restartForgotten starts the replicas that have stopped because they were forgotten, as a supervisor would.
func (s *simulation) restartForgotten() {
	s.t.Helper()
	for _, n := range s.replicas {
		if s.isForgotten(n.Err()) {
			s.fleet.votes.reach(toldWhileUp)
			rig.Hooks.ForgetRun(n)
			s.start(n)
		}
	}
}

// newReplicas adds replicas with empty disks, but doesn't start them. Once all names were used, it takes those of
// forgotten members. It adds fewer if there are none.
func (s *simulation) newReplicas(count int) []*cluster.Node {
	s.t.Helper()
	var unused, forgotten []*cluster.Node
	for _, n := range without(s.nodes.Nodes(), s.replicas...) {
		if id := idOf(n); id == "" {
			unused = append(unused, n)
		} else if !rig.Running(n) && !s.fleet.votes.mayBeMember(id) {
			forgotten = append(forgotten, n)
		}
	}
	added := slices.Concat(unused, forgotten)
	added = added[:min(count, len(added))]
	for _, n := range added {
		s.awaitExit(n)
		require.NoError(s.t, os.RemoveAll(n.Dir()))
	}
	s.replicas = slices.Concat(s.replicas, added)
	return added
}

// grow starts new replicas, and returns them.
func (s *simulation) grow(count int) []*cluster.Node {
	s.t.Helper()
	added := s.newReplicas(count)
	for _, n := range added {
		s.start(n)
	}
	if len(s.replicas) == maxReplicas {
		s.fleet.votes.reach(fullFleet)
	}
	return added
}

// retire sends SIGTERM to replicas, and doesn't start them again. Their disks stay, so they can return.
func (s *simulation) retire(nodes ...*cluster.Node) {
	s.note("  retire %v", nodes)
	s.replicas = without(s.replicas, nodes...)
	for _, n := range nodes {
		s.beginStop(n)
	}
}

// beginStop stops a node, and doesn't wait for that, so that other faults can strike during the stop.
func (s *simulation) beginStop(n *cluster.Node) {
	s.fleet.stops.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTime)
		defer cancel()
		err := n.Stop(ctx)
		// The last node to stop reports the changes that it couldn't copy while the place of the backups was broken.
		if err != nil && !s.isForgotten(err) && !strings.Contains(err.Error(), filepath.Join(s.dir, "place")) {
			s.traffic.fault(err)
		}
	})
}

// settle ends all faults, and waits until all replicas are ready. If faults have kept retired replicas from handing
// over most of the votes, it brings them back, as a person would have to.
func (s *simulation) settle() {
	s.t.Helper()
	s.healNetwork()
	s.fleet.stops.Wait()
	s.heal()
	if s.fleet.votes.isUndecided() || !s.fleet.votes.haveMajority(s.intactIDs(s.replicas)) {
		time.Sleep(decisionTime)
	}
	for _, n := range without(s.nodes.Nodes(), s.replicas...) {
		if s.fleet.votes.mayVote(idOf(n)) && !s.fleet.votes.haveMajority(s.intactIDs(s.replicas)) {
			s.note("bring back the voter %s", n)
			s.replicas = append(s.replicas, n)
			s.start(n)
		}
	}
	s.awaitReplicas("all replicas to be ready", s.checkReady)
}

// settleVotes is like settle, but also waits until only replicas vote. A stand-by stays ready when a voter vanishes.
func (s *simulation) settleVotes() {
	s.t.Helper()
	s.settle()
	s.awaitReplicas("only replicas to vote", s.checkVoters)
}

// awaitReplicas keeps all replicas running until a condition is met.
func (s *simulation) awaitReplicas(what string, condition func(context.Context) error) {
	s.t.Helper()
	s.note("wait for %s: %v", what, s.replicas)
	for end := time.Now().Add(rig.Patience); ; time.Sleep(500 * time.Millisecond) {
		s.restartForgotten()
		for _, n := range s.replicas {
			s.start(n)
		}
		require.NoError(s.t, errors.Join(s.traffic.err(), s.fleet.votes.err()))
		err := condition(s.t.Context())
		if err == nil {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("gave up waiting for %s: %v\n%s", what, err, s.cluster.Diagnose(s.t.Context()))
		}
	}
}
