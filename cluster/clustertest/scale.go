package clustertest

import (
	"context"
	"fmt"
	"slices"
)

// Add starts count more nodes at the same time, with new names and empty directories, and returns them. Each has its
// own service, if the cluster was started [WithService]. Add waits until they are ready, so it needs a majority. They
// get their votes up to 5 s later.
//
// Clients that you have created before don't know the new nodes.
func (c *Cluster) Add(count int) []*Node {
	c.t.Helper()
	if count < 1 {
		c.t.Fatalf("clustertest: Add(%d): must be at least 1", count)
	}
	c.Leader() // fails immediately without a majority
	added := make([]*Node, count)
	for i := range added {
		n, err := c.nodes.Add()
		c.must(err)
		c.addService(n)
		added[i] = n
	}
	for _, n := range added {
		c.must(n.Start())
	}
	c.updateLinks()
	for _, n := range added {
		c.must(c.nodes.Await(c.ctx, n.Name()+" to be ready", n.Client().Ready))
	}
	return added
}

// Retire stops nodes at the same time, as an autoscaler does, and never starts them again. It's the same stop as
// [Cluster.Stop], so it needs [WithMaxVoters] to move their votes. For a machine that vanishes, call [Cluster.Crash] first.
func (c *Cluster) Retire(nodes ...*Node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, c.stopTimeout())
	defer cancel()
	c.must(c.nodes.Retire(ctx, nodes...))
	for _, n := range nodes {
		delete(c.isolated, n)
		delete(c.slow, n)
	}
}

// Voters returns the nodes that vote, according to [Cluster.Leader]. That includes a retired node that still has its vote.
func (c *Cluster) Voters() []*Node {
	c.t.Helper()
	names := c.nodes.Voters(c.ctx, c.Leader())
	all := slices.Concat(c.nodes.Retired(), c.nodes.Nodes())
	return slices.DeleteFunc(all, func(n *Node) bool { return !slices.Contains(names, n.Name()) })
}

// hintAboutVotes explains a lost majority that the number of running nodes doesn't, or returns "".
func (c *Cluster) hintAboutVotes() string {
	voters := c.nodes.Voters(c.ctx, c.connected()...)
	switch {
	case slices.ContainsFunc(c.nodes.Retired(), func(n *Node) bool { return slices.Contains(voters, n.Name()) }):
		return fmt.Sprintf("; the voters %v include retired nodes, so use WithMaxVoters, and call Add before Retire to keep three nodes", voters)
	case len(voters) > 0 && len(voters) < len(c.Nodes()):
		return fmt.Sprintf("; only %v vote", voters)
	}
	return ""
}
