package nemesis

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// simulatedFault is a kind of fault. Unlike a fault of processes, it stays in place when strike returns.
type simulatedFault struct {
	name   string
	strike func(s *simulation, victim *cluster.Node)
	// isPossible is nil if the fault can hit any node at any time.
	isPossible func(s *simulation, victim *cluster.Node) bool
}

const allReplaced = "replace all machines"

var (
	crashFault      = simulatedFault{"crash", (*simulation).crash, isRunning}
	unheardHandover = simulatedFault{"handover, heard late", (*simulation).handOverUnheard, nil}

	// nodeFaults can also hit a node that is alone.
	nodeFaults = []simulatedFault{
		crashFault,
		{"crash and start", (*simulation).crashAndStart, isRunning},
		{"stop", (*simulation).stop, isRunning},
		{"machine vanishes", (*simulation).vanish, isRunning},
		{"wrong clock", (*simulation).setClock, nil},
		{"all clocks jump", (*simulation).advanceAllClocks, nil},
		{"replies to clients lost", (*simulation).loseClientsReplies, isRunning},
	}
	networkFaults = []simulatedFault{
		{"isolate", (*simulation).isolate, nil},
		{"not heard", (*simulation).mute, nil},
		{"hears nobody", (*simulation).deafen, nil},
		{"cut one link", (*simulation).cutOneLink, nil},
		{"cut one direction", (*simulation).cutOneDirection, nil},
		{"split", (*simulation).split, nil},
		{"delay", (*simulation).delay, nil},
		{"throttle", (*simulation).throttle, nil},
		{"reset", (*simulation).reset, isRunning},
		{"keep resetting", (*simulation).keepResetting, isRunning},
	}
	clusterFaults = []simulatedFault{
		{"crash all", (*simulation).crashAll, isRunning},
		{"replace", (*simulation).replace, (*simulation).mayReplace},
		{allReplaced, (*simulation).replaceAll, (*simulation).mayReplaceAll},
		{"handover", (*simulation).handOver, isRunning},
		{"handover, then isolate", (*simulation).handOverAndIsolate, isRunning},
		unheardHandover,
		{"fall behind", (*simulation).fallBehind, nil},
		{"interrupt a copy", (*simulation).interruptCopy, (*simulation).mayNeedCopy},
	}
	foundingFaults = append([]simulatedFault{crashFault}, networkFaults...)
)

func isRunning(_ *simulation, n *cluster.Node) bool { return rig.Running(n) }

// strike causes a fault and counts it. It returns false if the fault isn't possible.
func (s *simulation) strike(f simulatedFault, victim *cluster.Node) bool {
	if f.isPossible != nil && !f.isPossible(s, victim) {
		return false
	}
	s.note("%s: %s", f.name, victim)
	s.faults[f.name]++
	f.strike(s, victim)
	return true
}

func (s *simulation) crash(n *cluster.Node) {
	if err := n.Crash(); !s.isForgotten(err) {
		require.NoError(s.t, err, n.Name())
	}
	if s.fleet != nil {
		s.fleet.votes.noteCrash(idOf(n))
		s.awaitExit(n)
	}
}

func (s *simulation) crashAndStart(n *cluster.Node) {
	s.crash(n)
	s.start(n)
}

func (s *simulation) crashAll(*cluster.Node) {
	var crashing errgroup.Group
	for _, n := range s.nodes.Nodes() {
		crashing.Go(n.Crash)
	}
	require.NoError(s.t, crashing.Wait())
}

// stopTime is how long a node may take to stop cleanly. The units in cluster/deploy wait longer.
const stopTime = 30 * time.Second

func (s *simulation) stop(n *cluster.Node) {
	ctx, cancel := context.WithTimeout(s.t.Context(), stopTime)
	defer cancel()
	err := n.Stop(ctx)
	// A node that is alone reports the changes that it couldn't copy while the place of its backups was broken.
	if err != nil && s.plan.nodes == 1 && strings.Contains(err.Error(), filepath.Join(s.dir, "place")) {
		s.note("  %v", err)
		return
	}
	require.NoError(s.t, err)
}

// vanish is a crash that resets no connection, as when a machine is switched off.
func (s *simulation) vanish(n *cluster.Node) {
	s.isolate(n)
	s.silenceForClients(n)
	s.crash(n)
}

