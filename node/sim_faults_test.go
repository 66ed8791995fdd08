package node

import (
	"math/rand/v2"
	"slices"
	"time"
)

// simFault is something that goes wrong in a world. Unless it says otherwise, it lasts until the world heals.
type simFault struct {
	name   string
	strike func(*world)
	// suits reports whether the fault can happen in a world.
	suits func(shape) bool
}

var simFaults = []simFault{
	{"power loss of one node", func(w *world) { w.losePower(w.victims(1)) }, hasPeers},
	{"power loss of a majority", func(w *world) { w.losePower(w.victims(w.nodes/2 + 1)) }, hasPeers},
	{"power loss of all nodes", func(w *world) { w.losePower(w.machines) }, anyShape},
	{"power loss after an election", (*world).losePowerAfterElection, anyShape},
	{"power loss during a copy", (*world).losePowerDuringCopy, makesCopies},
	{"slow disk", (*world).slowDownDisk, anyShape},
	{"all disks slow", (*world).slowDownAllDisks, hasPeers},
	{"freezing disk", (*world).freezeDisk, anyShape},
	{"slow reads", (*world).slowDownReads, getsNoCopies},
	{"stalled flushes", (*world).stallFlushes, makesNoCopies},
	{"stalled flushes of a deposed leader", (*world).deposeStalledLeader, splitsRequests},
	{"nearly full disk", (*world).useUpReserve, anyShape},
	{"full disk", (*world).fillDisk, anyShape},
	{"partition", func(w *world) { w.isolate(w.victims(1 + w.random.IntN(w.nodes/2))) }, hasPeers},
	{"link that only works one way", (*world).blockLink, hasPeers},
	{"distant node", (*world).delayLinks, hasPeers},
}

func anyShape(shape) bool         { return true }
func hasPeers(s shape) bool       { return s.nodes > 1 }
func makesCopies(s shape) bool    { return hasPeers(s) && s.trailingBytes < longTrail }
func makesNoCopies(s shape) bool  { return hasPeers(s) && !makesCopies(s) }
func getsNoCopies(s shape) bool   { return !makesCopies(s) }
func splitsRequests(s shape) bool { return makesNoCopies(s) && s.payloadBytes == largeBytes }

// upTo returns a positive duration of at most limit.
func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return 1 + time.Duration(random.Int64N(int64(limit)))
}

// victims returns random machines. The first one is a leader at least half of the time.
func (w *world) victims(count int) []*machine {
	all := slices.Clone(w.machines)
	w.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if leader := slices.IndexFunc(all, (*machine).leads); w.random.IntN(2) == 0 && leader > 0 {
		all[0], all[leader] = all[leader], all[0]
	}
	return all[:count]
}

// losePower cuts the power, usually during a sync of the first victim. Some victims restart immediately.
func (w *world) losePower(victims []*machine) {
	if w.random.IntN(4) > 0 {
		w.watch(time.Second, func(m *machine) bool { return m == victims[0] && m.disk.syncing.Load() > 0 })
		time.Sleep(upTo(w.random, time.Duration(victims[0].disk.syncTime.Load())))
	}
	w.tell("%v lose power", victims)
	w.cutPower(victims...)
	back := victims[:w.random.IntN(len(victims)+1)]
	w.tell("%v restart", back)
	w.powerOn(back...)
}

// losePowerAfterElection strikes while the next leader commits its first entries.
func (w *world) losePowerAfterElection() {
	old := only(w.machines, (*machine).leads)
	w.tell("%v lose power, and all nodes that are off restart", old)
	w.cutPower(old...)
	w.powerOn(w.machines...)
	elected := w.watch(5*time.Second, (*machine).leads)
	if len(elected) == 0 {
		return
	}
	w.reached.add(lostNewLeader)
	w.losePower(pick(w.random, elected, w.machines))
}

// losePowerDuringCopy lets a node fall behind. If it then gets a copy of the store, one side or all nodes lose power.
func (w *world) losePowerDuringCopy() {
	behind := w.victims(1)
	w.tell("%v lose power for a while", behind)
	w.cutPower(behind...)
	time.Sleep(5 * time.Second)
	w.powerOn(behind...)
	receivers := w.watch(2*time.Second, (*machine).getsCopy)
	if len(receivers) == 0 {
		return
	}
	time.Sleep(upTo(w.random, 5*healthySync))
	victims := pick(w.random, receivers, only(w.machines, (*machine).leads), w.machines)
	w.tell("%v lose power during a copy to %v", victims, receivers)
	w.cutPower(victims...)
}

