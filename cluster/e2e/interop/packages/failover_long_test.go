//go:build long

package packages

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
)

// customer holds and settles in a loop, while it follows the log.
type customer struct {
	*scene
	settled atomic.Int64
	// slowest is the longest call since the last fault began.
	slowest atomic.Int64
}

func (c *customer) work(stop *atomic.Bool) {
	timed := func(o outcome) outcome {
		c.slowest.Store(max(c.slowest.Load(), int64(o.took)))
		return o.ok()
	}
	reader := c.log.call("events", with{"topics": c.name, "follow": true}).object()
	for n := 0; !stop.Load(); n++ {
		hold := timed(c.log.call("hold", "usage", c.usage(10), c.upTo(1_000_000, text("r%d", n)))).object()
		timed(hold.call("settle", obj{"tokens": 3}))
		timed(c.row()).has(text(`{"rows":[{"sum":{"tokens":"%d"}}]}`, 3*(n+1)))
		timed(c.log.call("publish", c.name, obj{"n": n}))
		timed(reader.call("take", 1)).requireNumbers(n, n+1)
		c.settled.Add(1)
		time.Sleep(20 * time.Millisecond) // leaves the machine to other tests
	}
	c.requireRow(3*int(c.settled.Load()), 0)
}

// Each node is frozen in turn, so each client loses the node that it prefers, and the leader is among
// them. Then each is cut off from the others, and at last the leader is killed.
func TestNoCallFailsWhileOneNodeIsFrozenCutOffOrDead(t *testing.T) {
	t.Parallel()
	n := ownNodes(t, cluster.Options{Links: true})
	links, err := n.Links(t.Context())
	require.NoError(t, err)
	var customers []*customer
	var stop atomic.Bool
	var working sync.WaitGroup
	defer working.Wait()
	defer stop.Store(true)
	for _, d := range drivers {
		c := &customer{scene: newScene(t, d, n)}
		c.log = c.driver.call("client", obj{}, with{"targets": n.Targets(), "timeout": 30}).object()
		customers = append(customers, c)
		working.Go(func() { c.work(&stop) })
	}
	awaitProgress := func(fault string) {
		for _, c := range customers {
			enough := c.settled.Load() + 3
			c.await(fault, func() bool { return t.Failed() || c.settled.Load() >= enough })
			t.Logf("%s: the slowest call of %s took %s", fault, c.driver.driver.name, time.Duration(c.slowest.Swap(0)).Round(time.Millisecond))
		}
	}
	leader := func() *cluster.Node {
		require.NoError(t, n.WaitReady(t.Context()))
		leader, err := n.Leader(t.Context())
		require.NoError(t, err)
		return leader
	}
	role := func(node *cluster.Node) string {
		if node == leader() {
			return "the leader"
		}
		return "a follower"
	}

	awaitProgress("no fault")
	for _, node := range n.Nodes() {
		name := role(node)
		require.NoError(t, node.Pause())
		awaitProgress(name + " is frozen")
		require.NoError(t, node.Continue())
	}
	for _, node := range n.Nodes() {
		name := role(node)
		links.Isolate(node)
		awaitProgress(name + " is cut off")
		links.Heal()
	}
	require.NoError(t, leader().Kill())
	awaitProgress("the leader is dead")
}