func (s *simulation) silenceForClients(n *cluster.Node) {
	s.nodes.Network.Block(n.Name(), launch.ClientHost)
	s.unhealthy[n] = true
}

func (s *simulation) loseClientsReplies(n *cluster.Node) {
	s.silenceForClients(n)
	s.pause(300 * time.Millisecond)
	s.nodes.Network.Reset(n.Name(), launch.ClientHost)
}

// setClock moves a node's clock, which keeps that offset.
func (s *simulation) setClock(n *cluster.Node) {
	most := oneOf(s.random, time.Second, time.Minute, 10*time.Hour, 10*24*time.Hour)
	offset := rig.Between(s.random, -most, most)
	s.note("  by %s", offset)
	s.reminders.clocks.note(n.Name(), offset, s.plan.nodes)
	s.clocks[n.Name()].Store(int64(offset))
	s.aging.hasWrongClocks = true
}

// advanceAllClocks is a wrong time server, which even a majority of the clocks follows.
func (s *simulation) advanceAllClocks(*cluster.Node) {
	jump := rig.Between(s.random, time.Second, 5*time.Minute)
	s.note("  by %s", jump)
	for name, offset := range s.clocks {
		s.reminders.clocks.note(name, time.Duration(offset.Load())+jump, s.plan.nodes)
		offset.Add(int64(jump))
	}
	s.aging.hasWrongClocks = true
}

func (s *simulation) silence(from, to *cluster.Node) {
	s.nodes.Silence(from, to)
	s.silenced[[2]*cluster.Node{from, to}] = true
}

func (s *simulation) cut(a, b *cluster.Node) {
	s.silence(a, b)
	s.silence(b, a)
}

func (s *simulation) mute(n *cluster.Node) {
	for _, other := range s.others(n) {
		s.silence(n, other)
	}
}

func (s *simulation) deafen(n *cluster.Node) {
	for _, other := range s.others(n) {
		s.silence(other, n)
	}
}

func (s *simulation) isolate(n *cluster.Node) {
	s.mute(n)
	s.deafen(n)
}

// partner returns another node, for a fault that needs two.
func (s *simulation) partner(n *cluster.Node) *cluster.Node {
	other := oneOf(s.random, s.peers(n)...)
	s.note("  to %s", other)
	return other
}

func (s *simulation) cutOneLink(n *cluster.Node)      { s.cut(n, s.partner(n)) }
func (s *simulation) cutOneDirection(n *cluster.Node) { s.silence(n, s.partner(n)) }

// split puts a node into the largest minority. Sometimes, one node still reaches both sides.
func (s *simulation) split(n *cluster.Node) {
	nodes := append([]*cluster.Node{n}, pick(s.random, len(s.replicas), s.peers(n))...)
	half, bridges := len(nodes)/2, s.random.IntN(2)
	s.note("  %v from %v", nodes[:half], nodes[half+bridges:])
	for _, a := range nodes[:half] {
		for _, b := range nodes[half+bridges:] {
			s.cut(a, b)
		}
	}
}

func (s *simulation) delay(n *cluster.Node) {
	d := rig.Between(s.random, 0, oneOf(s.random, 20*time.Millisecond, 400*time.Millisecond))
	s.note("  by %s", d)
	s.nodes.Delay(n, d)
	s.unhealthy[n] = true
}

func (s *simulation) throttle(n *cluster.Node) {
	rate := 5000 + s.random.IntN(100_000)
	s.note("  to %d bytes/s", rate)
	for _, other := range s.others(n) {
		s.nodes.Network.Throttle(n.Name(), other.Name(), rate)
		s.nodes.Network.Throttle(other.Name(), n.Name(), rate)
	}
	s.unhealthy[n] = true
	s.throttled[n] = true
}

func (s *simulation) reset(n *cluster.Node) {
	for _, other := range s.others(n) {
		s.nodes.Network.Reset(n.Name(), other.Name())
	}
}

// keepResetting breaks a node's connections so often that even a rare request is hit between its effect and its response.
func (s *simulation) keepResetting(n *cluster.Node) {
	s.nodes.Delay(n, oneOf(s.random, 10*time.Millisecond, 40*time.Millisecond))
	s.unhealthy[n] = true
	for range oneOf(s.random, 10, 20) {
		s.pause(200 * time.Millisecond)
		s.reset(n)
	}
}

