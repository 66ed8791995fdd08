package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node"
)

// If directories can't form a cluster, it must fail before any node starts.
func TestDirectoriesAreChecked(t *testing.T) {
	t.Parallel()
	ours := rig.InProcess(t, 1)
	dir := filepath.Dir(ours.Nodes()[0].Dir())
	_, err := cluster.NewInProcess(cluster.Options{Nodes: 3, Dir: dir})
	require.ErrorIs(t, err, node.ErrDirectoryInUse)
	require.NoError(t, ours.Stop(t.Context()))

	theirs := rig.InProcess(t, 2)
	require.NoError(t, theirs.Stop(t.Context()))
	require.NoError(t, os.Rename(theirs.Nodes()[1].Dir(), filepath.Join(dir, "n2")))
	_, err = cluster.NewInProcess(cluster.Options{Nodes: 2, Dir: dir})
	require.ErrorIs(t, err, node.ErrForeignDirectory)
	require.ErrorContains(t, err, "belong to different clusters")

	require.NoError(t, os.Rename(filepath.Join(dir, "n2"), filepath.Join(dir, "n3")))
	_, err = cluster.NewInProcess(cluster.Options{Nodes: 3, Dir: dir})
	require.ErrorIs(t, err, node.ErrForeignDirectory)
	require.ErrorContains(t, err, `belongs to node "n2"`)
}