// slowDownDisk stays far below raftlog.StallLimit, so the node must keep running.
func (w *world) slowDownDisk() {
	m := w.victims(1)[0]
	each := pick(w.random, 20*time.Millisecond, 100*time.Millisecond, 500*time.Millisecond)
	w.tell("each sync of %s takes %s", m, each)
	m.disk.syncTime.Store(int64(each))
}

// slowDownAllDisks gives each disk its own speed, so that no node is flawless.
func (w *world) slowDownAllDisks() {
	for _, m := range w.machines {
		each := upTo(w.random, 60*time.Millisecond)
		w.tell("each sync of %s takes %s", m, each)
		m.disk.syncTime.Store(int64(each))
	}
}

func (w *world) freezeDisk() {
	m := w.victims(1)[0]
	w.tell("the disk of %s freezes for 1s in every 3s", m)
	m.disk.freezes.Store(true)
}

// slowDownReads first restarts its victims, whose caches would otherwise have everything. The store reads under a mutex,
// which would stop the virtual time as soon as a copy waits for it.
func (w *world) slowDownReads() {
	victims := w.victims(1 + w.random.IntN(w.nodes))
	each := pick(w.random, time.Millisecond, 10*time.Millisecond, 100*time.Millisecond)
	w.tell("%v restart, and each of their reads takes %s", victims, each)
	w.cutPower(victims...)
	w.powerOn(victims...)
	for _, m := range victims {
		m.disk.readTime.Store(int64(each))
	}
}

// stallFlushes keeps a node from truncating its Raft log, so that it soon makes its leader wait.
func (w *world) stallFlushes() {
	m := w.victims(1)[0]
	w.tell("the flushes of %s stall", m)
	m.disk.flushes.shut()
}

// deposeStalledLeader leaves a node with a full Raft log, whose last entries were never committed. The node keeps
// rejecting requests, and each rejection makes the new leader begin one entry earlier. So the first request that it
// accepts can end before the entries that must be replaced. This fault ends all others.
func (w *world) deposeStalledLeader() {
	w.heal(0)
	w.clients.requireService()
	for _, m := range only(w.machines, (*machine).leads) {
		w.tell("the flushes of %s stall for a minute", m)
		m.disk.flushes.shut()
		time.Sleep(10 * time.Second)
		w.isolate([]*machine{m})
		_ = w.clients.probe(w.t.Context(), m) // it fails, and leaves its entry behind
		// Entries with a newer term never wait, so the node must learn the term from another election.
		next := only(w.machines, (*machine).leads)
		w.tell("%v lose power for 3s, and the network heals", next)
		w.cutPower(next...)
		w.network.Heal()
		time.Sleep(3 * time.Second)
		w.powerOn(next...)
		time.Sleep(time.Minute)
		m.disk.flushes.open()
	}
}

func (w *world) useUpReserve() {
	m := w.victims(1)[0]
	w.tell("the disk of %s is nearly full", m)
	m.disk.free.Store(uint64(m.config.DiskReserve) / 2)
}

// fillDisk makes writes to raft.db fail, which stops the node.
func (w *world) fillDisk() {
	for _, m := range only(w.victims(1), (*machine).isOn) {
		w.tell("the disk of %s is full", m)
		m.mayStop = true
		m.disk.free.Store(0)
	}
}

// isolate cuts all links between some machines and the others.
func (w *world) isolate(some []*machine) {
	w.tell("%v are cut off", some)
	others := only(w.machines, func(m *machine) bool { return !slices.Contains(some, m) })
	for _, a := range some {
		for _, b := range others {
			w.network.Block(a.config.Name, b.config.Name)
			w.network.Block(b.config.Name, a.config.Name)
		}
	}
}

func (w *world) blockLink() {
	ends := w.victims(2)
	w.tell("nothing from %s reaches %s", ends[0], ends[1])
	w.network.Block(ends[0].config.Name, ends[1].config.Name)
}

func (w *world) delayLinks() {
	all, delay := w.victims(w.nodes), upTo(w.random, 100*time.Millisecond)
	w.tell("%s is %s away", all[0], delay)
	for _, other := range all[1:] {
		w.network.Delay(all[0].config.Name, other.config.Name, delay)
		w.network.Delay(other.config.Name, all[0].config.Name, delay)
	}
}

// heal ends all faults, except that up to a number of machines stay off.
func (w *world) heal(stayOff int) {
	w.network.Heal()
	for _, m := range w.machines {
		m.disk.repair()
	}
	w.cutPower(only(w.machines, func(m *machine) bool { return m.mayStop })...)
	off := only(w.victims(w.nodes), (*machine).isOff)
	stayOff = min(stayOff, len(off))
	if stayOff > 0 {
		w.reached.add(absentMinority)
	}
	w.tell("all faults end, and %v stay off", off[:stayOff])
	w.powerOn(off[stayOff:]...)
}
