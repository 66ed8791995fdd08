package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// closeTimeout limits how long [Cluster.Close] waits for one node to stop.
const closeTimeout = 20 * time.Second

// Cluster is a set of nodes on this machine that form one cluster.
type Cluster struct {
	options Options
	binary  string
	start   func(launch.Spec) (*nodeRun, error)
	timeout time.Duration

	// mu guards the fields below. A change replaces nodes, so callers can keep the old list.
	mu      sync.Mutex
	nodes   []*Node
	retired []*Node
}

// newCluster prepares nodes without starting them. [Node.Start] calls start. If the nodes are
// processes, binary is their program.
func newCluster(o Options, binary string, start func(launch.Spec) (*nodeRun, error)) (*Cluster, error) {
	o, err := o.complete()
	if err != nil {
		return nil, err
	}
	specs, err := o.specs(binary)
	if err != nil {
		return nil, err
	}
	c := &Cluster{options: o, binary: binary, start: start, timeout: o.Timeout}
	for _, s := range specs {
		n, err := c.prepare(s)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.nodes = append(c.nodes, n)
	}
	return c, nil
}

// prepare returns a node with its client and its proxy.
func (c *Cluster) prepare(s launch.Spec) (*Node, error) {
	free.reserve(c, s.ListenAddrs())
	n := newNode(s, c.start, c.options.OnFailure)
	if err := n.connect(); err != nil {
		return nil, err
	}
	if !c.options.Links {
		return n, nil
	}
	proxy, err := listenAsProxy(s)
	if err != nil {
		n.client.Close()
		return nil, fmt.Errorf("link to %s: %w: %w", n.Name(), ErrPortInUse, err)
	}
	n.proxy = proxy
	return n, nil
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
	for _, n := range c.Nodes() {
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
	for _, n := range c.Nodes() {
		err = errors.Join(err, n.Stop(ctx))
	}
	return err
}

// Kill kills the processes of all nodes at the same time and waits until they have ended. Unlike in
// a power failure, the kernel still writes its buffers to disk.
func (c *Cluster) Kill() error {
	var killing errgroup.Group
	for _, n := range c.Nodes() {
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
	nodes, atATime := slices.Concat(c.Nodes(), c.Retired()), 1
	// With max-voters, which a file may set too, the nodes only keep their votes if they stop together.
	if c.options.MaxVoters > 0 || c.options.Config != "" {
		atATime = len(nodes)
	}
	for group := range slices.Chunk(nodes, atATime) {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		err = errors.Join(err, stopTogether(ctx, group))
		cancel()
	}
	for _, n := range nodes {
		n.client.Close()
	}
	for _, p := range proxiesOf(nodes) {
		err = errors.Join(err, p.Close())
	}
	free.release(c)
	return err
}

// Nodes returns all nodes that aren't retired, in the order of their numbers.
func (c *Cluster) Nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes
}

// Node returns the node with the given name, or nil.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes() {
		if n.Name() == name {
			return n
		}
	}
	return nil
}

// Alive returns the nodes that run and are not paused.
func (c *Cluster) Alive() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *Node) bool { return !n.Alive() })
}

// Targets returns the URL of each node's API.
func (c *Cluster) Targets() []string {
	var targets []string
	for _, n := range c.Nodes() {
		targets = append(targets, n.URL())
	}
	return targets
}

// Client returns a client that uses all current nodes. The caller must close it.
func (c *Cluster) Client(opts ...client.Option) (*client.Client, error) {
	identity, err := c.Nodes()[0].spec.ClientOptions()
	if err != nil {
		return nil, err
	}
	return client.New(c.Targets(), append(identity, opts...)...)
}

// Readers returns all nodes in the form that [loadgen.Load.Verify] needs.
func (c *Cluster) Readers() []loadgen.Node {
	var readers []loadgen.Node
	for _, n := range c.Nodes() {
		readers = append(readers, loadgen.Node{Name: n.Name(), Reader: n.Client()})
	}
	return readers
}

// String lists the nodes with their process ids.
func (c *Cluster) String() string {
	var names []string
	for _, n := range c.Nodes() {
		names = append(names, n.String())
	}
	return strings.Join(names, ", ")
}
