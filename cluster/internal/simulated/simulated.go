// Package simulated runs a cluster on a network in memory, for tests inside [testing/synctest.Test]. The nodes and
// their files are real. They can be stopped and crashed, but not paused.
package simulated

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/hooks"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
)

// Cluster is a cluster with its network. Unlike with [cluster.Links], the faults also affect gossip.
type Cluster struct {
	*cluster.Cluster
	// Network has a host for each node's name, and [launch.ClientHost].
	Network *simnet.Network
}

// New prepares a cluster without starting it, and closes it when the test ends. seed decides the network's jitter.
// The options must name neither ports nor Links, and need no Dir.
func New(t testing.TB, seed uint64, o cluster.Options) *Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	network := simnet.New(t, seed)
	hosts := func(name string) launch.Host { return network.Host(name) }
	nodes, err := hooks.Get[cluster.Cluster, cluster.Node, cluster.Links, cluster.Options]().NewOn(hosts, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// The data is thrown away, so a clean stop would only cost time.
		for _, n := range nodes.Nodes() {
			if err := n.Crash(); err != nil {
				t.Errorf("%s: %v", n, err)
			}
		}
		if err := nodes.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
	})
	return &Cluster{Cluster: nodes, Network: network}
}

// DialContext connects a client to a node.
func (c *Cluster) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return c.Network.Host(launch.ClientHost).DialContext(ctx, network, addr)
}

// HTTPClient returns a new client that reaches the nodes.
func (c *Cluster) HTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: c.DialContext}}
}

// Silence holds back everything that one node sends to another.
func (c *Cluster) Silence(from, to *cluster.Node) {
	if from != to {
		c.Network.Block(from.Name(), to.Name())
	}
}

// Cut silences both directions between two nodes.
func (c *Cluster) Cut(a, b *cluster.Node) {
	c.Silence(a, b)
	c.Silence(b, a)
}

// Isolate cuts a node off from all other nodes. Clients still reach it.
func (c *Cluster) Isolate(n *cluster.Node) {
	for _, other := range c.Nodes() {
		c.Cut(n, other)
	}
}

// Delay delays everything that a node and the others send each other by d, so a round trip takes twice that.
func (c *Cluster) Delay(n *cluster.Node, d time.Duration) {
	for _, other := range c.Nodes() {
		if other != n {
			c.Network.Delay(n.Name(), other.Name(), d)
			c.Network.Delay(other.Name(), n.Name(), d)
		}
	}
}

// Heal ends all faults of the network.
func (c *Cluster) Heal() { c.Network.Heal() }
