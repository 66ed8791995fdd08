package clustertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
)

const (
	// timeout limits each wait. It's long, so that a busy machine fails no test.
	timeout = time.Minute
	// outputLines is how much of each node's output a failed test prints.
	outputLines = 30
)

// Node is one of a cluster's nodes. It has a name, a URL, and a client that only calls this node.
type Node = cluster.Node

// Cluster is a running cluster that belongs to a test.
type Cluster struct {
	t testing.TB
	// ctx outlasts the test's own context, which has ended when the cleanup runs.
	ctx      context.Context
	settings settings
	nodes    *cluster.Cluster
	network  network
	front    front
	// isolated and slow have the nodes with these faults.
	isolated, slow map[*Node]bool
	// clock is nil without [WithClock].
	clock *node.TestClock
	// services is nil without [WithService].
	services *services
}

// Start starts a cluster in this process, and returns when all nodes are ready. Inside synctest.Test, the nodes
// run on virtual time, and use a network in memory.
func Start(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	c := &Cluster{
		t: t, ctx: context.WithoutCancel(t.Context()),
		settings: newSettings(options), isolated: make(map[*Node]bool), slow: make(map[*Node]bool),
	}
	if c.settings.nodes < 1 || c.settings.nodes > cluster.MaxNodes {
		t.Fatalf("clustertest: WithNodes(%d): must be 1 to %d", c.settings.nodes, cluster.MaxNodes)
	}
	c.startClock()
	o := cluster.Options{
		Nodes: c.settings.nodes, Dir: t.TempDir(), Timeout: timeout, Configure: c.configure,
		SlowHandover: c.settings.slowHandover, MaxVoters: c.settings.maxVoters, Zones: c.settings.zones,
		OnFailure: func(f cluster.Failure) {
			if !errors.Is(f.Err, node.ErrForgotten) { // Heal restarts such a node
				t.Errorf("clustertest: %s has ended: %v", f.Node, f.Err)
			}
		},
	}
	if isInBubble() {
		c.startInMemory(o)
	} else {
		c.startOnLoopback(o)
	}
	t.Cleanup(c.checkAtEnd)
	t.Cleanup(c.endServices)
	return c
}

func (c *Cluster) start(nodes *cluster.Cluster, listen listenFunc) {
	c.t.Helper()
	c.nodes = nodes
	c.addServices(listen)
	c.t.Cleanup(c.close)
	c.must(nodes.Start(c.ctx))
}

// Client returns a new client for all current nodes. It's closed when the test ends. Inside synctest.Test, an
// HTTP client that you pass must connect with [Cluster.DialContext].
func (c *Cluster) Client(options ...client.Option) *client.Client {
	c.t.Helper()
	all, err := c.nodes.Client(options...)
	if err != nil {
		// client.WithHTTPClient can't be combined with the dialer that the cluster adds inside synctest.Test.
		all, err = client.New(c.URLs(), options...)
	}
	c.must(err)
	c.t.Cleanup(all.Close)
	return all
}

// URLs returns the base URL of each node's API, for a service that creates its own client. Inside
// synctest.Test, that client needs [Cluster.DialContext] or [Cluster.HTTPClient].
func (c *Cluster) URLs() []string { return c.nodes.Targets() }

// Nodes returns all nodes that aren't retired, in the order n1, n2 and so on.
func (c *Cluster) Nodes() []*Node { return slices.Clone(c.nodes.Nodes()) }

// Leader waits until the majority has a leader, and returns it. That is never an isolated node, even if
// that node still considers itself the leader.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	if !c.hasMajority() {
		c.t.Fatalf("clustertest: there is no leader with %d of %d nodes running and connected; call Restart or Heal first%s",
			len(c.connected()), len(c.Nodes()), c.hintAboutVotes())
	}
	leader, err := c.nodes.LeaderAmong(c.ctx, c.connected()...)
	c.must(err)
	return leader
}

// Follower returns a node that follows [Cluster.Leader].
func (c *Cluster) Follower() *Node {
	c.t.Helper()
	leader := c.Leader()
	for _, n := range c.connected() {
		if n != leader {
			return n
		}
	}
	c.t.Fatal("clustertest: a cluster of one node has no follower")
	return nil
}

// Events returns the stored events of some topics, or of all topics, in the order of the log.
func (c *Cluster) Events(topics ...string) []oncelog.Record {
	c.t.Helper()
	leader, err := client.New([]string{c.Leader().URL()}, client.WithDialer(c.DialContext))
	c.must(err)
	defer leader.Close()
	var records []oncelog.Record
	for record, err := range leader.Events(c.ctx, oncelog.Query{Topics: topics}, oncelog.Linearizable) {
		c.must(err)
		records = append(records, record)
	}
	return records
}

// connected returns the nodes that are running, and aren't isolated.
func (c *Cluster) connected() []*Node {
	return slices.DeleteFunc(c.nodes.Alive(), func(n *Node) bool { return c.isolated[n] })
}

func (c *Cluster) hasMajority() bool { return c.nodes.HasMajority(c.ctx, c.connected()...) }

// checkAtEnd brings all nodes back, and compares their copies.
func (c *Cluster) checkAtEnd() {
	c.t.Helper()
	if c.t.Failed() || c.t.Skipped() {
		return
	}
	if c.front.losesReply() {
		c.t.Fatal("clustertest: LoseNextReply had no effect, because nothing was published after it")
	}
	// The service under test may still be running, and the check needs a log that stands still.
	c.front.readOnly.Store(true)
	c.Heal()
	// A request in progress or an expiring hold can still spoil one attempt. A real difference stays.
	const attempts = 3
	for range attempts - 1 {
		if err := c.nodes.Check(c.ctx); err == nil {
			return
		}
	}
	c.must(c.nodes.Check(c.ctx))
}

func (c *Cluster) close() {
	c.t.Helper()
	for _, n := range c.nodes.Nodes() {
		if c.t.Failed() {
			c.t.Logf("the output of %s ends with:\n%s", n, strings.Join(n.LogTail(outputLines), "\n"))
		}
	}
	// The warning may be older than these lines.
	if c.clock != nil && c.clock.Warning() != "" {
		c.t.Logf("clustertest: %s", c.clock.Warning())
	}
	// The data is thrown away, so a clean stop would only cost time.
	for _, n := range c.nodes.Nodes() {
		if err := n.Crash(); err != nil {
			c.t.Errorf("clustertest: %s: %v", n, err)
		}
	}
	c.must(c.nodes.Close())
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("clustertest: %v", err)
	}
}
