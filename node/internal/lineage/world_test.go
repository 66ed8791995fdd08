package lineage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
)

const (
	tick = 100 * time.Millisecond
	// mostDelay limits the delay of a normal message. Some reports arrive up to mostLate later.
	mostDelay = 200 * time.Millisecond
	mostLate  = 4 * time.Second
)

// world simulates logs whose nodes run a State each. Raft is reduced to what a State sees of it:
// elections take time, and a node that crashes or copies lacks events until it has a leader.
type world struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	now    time.Time
	logs   []*simLog
	// cut means that nodes of different logs can't reach each other.
	cut      bool
	messages []message
	history  []string
}

type message struct {
	due     time.Time
	deliver func()
}

type simLog struct {
	name    string
	id      uuid.UUID
	origins []datadir.Origin
	nodes   []*simNode
	leader  *simNode
	// electing is when the running majority will have a leader, or zero.
	electing time.Time
	// events is the last position. If published is set, clients keep publishing, and acknowledged
	// counts their receipts.
	events, acknowledged uint64
	published            bool
	// former is the log whose addresses this log's backup contained.
	former *simLog
}

type simNode struct {
	datadir.Founder
	log *simLog
	// state is nil while the node is down.
	state *State
	disk  datadir.Lineage
	// applied is the last event in the store, and flushed the last one that survives a crash.
	applied, flushed uint64
	// copying means that the node has an empty store, and no vote.
	copying bool
	// nextLook and nextAsk are when the node calls other logs and its peers again.
	nextLook, nextAsk time.Time
}

func newWorld(t *testing.T, seed uint64) *world {
	return &world{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0)}
}

func (w *world) newID() (id uuid.UUID) {
	for i := range id {
		id[i] = byte(w.random.Uint32())
	}
	id[6] = 0x40 // a random UUID
	return id
}

// newLog adds a log whose nodes are down. If from isn't nil, it's restored from a backup of from.
func (w *world) newLog(name string, nodes int, from *simLog) *simLog {
	l := &simLog{name: name, id: w.newID(), former: from}
	if from != nil {
		l.events, l.origins = from.events, append(slices.Clone(from.origins),
			datadir.Origin{Log: from.id, Last: from.events})
	}
	for range nodes {
		n := w.addNode(l)
		n.applied, n.flushed = l.events, l.events
	}
	w.logs = append(w.logs, l)
	return l
}

func (w *world) addNode(l *simLog) *simNode {
	name := fmt.Sprintf("%s-%d", l.name, len(l.nodes)+1)
	n := &simNode{Founder: datadir.Founder{ID: w.newID(), Name: name, Addr: name}, log: l}
	l.nodes = append(l.nodes, n)
	return n
}

func (w *world) note(format string, args ...any) {
	w.history = append(w.history,
		fmt.Sprintf("%6.1f ", w.now.Sub(time.Unix(1e9, 0)).Seconds())+fmt.Sprintf(format, args...))
}

func (w *world) check(holds bool, promise string) {
	w.t.Helper()
	if !holds {
		w.t.Fatalf("seed %d: broken: %s\n%s", w.seed, promise, strings.Join(w.history, "\n"))
	}
}

func (w *world) upTo(most time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(most) + 1))
}

func (w *world) start(nodes ...*simNode) {
	for _, n := range nodes {
		if n.state == nil {
			w.note("start %s", n.Name)
			n.state, n.nextLook, n.nextAsk = new(State), w.now, w.now
			w.step(n)
		}
	}
}

func (w *world) kill(nodes ...*simNode) {
	for _, n := range nodes {
		if n.state != nil {
			w.note("kill %s", n.Name)
			n.state, n.applied = nil, n.flushed
		}
		if n.log.leader == n {
			n.log.leader = nil
		}
	}
}

func (w *world) all() (nodes []*simNode) {
	for _, l := range w.logs {
		nodes = append(nodes, l.nodes...)
	}
	return nodes
}

// boot starts the nodes in random order, with pauses of up to most.
func (w *world) boot(most time.Duration, nodes ...*simNode) {
	for _, i := range w.random.Perm(len(nodes)) {
		w.start(nodes[i])
		w.run(w.upTo(most))
	}
}

// step lets a node decide, and stores its facts.
func (w *world) step(n *simNode) {
	l := n.log
	in := Input{
		Self:   Report{Log: l.id, Node: n.Founder, Events: n.applied, Led: l.leader != nil, Current: l.leader == n},
		Stored: n.disk, Partial: n.copying, Looked: true,
	}
	if l.leader != nil {
		in.Leader = l.leader.ID
	}
	for _, m := range l.nodes {
		if !n.copying && !m.copying {
			in.Self.Origins, in.Self.Members, in.Voters = l.origins, append(in.Self.Members,
				m.Founder), append(in.Voters, m.ID)
		}
	}
	wasOpen, before := n.state.IsOpen(), fenceOf(n.disk.Fences, l.id, "")
	n.state.Step(w.now, in)
	n.disk = n.state.Facts
	if f := n.state.fence(); f != before || wasOpen != n.state.IsOpen() {
		w.note("%s: open %t, fenced %t by rule %d in epoch %d", n.Name, n.state.IsOpen(), n.state.IsFenced(), f.Rule,
			f.Epoch)
	}
}

