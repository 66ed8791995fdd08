package cluster

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// closeTimeout limits how long [Cluster.Close] waits for one node to stop.
const closeTimeout = 20 * time.Second

// Cluster is a set of nodes on this machine that form one cluster.
type Cluster struct {
	nodes   []*Node
	timeout time.Duration
	// proxies has each node's proxy, in the order of nodes. Without Options.Links, it's empty.
	proxies []*faultnet.Proxy
}

// newCluster prepares nodes without starting them. [Node.Start] calls start. If the nodes are
// processes, binary is their program.
func newCluster(o Options, binary string, start func(launch.Spec) (*nodeRun, error)) (*Cluster, error) {
	specs, err := o.specs(binary)
	if err != nil {
		return nil, err
	}
	c := &Cluster{timeout: o.withDefaults().Timeout}
	for _, s := range specs {
		free.reserve(c, s.ListenAddrs())
		n := newNode(s, start, o.OnFailure)
		if err := n.connect(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.nodes = append(c.nodes, n)
	}
	if o.Links {
		if err := c.openLinks(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// StartInProcess starts nodes in this process and waits until they are ready. The nodes keep
// running when ctx ends, so the caller must close the cluster.
func StartInProcess(ctx context.Context, o Options) (*Cluster, error) {
	c, err := NewInProcess(o)
	if err != nil {
		return nil, err
	}
	return c.startOrClose(ctx)
}

// StartProcesses starts nodes as processes of binary and waits until they are ready. The nodes keep
// running when ctx ends, so the caller must close the cluster.
func StartProcesses(ctx context.Context, binary string, o Options) (*Cluster, error) {
	c, err := NewProcesses(binary, o)
	if err != nil {
		return nil, err
	}
	return c.startOrClose(ctx)
}

func (c *Cluster) startOrClose(ctx context.Context) (*Cluster, error) {
	if err := c.Start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Start starts the nodes that aren't running, in order, and waits until all are ready. It starts a
// joiner only if [Node.Start] has started it before.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.nodes {
		if n.spec.BootstrapExpect == 0 && !n.started() {
			continue
		}
		if err := n.Start(); err != nil && !errors.Is(err, ErrRunning) {
			return err
		}
	}
	return c.WaitReady(ctx)
}

// Stop stops one node after another, so that a leader can hand over its leadership to a node that
// is still running.
func (c *Cluster) Stop(ctx context.Context) (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.Stop(ctx))
	}
	return err
}

// Kill kills the processes of all nodes at the same time and waits until they have ended. Unlike in
// a power failure, the kernel still writes its buffers to disk.
func (c *Cluster) Kill() error {
	var killing errgroup.Group
	for _, n := range c.nodes {
		killing.Go(n.Kill)
	}
	return killing.Wait()
}

// Close stops all nodes and closes their clients. If a process doesn't stop within 20 s, Close
// kills it.
func (c *Cluster) Close() (err error) {
	// Close the idle connections of http.DefaultClient, as httptest.Server.Close does. Otherwise,
	// each node would wait for further requests on them.
	http.DefaultClient.CloseIdleConnections()
	for _, n := range c.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		err = errors.Join(err, n.Stop(ctx))
		cancel()
		n.client.Close()
	}
	for _, p := range c.proxies {
		err = errors.Join(err, p.Close())
	}
	c.proxies = nil
	free.release(c)
	return err
}

// Nodes returns all nodes, in the order of their names.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Node returns the node with the given name, or nil.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.nodes {
		if n.Name() == name {
			return n
		}
	}
	return nil
}

// Alive returns the nodes that run and are not paused.
func (c *Cluster) Alive() []*Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return !n.Alive() })
}

// Targets returns the URL of each node's API.
func (c *Cluster) Targets() []string {
	targets := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		targets[i] = n.URL()
	}
	return targets
}

// Client returns a client that uses all nodes. The caller must close it.
func (c *Cluster) Client(opts ...client.Option) (*client.Client, error) {
	identity, err := c.nodes[0].spec.ClientOptions()
	if err != nil {
		return nil, err
	}
	return client.New(c.Targets(), append(identity, opts...)...)
}

// Readers returns all nodes in the form that [loadgen.Load.Verify] needs.
func (c *Cluster) Readers() []loadgen.Node {
	readers := make([]loadgen.Node, len(c.nodes))
	for i, n := range c.nodes {
		readers[i] = loadgen.Node{Name: n.Name(), Reader: n.Client()}
	}
	return readers
}

// String lists the nodes with their process ids.
func (c *Cluster) String() string {
	names := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		names[i] = n.String()
	}
	return strings.Join(names, ", ")
}
