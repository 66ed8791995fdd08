package clustertest

import (
	"context"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
)

// network connects the nodes with each other, and with their clients.
type network interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
	Isolate(n *Node)
	Delay(n *Node, d time.Duration)
	Heal()
}

// loopback is the network outside of synctest.Test.
type loopback struct {
	net.Dialer
	*cluster.Links
}

// isInBubble reports whether the caller runs inside synctest.Test. Only the heading of its stack shows that.
func isInBubble() bool {
	heading, _, _ := strings.Cut(string(debug.Stack()), "\n")
	return strings.Contains(heading, "synctest")
}

func (c *Cluster) startInMemory(o cluster.Options) {
	c.t.Helper()
	nodes := simulated.New(c.t, 0, o)
	c.network = nodes
	c.start(nodes.Cluster, nodes.Network.Host("services").Listen)
}

func (c *Cluster) startOnLoopback(o cluster.Options) {
	c.t.Helper()
	o.Links = true
	nodes, err := cluster.NewInProcess(o)
	c.must(err)
	c.network = new(loopback)
	c.start(nodes, new(net.ListenConfig).Listen)
	c.updateLinks()
}

// updateLinks extends the network, with its faults, to the nodes that have just started.
func (c *Cluster) updateLinks() {
	c.t.Helper()
	if l, isLoopback := c.network.(*loopback); isLoopback {
		links, err := c.nodes.Links(c.ctx)
		c.must(err)
		l.Links = links
	}
	for n := range c.isolated {
		c.network.Isolate(n)
	}
	for n := range c.slow {
		c.network.Delay(n, slowDelay)
	}
}

// DialContext connects to a node's address, for a service that creates its own client from [Cluster.URLs]. It fits
// client.WithDialer and [http.Transport], and is safe for concurrent use. Inside synctest.Test, no other dialer
// reaches the nodes.
func (c *Cluster) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return c.network.DialContext(ctx, network, addr)
}

// HTTPClient returns a new client that connects with [Cluster.DialContext].
func (c *Cluster) HTTPClient() *http.Client {
	transport := &http.Transport{DialContext: c.DialContext}
	c.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}
