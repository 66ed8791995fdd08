package clustertest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/node"
)

// slowDelay is what [Cluster.Slow] adds to each direction.
const slowDelay = 50 * time.Millisecond

// Crash stops a node as kill -9 would: its connections break, and it neither hands over leadership nor
// flushes its store. Crash doesn't wait for a new leader.
func (c *Cluster) Crash(n *Node) {
	c.t.Helper()
	c.must(n.Crash())
}

// Stop stops a node cleanly. A leader first hands over its leadership.
func (c *Cluster) Stop(n *Node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, c.stopTimeout())
	defer cancel()
	c.must(n.Stop(ctx))
}

// Restart starts a node again, with its data and its addresses. If the node is running, Restart stops it
// cleanly first. It waits until the node is up to date, unless the node can't reach a majority.
func (c *Cluster) Restart(n *Node) {
	c.t.Helper()
	if slices.Contains(c.nodes.Retired(), n) {
		c.t.Fatalf("clustertest: %s is retired; call Add for a new node, or Stop for one that returns", n)
	}
	c.Stop(n)
	c.must(n.Start())
	if c.hasMajority() && !c.isolated[n] {
		c.must(c.nodes.Await(c.ctx, n.Name()+" to be ready", n.Client().Ready))
	}
}

// Isolate cuts a node off from the other nodes until [Cluster.Heal]. Clients still reach it.
func (c *Cluster) Isolate(n *Node) {
	c.t.Helper()
	if len(c.Nodes()) == 1 {
		c.t.Fatal("clustertest: a cluster of one node has no links to cut; use Crash, or more nodes")
	}
	c.network.Isolate(n)
	c.isolated[n] = true
}

// Slow adds 100 ms to each round trip between a node and the other nodes, until [Cluster.Heal]. A slow leader
// delays all writes, and only hands over in a cluster that was started [WithSlowHandover]. Slow doesn't wait for that.
func (c *Cluster) Slow(n *Node) {
	c.t.Helper()
	if len(c.Nodes()) == 1 {
		c.t.Fatal("clustertest: a cluster of one node has no links to slow down; use more nodes")
	}
	c.network.Delay(n, slowDelay)
	c.slow[n] = true
}

// Heal restores the network, restarts any stopped nodes that aren't retired, and waits until every node is up to date.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.network.Heal()
	clear(c.isolated)
	clear(c.slow)
	err := c.nodes.Start(c.ctx)
	// A node that was forgotten while it was isolated stops now, and rejoins at its next start.
	if slices.ContainsFunc(c.Nodes(), func(n *Node) bool { return errors.Is(n.Err(), node.ErrForgotten) }) {
		err = c.nodes.Start(c.ctx)
	}
	c.must(err)
}

// LoseNextReply lets the next request that publishes or refunds events succeed, but its client never hears of that.
// Each call loses one more reply. The test fails if no such request follows.
//
// The Go client's call fails with an oncelog.ErrOutcomeUnknown, as if all its retries had been lost too.
// So it's your service that has to retry, with the same event_id. Other clients see their connection break.
func (c *Cluster) LoseNextReply() { c.front.losses.Add("") }

// LoseNextReplyIn is [Cluster.LoseNextReply] for the next request with an event of this topic. Use it if your
// service publishes something else first, such as a grant before a charge. For a refund, name the topic that
// stores the refund, which is usually "refund".
func (c *Cluster) LoseNextReplyIn(topic string) {
	c.t.Helper()
	if topic == "" {
		c.t.Fatal("clustertest: LoseNextReplyIn needs a topic; for any topic, use LoseNextReply")
	}
	c.front.losses.Add(topic)
	c.t.Cleanup(func() {
		if !c.t.Failed() && !c.t.Skipped() && slices.Contains(c.front.losses.Pending(), topic) {
			c.t.Fatalf("clustertest: LoseNextReplyIn(%q) had no effect, because nothing was published to that topic after it", topic)
		}
	})
}
