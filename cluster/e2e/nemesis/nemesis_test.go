//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// nemesis causes faults in random order: one at a time on the processes, and one at a time on the
// links between them. After each fault, writes must resume.
//
// Invariant: at most one node at a time is without its data. No other node is wiped until that node
// was replaced and has a vote.
type nemesis struct {
	cluster *cluster.Cluster
	begin   time.Time
	say     func(string)
	// only matches the names of the faults to cause, or is nil to cause all of them.
	only *regexp.Regexp
	// clocks is true if the test can set the nodes' clocks.
	clocks bool
	// traffic has the clients' history, if there are clients.
	traffic *traffic

	// linkFaults is held while a link fails, and whenever no link may fail.
	linkFaults sync.Mutex
	// wrote is when the last probe began whose event was accepted.
	wrote atomic.Pointer[time.Time]

	// mu guards the fields below.
	mu     sync.Mutex
	counts map[string]int
	failed []error
	// doomed has the nodes that a fault is supposed to end.
	doomed map[*cluster.Node]bool
}

// fault is a kind of fault. bring causes it, waits for a random time or until ctx ends, and removes
// it. If it changed a clock, the clock keeps its offset.
type fault struct {
	name  string
	bring func(ctx context.Context, m *nemesis, random *rand.Rand) error
}

func newNemesis(c *cluster.Cluster, say func(string)) *nemesis {
	return &nemesis{cluster: c, begin: time.Now(), say: say, counts: make(map[string]int), doomed: make(map[*cluster.Node]bool)}
}

// errNotNow means that a fault isn't possible at the moment.
var errNotNow = errors.New("not now")

// longFault is about how long the faults take that call needsTime.
const longFault = 12 * time.Second

// needsTime returns an errNotNow if a long fault would outlast the run.
func needsTime(ctx context.Context) error {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < longFault {
		return fmt.Errorf("%w: it takes longer than the faults last", errNotNow)
	}
	return nil
}

// run causes faults until ctx ends. When it returns, all faults are removed, but nodes may still be
// starting.
func (m *nemesis) run(ctx context.Context, seed uint64) {
	var lanes sync.WaitGroup
	lanes.Go(func() { m.lane(ctx, rand.New(rand.NewPCG(seed, 1)), m.chosen(processFaults), m.resumesAfterProcesses) })
	lanes.Go(func() { m.lane(ctx, rand.New(rand.NewPCG(seed, 2)), m.chosen(linkFaultKinds), m.resumesAfterLinks) })
	lanes.Wait()
}

// chosen returns the faults whose names match only.
func (m *nemesis) chosen(all []fault) []fault {
	return slices.DeleteFunc(slices.Clone(all), func(f fault) bool { return m.only != nil && !m.only.MatchString(f.name) })
}

// lane causes one fault after another. It stops when a fault returns an error, because the next
// fault could hit a cluster that lacks a node's data. It causes every kind once before it repeats
// any. After each fault, resumes must succeed.
func (m *nemesis) lane(ctx context.Context, random *rand.Rand, kinds []fault, resumes func(context.Context) error) {
	for len(kinds) > 0 {
		for _, i := range random.Perm(len(kinds)) {
			if !sleep.For(ctx, rig.Between(random, 200*time.Millisecond, 1500*time.Millisecond)) || m.hasFoundABug() {
				return
			}
			m.bring(ctx, random, kinds[i], resumes)
		}
	}
}

func (m *nemesis) bring(ctx context.Context, random *rand.Rand, f fault, resumes func(context.Context) error) {
	err := f.bring(ctx, m, rand.New(rand.NewPCG(random.Uint64(), 0)))
	if err == nil {
		err = resumes(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case errors.Is(err, errNotNow):
		m.note("%s: %v", f.name, err)
	case err != nil:
		m.failed = append(m.failed, fmt.Errorf("%s: %w", f.name, err))
		m.note("%s FAILED: %v", f.name, err)
	default:
		m.counts[f.name]++
	}
}

// took counts a fault that was part of another fault.
func (m *nemesis) took(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts[name]++
}

// publish sends an event to a node, records it in the history, and reports whether the node
// accepted it.
func (m *nemesis) publish(ctx context.Context, n *cluster.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return m.traffic.asker(testsOwn).isAcceptedBy(ctx, n)
}

// note logs what happens.
func (m *nemesis) note(format string, args ...any) {
	m.say(fmt.Sprintf("%8.2f s  ", time.Since(m.begin).Seconds()) + fmt.Sprintf(format, args...))
}

// err returns the errors that the faults returned.
func (m *nemesis) err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.failed...)
}

// hasFoundABug reports whether more faults would only delay the report.
func (m *nemesis) hasFoundABug() bool { return m.err() != nil || m.traffic.err() != nil }

// total returns the number of faults so far, and the number of their kinds.
func (m *nemesis) total() (total, kinds int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, count := range m.counts {
		total += count
	}
	return total, len(m.counts)
}

// String lists how many times each fault was caused.
func (m *nemesis) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []string
	for _, name := range slices.Sorted(maps.Keys(m.counts)) {
		list = append(list, fmt.Sprintf("%s %d", name, m.counts[name]))
	}
	return strings.Join(list, ", ")
}

// started returns the nodes that have been started.
func (m *nemesis) started() []*cluster.Node { return startedNodes(m.cluster) }

// startedBut returns the nodes that have been started, except for some.
func (m *nemesis) startedBut(but ...*cluster.Node) []*cluster.Node {
	return slices.DeleteFunc(m.started(), func(n *cluster.Node) bool { return slices.Contains(but, n) })
}

// any returns a random node.
func (m *nemesis) any(random *rand.Rand) *cluster.Node { return m.anyBut(random) }

// anyBut returns a random node other than the given ones.
func (m *nemesis) anyBut(random *rand.Rand, but ...*cluster.Node) *cluster.Node {
	nodes := m.startedBut(but...)
	return nodes[random.IntN(len(nodes))]
}

// leader returns the node that most likely leads, or a random node if no leader is known.
func (m *nemesis) leader(ctx context.Context, random *rand.Rand) *cluster.Node {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var best oncelog.Cluster
	for _, n := range m.cluster.Alive() {
		view, err := n.Client().Cluster(ctx)
		if err == nil && view.Leader != "" && view.Term >= best.Term {
			best = view
		}
	}
	if n := m.cluster.Node(best.Leader); n != nil {
		return n
	}
	return m.any(random)
}

// follower returns a node that most likely isn't the leader.
func (m *nemesis) follower(ctx context.Context, random *rand.Rand) *cluster.Node {
	return m.anyBut(random, m.leader(ctx, random))
}

// pair returns two different nodes.
func (m *nemesis) pair(random *rand.Rand) (a, b *cluster.Node) {
	nodes := m.started()
	random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[0], nodes[1]
}

// settle usually waits until all nodes are ready, for at most 5 s. One time in three it returns
// immediately, so that the next fault can hit a cluster that hasn't recovered.
func (m *nemesis) settle(ctx context.Context, random *rand.Rand) {
	if random.IntN(3) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, n := range m.cluster.Alive() {
		for rig.CheckReady(ctx, n) != nil && sleep.For(ctx, poll.Interval) {
		}
	}
}
