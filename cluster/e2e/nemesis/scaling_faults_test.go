package nemesis

import (
	"os"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

var (
	scaleFault  = simulatedFault{"scale", (*simulation).scale, nil}
	changeFault = simulatedFault{"leader dies during a change", (*simulation).crashDuringChange, nil}

	// plainFleetFaults could also hit a fixed cluster.
	plainFleetFaults = []simulatedFault{
		crashFault,
		{"crash and start", (*simulation).crashAndStart, isRunning},
		{"stop", (*simulation).beginStop, isRunning},
		{"stop all", (*simulation).stopAll, nil},
		{"crash all", (*simulation).crashAllReplicas, nil},
		{"machine vanishes", (*simulation).vanish, isRunning},
		{"hang", (*simulation).hang, isRunning},
		{"isolate", (*simulation).isolate, nil},
		{"not heard", (*simulation).mute, nil},
		{"hears nobody", (*simulation).deafen, nil},
		{"cut one link", (*simulation).cutOneLink, nil},
		{"split", (*simulation).split, nil},
		{"handover", (*simulation).handOver, isRunning},
	}
	fleetFaults = []simulatedFault{
		{"scale down, then crash", (*simulation).scaleDownAndCrash, nil},
		{"scale up behind a partition", (*simulation).scaleUpUnheard, hasRoomFor(minReplicas)},
		{"rolling deployment", (*simulation).deploy, hasRoomFor(1)},
		{"machine vanishes, and is replaced", (*simulation).vanishForever, nil},
		{"lose a zone", (*simulation).loseZone, hasZones},
		{"stop next to a bare majority", (*simulation).stopInBareMajority, nil},
		{"leader dies while five voters become three", (*simulation).crashDuringDemotion, mayHaveFiveVoters},
		{"empty disk", (*simulation).emptyDisk, (*simulation).mayLoseDisk},
		{"rolled-back disk", (*simulation).rollBack, (*simulation).mayLoseDisk},
		{"retired disk returns", (*simulation).bringBack, hasRoomFor(1)},
		{"away until forgotten", (*simulation).stayAway, nil},
	}
)

func hasRoomFor(count int) func(*simulation, *cluster.Node) bool {
	return func(s *simulation, _ *cluster.Node) bool { return len(s.replicas)+count <= maxReplicas }
}

func mayHaveFiveVoters(s *simulation, _ *cluster.Node) bool { return s.plan.maxVoters >= 5 }

func hasZones(s *simulation, _ *cluster.Node) bool { return len(s.plan.zones) > 0 }

// scale changes the number of replicas, whatever state the cluster is in.
func (s *simulation) scale(*cluster.Node) { s.scaleTo(oneOf(s.random, s.plan.fleetSizes...)) }

func (s *simulation) scaleTo(size int) {
	s.note("  from %d to %d", len(s.replicas), size)
	if size >= len(s.replicas) {
		s.grow(size - len(s.replicas))
		return
	}
	s.retire(pick(s.random, len(s.replicas)-size, s.replicas)...)
}

// scaleDownAndCrash stops all but three replicas of a healthy cluster at the same time. Those must survive one more crash.
func (s *simulation) scaleDownAndCrash(*cluster.Node) {
	s.settleVotes()
	s.retire(pick(s.random, len(s.replicas)-minReplicas, s.replicas)...)
	s.fleet.stops.Wait()
	s.requireAccepted(s.replicas, len(s.replicas))
	if victim := s.anyNode(); s.mayLoseDisk(victim) {
		s.note("  crash %s", victim)
		s.crash(victim)
		s.requireAccepted(s.peers(victim), minReplicas-1)
	}
}

// scaleUpUnheard starts just enough replicas for a new cluster, which only reach each other.
func (s *simulation) scaleUpUnheard(*cluster.Node) {
	added := s.newReplicas(minReplicas)
	s.cutOff(added)
	for _, n := range added {
		s.start(n)
	}
	s.pause(30 * time.Second)
}

// cutOff cuts a group off from all other nodes.
func (s *simulation) cutOff(group []*cluster.Node) {
	for _, a := range group {
		for _, b := range without(s.nodes.Nodes(), group...) {
			s.cut(a, b)
		}
	}
}

// deploy replaces the oldest replicas of a healthy cluster, each as soon as its successor is ready.
func (s *simulation) deploy(*cluster.Node) {
	s.settleVotes()
	for range 3 {
		if len(s.grow(1)) == 0 {
			break
		}
		s.awaitReplicas("the new replica to be ready", s.checkReady)
		s.retire(s.replicas[0])
	}
	s.fleet.stops.Wait()
	s.requireAccepted(s.replicas, len(s.replicas))
}

func (s *simulation) vanishForever(n *cluster.Node) {
	s.vanish(n)
	if len(s.grow(1)) == 1 {
		s.replicas = without(s.replicas, n)
	}
}

// loseZone switches off a node's whole zone, or cuts it off from the other zones.
func (s *simulation) loseZone(n *cluster.Node) {
	zone := slices.DeleteFunc(slices.Clone(s.nodes.Nodes()), func(other *cluster.Node) bool { return other.Zone() != n.Zone() })
	s.cutOff(zone)
	if s.random.IntN(2) == 0 {
		s.note("  without power")
		for _, n := range zone {
			s.vanish(n)
		}
	}
	s.requireVotersServe()
}

// hang is the closest thing to a frozen process: nothing arrives and nothing leaves, but no connection breaks.
func (s *simulation) hang(n *cluster.Node) {
	s.isolate(n)
	s.silenceForClients(n)
}

func (s *simulation) stopAll(*cluster.Node) {
	for _, n := range s.replicas {
		s.beginStop(n)
		s.pause(time.Millisecond, time.Second)
	}
}

func (s *simulation) crashAllReplicas(*cluster.Node) {
	for _, n := range s.cluster.Alive() {
		s.vanish(n)
	}
}

// voters returns the replicas that may have a vote.
func (s *simulation) voters() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(s.replicas), func(n *cluster.Node) bool { return !s.fleet.votes.mayVote(idOf(n)) })
}