// handOver asks a node for a transfer of the leadership, and often returns while that is in progress.
func (s *simulation) handOver(n *cluster.Node) {
	patience := rig.Between(s.random, time.Millisecond, oneOf(s.random, 5*time.Millisecond, 300*time.Millisecond))
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	_, _ = n.Client().TransferLeadership(ctx, s.partner(n).Name()) // other faults may prevent it
}

// handOverAndIsolate can leave a leader that doesn't know of its successor.
func (s *simulation) handOverAndIsolate(n *cluster.Node) {
	s.handOver(n)
	s.isolate(n)
}

// handOverUnheard lets the leader and the largest minority hear of the next leader late. For a moment, there are two
// leaders that each have their own followers.
func (s *simulation) handOverUnheard(*cluster.Node) {
	s.heal()
	leader := s.leader()
	others := pick(s.random, s.plan.nodes, s.others(leader))
	minority, majority := append([]*cluster.Node{leader}, others[s.plan.nodes/2+1:]...), others[:s.plan.nodes/2+1]
	delay := rig.Between(s.random, 20*time.Millisecond, 100*time.Millisecond)
	s.note("  %v hear %v after %s", minority, majority, delay)
	for _, to := range minority {
		for _, from := range majority {
			s.nodes.Network.Delay(from.Name(), to.Name(), delay)
		}
		s.unhealthy[to] = true
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	_, _ = leader.Client().TransferLeadership(ctx, majority[0].Name()) // a node that has just started may not be ready for it
}

// fallBehind lets a node miss so much that it may need a copy. It keeps running, with everything that it has in memory.
func (s *simulation) fallBehind(n *cluster.Node) {
	s.heal()
	s.isolate(n)
	for range 5 {
		s.burst()
		s.pause(2 * time.Second)
	}
	s.reset(n) // or the entries that are stuck in its connections would arrive
	s.healNetwork()
}

// replace starts a node with an empty directory, as a new member.
func (s *simulation) replace(n *cluster.Node) {
	s.crash(n)
	id, err := rig.NodeID(n)
	require.NoError(s.t, err)
	s.replaced, s.replacedID = n, id
	require.NoError(s.t, os.RemoveAll(n.Dir()))
	s.start(n)
}

// mayReplace reports whether the cluster can lose a disk. Like a deployment, it only asks the last replacement whether it's ready.
func (s *simulation) mayReplace(*cluster.Node) bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), 100*time.Millisecond)
	defer cancel()
	return !s.isReplacing() || rig.CheckReady(ctx, s.replaced) == nil
}

// replaceAll gives one node after another an empty disk, as soon as the last one is ready.
func (s *simulation) replaceAll(*cluster.Node) {
	s.heal()
	for _, i := range s.random.Perm(s.plan.nodes) {
		if last := s.replaced; last != nil {
			isReady := func(ctx context.Context) error { return rig.CheckReady(ctx, last) }
			require.NoError(s.t, s.cluster.Await(s.t.Context(), last.Name()+" to be ready", isReady))
		}
		n := s.cluster.Nodes()[i]
		s.note("  replace %s", n)
		s.replace(n)
	}
}

// mayReplaceAll allows that once in a seed, because it takes long.
func (s *simulation) mayReplaceAll(*cluster.Node) bool { return s.faults[allReplaced] == 0 }

// isReplacing reports whether any node may still count on the member that was last replaced.
func (s *simulation) isReplacing() bool {
	if s.replaced == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 100*time.Millisecond)
	defer cancel()
	for _, n := range s.nodes.Nodes() {
		if rig.CheckVotes(ctx, n, []*cluster.Node{s.replaced}, s.replacedID) != nil {
			return true
		}
	}
	s.replaced = nil
	return false
}

func (s *simulation) mayNeedCopy(*cluster.Node) bool {
	return s.plan.sendsCopies && s.plan.snapshotBytes > 0
}

// interruptCopy lets a node fall behind, and then breaks its slow links, or crashes it, while it receives a copy.
func (s *simulation) interruptCopy(n *cluster.Node) {
	s.heal()
	s.crash(n)
	s.pause(10 * time.Second)
	s.throttle(n)
	s.start(n)
	waiting, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	for rig.CheckReceiving(waiting, n) != nil && sleep.For(waiting, 100*time.Millisecond) {
	}
	s.pause(time.Second)
	oneOf(s.random, s.reset, s.crashAndStart)(n)
}
