//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// foundingsVariable is the number of clusters to create.
const foundingsVariable = "ONCELOG_FOUNDINGS"

// Nodes start in random order, with pauses. One node is cut off, another loses its data before it
// has joined a cluster, and each is killed while they found the cluster. There must never be more
// than one cluster.
func TestNeverTwoClusters(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seed := rig.Seed(t)
	t.Logf("seed %d", seed)
	for i := range rig.NumberFromEnv(t, foundingsVariable, 1) {
		t.Run(fmt.Sprint(i), func(t *testing.T) { testFounding(t, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
}

func testFounding(t *testing.T, random *rand.Rand) {
	ctx := t.Context()
	c, err := cluster.NewProcesses(nodetest.Program(t), cluster.Options{Timeout: rig.Patience, Dir: t.TempDir(), Links: true})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	order := random.Perm(len(c.Nodes()))
	first, wiped, last := c.Nodes()[order[0]], c.Nodes()[order[1]], c.Nodes()[order[2]]

	// Cut off the first node before the others start.
	require.NoError(t, first.Start())
	links := linksOnDisk(ctx, t, c, first)
	links.Isolate(first)
	for _, n := range []*cluster.Node{wiped, last} {
		sleep.For(ctx, rig.Between(random, 0, time.Second))
		require.NoError(t, n.Start())
	}
	requireNoCluster(t, c)

	// Remove the data of one of the waiting nodes.
	require.NoError(t, wiped.Kill())
	require.NoError(t, os.RemoveAll(wiped.Dir()))
	require.NoError(t, wiped.Start())
	requireNoCluster(t, c)

	// Now they can found the cluster. Kill each of them at a random time.
	links.Heal()
	for _, i := range random.Perm(len(c.Nodes())) {
		sleep.For(ctx, rig.Between(random, 0, 500*time.Millisecond))
		require.NoError(t, c.Nodes()[i].Kill())
		require.NoError(t, c.Nodes()[i].Start())
	}
	require.NoError(t, c.WaitReady(ctx))
	founded := rig.RequireOneCluster(t, c)

	// Restart all nodes, one of them without its data. That one joins as a new node.
	require.NoError(t, c.Kill())
	require.NoError(t, os.RemoveAll(last.Dir()))
	for _, i := range random.Perm(len(c.Nodes())) {
		sleep.For(ctx, rig.Between(random, 0, time.Second))
		require.NoError(t, c.Nodes()[i].Start())
	}
	require.NoError(t, restartAll(ctx, c))
	require.Equal(t, founded, rig.RequireOneCluster(t, c))
	require.NoError(t, c.Check(ctx))
}

// linksOnDisk returns the links of a cluster that isn't founded yet. It reads the id of node n from
// its directory.
func linksOnDisk(ctx context.Context, t *testing.T, c *cluster.Cluster, n *cluster.Node) *cluster.Links {
	t.Helper()
	ids := make(map[string]uuid.UUID)
	require.NoError(t, c.Await(ctx, "the node's id", func(context.Context) error {
		text, err := rig.NodeID(n)
		if err != nil {
			return err
		}
		ids[n.Name()], err = uuid.Parse(text)
		return err
	}))
	return rig.Hooks.Links(c, ids)
}

// requireNoCluster waits until every node sees all others and a link has refused a connection. It
// requires that no node belongs to a cluster yet.
func requireNoCluster(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	lost := totalLost(c)
	require.NoError(t, c.Await(t.Context(), "all nodes to see each other", func(ctx context.Context) error {
		if totalLost(c) == lost {
			return errors.New("no connection was refused")
		}
		return poll.Each(c.Alive(), func(n *cluster.Node) error {
			view, err := n.Client().Cluster(ctx)
			if err != nil {
				return err
			}
			require.Empty(t, view.ID, "%s belongs to no cluster", n)
			alive := 0
			for _, m := range view.Nodes {
				if m.Status == oncelog.Alive {
					alive++
				}
			}
			if alive != len(c.Nodes()) {
				return fmt.Errorf("it sees %d nodes", alive)
			}
			return nil
		})
	}))
}