// stopInBareMajority crashes all replicas that the majority doesn't need, and stops another one before their votes move.
func (s *simulation) stopInBareMajority(*cluster.Node) {
	s.settle()
	followers := pick(s.random, len(s.voters())/2, without(s.voters(), s.leader()))
	for _, n := range without(s.peers(s.leader()), followers...) {
		s.crash(n)
	}
	time.Sleep(rig.Between(s.random, 2*time.Second, 5*time.Second))
	s.note("  stop %s", followers[0])
	s.beginStop(followers[0])
}

// crashDuringChange makes the votes move, and ends the leader when one of the changes has only reached some nodes.
func (s *simulation) crashDuringChange(*cluster.Node) {
	s.settle()
	if s.random.IntN(3) == 0 && len(s.replicas)+2 <= maxReplicas {
		s.grow(2)
	} else {
		s.beginStop(oneOf(s.random, s.voters()...))
	}
	p, ok := s.awaitProposal(func(p proposal) bool { return p.command != "AddNonvoter" && s.random.IntN(3) > 0 })
	if ok {
		s.cutOffProposal(p, oneOf(s.random, s.subjectOf(p), pick(s.random, s.random.IntN(3), s.replicas)))
	}
}

// crashDuringDemotion stops one of five voters, so that a running one loses its vote too. Only that node hears of it
// before the leader dies. The other two then need its vote, but it has the longer log.
func (s *simulation) crashDuringDemotion(*cluster.Node) {
	s.settle()
	s.scaleTo(5)
	s.settleVotes()
	time.Sleep(5 * time.Second) // until the new replicas have votes
	stopping := s.anyNode()
	s.beginStop(stopping)
	p, ok := s.awaitProposal(func(p proposal) bool { return p.command == "DemoteVoter" && p.subject != idOf(stopping) })
	if ok {
		s.cutOffProposal(p, s.subjectOf(p))
	}
}