// send delivers a message later, unless the receiver has ended by then.
func (w *world) send(to *simNode, most time.Duration, deliver func()) {
	if process := to.state; process != nil {
		w.messages = append(w.messages, message{w.now.Add(w.upTo(most)), func() {
			if to.state == process {
				deliver()
			}
		}})
	}
}

// report sends a node's report to a node of another log, and then calls then.
func (w *world) report(from, to *simNode, then func()) {
	if w.cut {
		return
	}
	r := from.state.Report(w.now)
	meet := func() { to.state.Meet(w.now, r, false); w.step(to) }
	w.send(to, mostDelay, func() { meet(); then() })
	if w.random.IntN(10) == 0 {
		w.send(to, mostLate, meet)
	}
}

// look calls the addresses that a node knows of other logs.
func (w *world) look(n *simNode) {
	related := n.state.Related(w.now)
	for _, other := range w.all() {
		isKnown := slices.ContainsFunc(related, func(r Report) bool { return r.Node.ID == other.ID })
		if other.log == n.log.former || isKnown {
			w.report(n, other, func() { w.report(other, n, func() {}) })
		}
	}
}

// ask sends a node the status of its peers.
func (w *world) ask(n *simNode) {
	for _, other := range n.log.nodes {
		if other == n || other.state == nil {
			continue
		}
		facts, asked := other.state.Facts, w.now
		p := Peer{ID: other.ID, Facts: &facts, Events: other.applied, Related: other.state.Related(w.now)}
		if n.log.leader != nil {
			p.Open = other.state.Report(w.now).Open
		}
		w.send(n, mostDelay, func() {
			n.state.Hear(asked, n.log.id, p)
			w.step(n)
		})
	}
}

// replicate elects a leader, lets it accept an event, and brings the other nodes up to date.
func (w *world) replicate(l *simLog) {
	voters := slices.DeleteFunc(slices.Clone(l.nodes), func(n *simNode) bool { return n.copying })
	running := slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n.state == nil })
	switch {
	case len(running) <= len(voters)/2:
		l.leader, l.electing = nil, time.Time{}
	case l.leader != nil:
	case l.electing.IsZero():
		l.electing = w.now.Add(w.upTo(2 * time.Second))
	case !w.now.Before(l.electing):
		l.leader, l.electing = running[w.random.IntN(len(running))], time.Time{}
		l.leader.applied = l.events
		w.note("%s leads", l.leader.Name)
	}
	if l.leader == nil {
		return
	}
	if l.published && l.leader.state.IsOpen() {
		l.events++
		l.acknowledged++
	}
	for _, n := range running {
		if n == l.leader || w.random.IntN(2) == 0 {
			n.applied = l.events
		}
		if w.random.IntN(100) == 0 {
			n.flushed = n.applied
		}
	}
	w.step(l.leader)
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(tick)
		pending := w.messages
		w.messages = nil
		for _, m := range pending {
			if m.due.After(w.now) {
				w.messages = append(w.messages, m)
			} else {
				m.deliver()
			}
		}
		for _, l := range w.logs {
			w.replicate(l)
		}
		for _, n := range w.all() {
			if n.state == nil {
				continue
			}
			if !w.now.Before(n.nextLook) {
				n.nextLook = w.now.Add(OpenDelay / 2)
				w.step(n)
				w.look(n)
			}
			opening := n.log.leader != nil && !n.state.IsOpen() && !n.state.IsFenced()
			if opening || !w.now.Before(n.nextAsk) {
				n.nextAsk = w.now.Add(time.Second)
				w.ask(n)
			}
		}
	}
}

// disturb causes random faults: crashes, starts, power losses and partitions between the logs.
func (w *world) disturb(faults int) {
	for range faults {
		nodes := w.all()
		switch n := nodes[w.random.IntN(len(nodes))]; w.random.IntN(8) {
		case 0, 1:
			w.kill(n)
		case 2, 3, 4:
			w.start(n)
		case 5:
			w.kill(nodes...)
			w.boot(w.upTo(6*time.Second), nodes...)
		case 6:
			w.kill(n.log.nodes...)
			w.boot(time.Second, n.log.nodes...)
		case 7:
			w.cut = !w.cut
			w.note("cut: %t", w.cut)
		}
		w.run(w.upTo(3 * time.Second))
	}
}

// heal starts all nodes, and gives the logs time to settle.
func (w *world) heal() {
	w.cut = false
	w.start(w.all()...)
	w.run(Patience + validity)
}

func (l *simLog) accepts() bool { return l.leader != nil && l.leader.state.IsOpen() }

// isFenced reports whether any node of the log has stored that the log is fenced.
func (l *simLog) isFenced() bool {
	return slices.ContainsFunc(l.nodes,
		func(n *simNode) bool { return fenceOf(n.disk.Fences, l.id, "").YieldsTo != uuid.Nil })
}
