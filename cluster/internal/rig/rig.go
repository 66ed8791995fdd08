// Package rig has what the scenarios, the nemesis and the benchmarks share: it starts clusters for tests,
// fills them with events, and looks at their nodes. A function that takes a test fails it if something goes
// wrong. A function whose name starts with Check returns an error instead, for [cluster.Cluster.Await].
package rig

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/hooks"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// Patience is the timeout of clusters in tests. A busy machine may need more than the default to
// start a cluster.
const Patience = 2 * time.Minute

// Hooks does what package cluster doesn't offer to its users.
var Hooks = hooks.Get[cluster.Cluster, cluster.Node, cluster.Links, cluster.Options]()

// Spec returns the settings for a node's next start, which the caller may change while the node is down.
func Spec(n *cluster.Node) *launch.Spec { return Hooks.Spec(n) }

// ListenAt changes a node's addresses before its next start.
func ListenAt(n *cluster.Node, a cluster.Addresses) {
	s := Spec(n)
	s.HTTPAddr, s.RaftAddr, s.GossipAddr, s.Pprof = a.HTTP, a.Raft, a.Gossip, a.Pprof
}

// New returns a cluster of processes that hasn't started yet, and closes it at the end of the test. By default, the
// cluster has a temporary directory, and [Patience] as its timeout.
func New(t testing.TB, program string, o cluster.Options) *cluster.Cluster {
	t.Helper()
	o.Timeout = cmp.Or(o.Timeout, Patience)
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	c, err := cluster.NewProcesses(program, o)
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	return c
}

// Start is like [New], but also starts the cluster.
func Start(t testing.TB, program string, o cluster.Options) *cluster.Cluster {
	t.Helper()
	c := New(t, program, o)
	require.NoError(t, c.Start(t.Context()))
	return c
}

// Processes starts three nodes of this version with the default Raft profile, for a test that needs an election.
func Processes(t *testing.T) *cluster.Cluster {
	t.Helper()
	return Start(t, nodetest.Program(t), cluster.Options{})
}

// Patient is like [Processes], but with the slow Raft profile, so that a busy machine causes no election.
func Patient(t *testing.T) *cluster.Cluster {
	t.Helper()
	return Start(t, nodetest.Program(t), cluster.Options{RaftProfile: node.RaftSlow})
}

// InProcess starts a cluster with the slow Raft profile in this process, and closes it at the end of the test.
func InProcess(t *testing.T, nodes int) *cluster.Cluster {
	t.Helper()
	nodetest.SkipShort(t)
	options := cluster.Options{Timeout: Patience, Nodes: nodes, Dir: t.TempDir(), RaftProfile: node.RaftSlow}
	c, err := cluster.StartInProcess(t.Context(), options)
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	return c
}

// Leader waits until there is a leader, and returns it.
func Leader(t *testing.T, c *cluster.Cluster) *cluster.Node {
	t.Helper()
	n, err := c.Leader(t.Context())
	require.NoError(t, err)
	return n
}

// Others returns all nodes except n.
func Others(c *cluster.Cluster, n *cluster.Node) []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(o *cluster.Node) bool { return o == n })
}

// HandOver asks node by to transfer the leadership to node to, until that succeeds. Raft aborts a
// transfer after one election timeout, and on a busy machine there may be another election.
func HandOver(t *testing.T, c *cluster.Cluster, by, to *cluster.Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), to.Name()+" to lead", func(ctx context.Context) error {
		name, err := by.Client().TransferLeadership(ctx, to.Name())
		if err != nil {
			return err
		}
		leader, err := c.Leader(ctx)
		if err == nil && (leader != to || name != to.Name()) {
			err = fmt.Errorf("%s leads, and %s was answered", leader, name)
		}
		return err
	}))
}

// SetSchema sets a schema, and returns when all nodes have it.
func SetSchema(t testing.TB, c *cluster.Cluster, s oncelog.Schema) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "a schema on all nodes", func(ctx context.Context) error {
		pending, err := c.Nodes()[0].Client().SetSchema(ctx, s)
		if len(pending) > 0 {
			return fmt.Errorf("pending: %v", pending)
		}
		return err
	}))
}

// RequireOneCluster requires that all nodes are voters of one cluster, and returns its id.
func RequireOneCluster(t *testing.T, c *cluster.Cluster) (id string) {
	t.Helper()
	for _, n := range c.Nodes() {
		view, err := n.Client().Cluster(t.Context())
		require.NoError(t, err)
		require.NotEmpty(t, view.ID)
		if id == "" {
			id = view.ID
		}
		require.Equal(t, id, view.ID, "the cluster of %s", n)
		require.Len(t, view.Nodes, len(c.Nodes()))
		for _, m := range view.Nodes {
			require.NotEqual(t, oncelog.Nonvoter, m.Role, "%s as %s sees it", m.Name, n)
		}
		_, err = n.Client().Publish(t.Context(), Event("founded", uuid.NewString()))
		require.NoError(t, err)
	}
	return id
}
