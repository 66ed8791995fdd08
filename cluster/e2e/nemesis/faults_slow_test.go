//go:build long

package nemesis

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// handedOver is what a leader logs when it hands over because it's slow.
const handedOver = "this node is slow: handing over leadership"

// allowHandovers makes slow leaders hand over, as in production.
func (ch *chaos) allowHandovers(*testing.T) {
	for _, n := range ch.cluster.Nodes() {
		rig.Spec(n).DisableSlowHandover = false
	}
}

// lastingSlowDisk delays a node's syncs for long enough that a leader hands over.
func lastingSlowDisk(ctx context.Context, m *nemesis, random *rand.Rand) error {
	m.linkFaults.Lock() // most of them would end the term first
	defer m.linkFaults.Unlock()
	if err := needsTime(ctx); err != nil {
		return err
	}
	n, each := m.nodeToSlow(ctx, random), rig.Between(random, 50*time.Millisecond, 300*time.Millisecond)
	m.note("lasting slow disk of %s, %s a write", n, each.Round(time.Millisecond))
	ctx, cancel := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() {
		m.outlastHandover(ctx, random, n)
		cancel()
	})
	return delaySyncs(ctx, n, each)
}

// lastingSlowLinks delays a node's links for long enough that a leader hands over.
func lastingSlowLinks(ctx context.Context, m *nemesis, random *rand.Rand) error {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	if err := needsTime(ctx); err != nil {
		return err
	}
	links, err := m.links(ctx)
	if err != nil {
		return err
	}
	defer links.Heal()
	// With a longer delay, Raft's own timeouts would end the term first.
	n, d := m.nodeToSlow(ctx, random), rig.Between(random, 40*time.Millisecond, 100*time.Millisecond)
	m.note("lasting slow links of %s, %s each way", n, d.Round(time.Millisecond))
	links.Delay(n, d)
	m.outlastHandover(ctx, random, n)
	return nil
}

// nodeToSlow usually returns the leader. After a handover, only the same node is sure to hand over again soon,
// so nodeToSlow first tries to make that node the leader.
func (m *nemesis) nodeToSlow(ctx context.Context, random *rand.Rand) *cluster.Node {
	if random.IntN(5) == 0 {
		return m.any(random)
	}
	leader, last := m.leader(ctx, random), m.lastToHandOver()
	if last == nil || last == leader {
		return leader
	}
	// A node that is named as the leader while it's slow keeps its place.
	recovering, cancel := context.WithTimeout(ctx, longFault)
	defer cancel()
	for isSlow(recovering, last) && sleep.For(recovering, poll.Interval) {
	}
	m.askTransfer(ctx, last, last.Name())
	sleep.For(ctx, 2*time.Second) // so that the node notes its speed before the fault
	return m.leader(ctx, random)
}

// isSlow reports whether a node considers itself slow.
func isSlow(ctx context.Context, n *cluster.Node) bool {
	view, err := n.Client().Cluster(ctx)
	return err == nil && slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.Name == n.Name() && m.Slow != nil })
}

// outlastHandover returns a random time after a slow node has begun to hand over, or after longFault.
func (m *nemesis) outlastHandover(ctx context.Context, random *rand.Rand, n *cluster.Node) {
	waiting, cancel := context.WithTimeout(ctx, longFault)
	defer cancel()
	begin, before := time.Now(), len(handoversOf(n))
	for sleep.For(waiting, 200*time.Millisecond) {
		if len(handoversOf(n)) > before {
			m.note("%s hands over after %s of slowness", n, time.Since(begin).Round(time.Millisecond))
			sleep.For(ctx, rig.Between(random, 0, 2*time.Second))
			return
		}
	}
	asking, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	view, err := n.Client().Cluster(asking)
	m.note("%s hasn't handed over: %q leads, wait %v, error %v", n, view.Leader, view.HandoverWait, err)
}

// lastToHandOver returns the node with the latest handover, or nil.
func (m *nemesis) lastToHandOver() (last *cluster.Node) {
	latest := ""
	for _, n := range m.started() {
		for _, line := range handoversOf(n) {
			if line > latest { // each line begins with its time
				last, latest = n, line
			}
		}
	}
	return last
}

// handovers returns how often the nodes have begun to hand over because they were slow.
func (m *nemesis) handovers() (count int) {
	for _, n := range m.cluster.Nodes() {
		count += len(handoversOf(n))
	}
	return count
}

// handoversOf returns the lines about handovers in a node's output.
func handoversOf(n *cluster.Node) (lines []string) {
	output, _ := os.ReadFile(n.LogPath()) // a node that was never started has none
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, handedOver) {
			lines = append(lines, line)
		}
	}
	return lines
}
