package scenarios

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/backup"
)

func TestMain(m *testing.M) { rig.Main(m) }

// awaitStopped waits until a node has stopped on its own.
func awaitStopped(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), n.Name()+" to stop", func(context.Context) error {
		if rig.Running(n) {
			return fmt.Errorf("%s runs", n)
		}
		return nil
	}))
}

// restore starts a cluster of three nodes, whose first node has the content of a backup.
func restore(t *testing.T, path string, info backup.Info) *cluster.Cluster {
	t.Helper()
	f, err := backup.Open(t.Context(), path)
	require.NoError(t, err)
	require.Equal(t, info, f.Info)
	dir := t.TempDir()
	_, err = f.Restore(filepath.Join(dir, "n1"), "n1")
	require.NoError(t, err)
	require.NoError(t, f.Close())
	c := rig.Start(t, nodetest.Program(t), cluster.Options{Dir: dir})
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	for _, s := range stats {
		require.Equal(t, info.Events, s.Unique, s.Node)
		require.Equal(t, info.Received, s.Received, s.Node)
	}
	return c
}

func positionsOf(events iter.Seq2[oncelog.Record, error]) (positions []uint64, _ error) {
	for r, err := range events {
		if err != nil {
			return positions, err
		}
		positions = append(positions, r.ID)
	}
	return positions, nil
}

// leadElsewhere makes a node transfer its leadership, if it leads, and returns the leader.
func leadElsewhere(t *testing.T, c *cluster.Cluster, n *cluster.Node) (leader *cluster.Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), n.Name()+" to follow", func(ctx context.Context) (err error) {
		if leader, err = c.Leader(ctx); err != nil || leader != n {
			return err
		}
		if _, err = n.Client().TransferLeadership(ctx, ""); err == nil {
			err = errors.New("it leads")
		}
		return err
	}))
	return leader
}

// inBubble runs a test in parallel with others, with a ready cluster on virtual time.
func inBubble(t *testing.T, o cluster.Options, test func(*testing.T, *simulated.Cluster)) {
	t.Helper()
	nodetest.SkipShort(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		c := simulated.New(t, testenv.NewRand(t).Uint64(), o)
		require.NoError(t, c.Start(t.Context()))
		test(t, c)
	})
}