// awaitProposal returns at the moment of a suitable proposal, or gives up after a few seconds.
func (s *simulation) awaitProposal(isSuitable func(proposal) bool) (_ proposal, ok bool) {
	timeout := time.After(8 * time.Second)
	for {
		select {
		case <-timeout:
			return proposal{}, false
		case p := <-s.fleet.votes.proposals:
			if isSuitable(p) {
				return p, true
			}
		}
	}
}

// subjectOf returns the replica that a proposal is about, or none.
func (s *simulation) subjectOf(p proposal) []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(s.replicas), func(n *cluster.Node) bool { return idOf(n) != p.subject })
}

// cutOffProposal lets a proposal only reach some nodes, and ends its leader. Call it before any time has passed.
func (s *simulation) cutOffProposal(p proposal, informed []*cluster.Node) {
	leader := s.nodes.Node(p.leader)
	s.note("  %s %s only reaches %v, and %s dies", p.command, p.subject, informed, leader)
	for _, n := range without(s.others(leader), informed...) {
		s.silence(leader, n)
	}
	time.Sleep(5 * time.Millisecond)
	s.crash(leader)
	s.reset(leader)
	if s.fleet.votes.isUndecided() {
		s.fleet.votes.reach(changeCutOff)
	}
	s.requireVotersServe()
}

// emptyDisk starts a replica again with its name, but without its data.
func (s *simulation) emptyDisk(n *cluster.Node) {
	s.crash(n)
	s.fleet.casualty = casualty{id: idOf(n), at: time.Now()}
	require.NoError(s.t, os.RemoveAll(n.Dir()))
	s.start(n)
}

// rollBack gives a replica a copy of its disk from before the votes have moved. Only a running node that remembers the
// longer log can notice that, so all faults end first.
func (s *simulation) rollBack(n *cluster.Node) {
	s.settle()
	earlier := n.Dir() + ".earlier"
	s.crash(n)
	require.NoError(s.t, os.CopyFS(earlier, os.DirFS(n.Dir())))
	s.start(n)
	if other := oneOf(s.random, without(s.voters(), n)...); s.random.IntN(2) == 0 {
		s.note("  stop %s", other)
		s.beginStop(other)
	}
	s.pause(6 * time.Second)
	s.settle()
	time.Sleep(decisionTime) // the others only learn of a node's progress once a second
	s.note("  roll back %s", n)
	s.crash(n)
	s.fleet.casualty = casualty{id: idOf(n), at: time.Now(), node: n}
	require.NoError(s.t, os.RemoveAll(n.Dir()))
	require.NoError(s.t, os.Rename(earlier, n.Dir()))
	s.start(n)
	if own, err := rig.Identity(n); err == nil && own.Regression != nil {
		s.fleet.votes.reach(regressionFound)
	}
}

// bringBack starts a retired replica again, with its disk. It may have been forgotten by now.
func (s *simulation) bringBack(*cluster.Node) {
	retired := slices.DeleteFunc(without(s.nodes.Nodes(), s.replicas...), func(n *cluster.Node) bool { return idOf(n) == "" })
	for _, n := range pick(s.random, 1, retired) {
		s.replicas = append(s.replicas, n)
		s.start(n)
	}
}

// stayAway keeps a replica down or cut off for so long that it's forgotten, unless the floor of three needs its vote.
// When it returns, it may reach all nodes except the leader.
func (s *simulation) stayAway(n *cluster.Node) {
	s.heal()
	oneOf(s.random, s.crash, s.crash, s.hang)(n)
	time.Sleep(s.plan.forgetAfter + rig.Between(s.random, 0, 5*time.Second))
	s.healNetwork()
	if leader := s.leader(); s.random.IntN(2) == 0 && leader != n {
		s.note("  cut it off from %s", leader)
		s.cut(n, leader)
	}
	s.start(n)
}
