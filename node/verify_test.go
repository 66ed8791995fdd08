package node

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestVerifyADirectory(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	_, err = n.publish(t.Context(), bulky(0, 300))
	require.NoError(t, err)
	_, err = n.publish(t.Context(), bulky(200, 400))
	require.NoError(t, err)
	stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	_, err = Verify(t.Context(), c.DataDir, nil)
	require.ErrorIs(t, err, ErrDirectoryInUse)
	require.NoError(t, n.Close())

	v, err := Verify(t.Context(), c.DataDir, nil)
	require.NoError(t, err)
	require.Equal(t, stats.Digest, v.Store.Digest.String(), "what the running node told")
	require.Equal(t, uint64(400), v.Store.Unique)
	require.Equal(t, uint64(100), v.Store.Duplicates)
	require.Equal(t, n.dir.Identity().ClusterID, v.Cluster)
	require.Len(t, v.Store.Servers, 1)
	require.GreaterOrEqual(t, v.LastIndex, stats.AppliedIndex)

	again, err := New(c)
	require.NoError(t, err, "nothing was changed")
	require.NoError(t, again.Close())

	log := filepath.Join(c.DataDir, "raft.db")
	file, err := os.ReadFile(log)
	require.NoError(t, err)
	// The file may also contain older copies of the page.
	damaged := bytes.ReplaceAll(file, []byte("bulky-399"), []byte("bulky-39X"))
	require.NotEqual(t, file, damaged)
	require.NoError(t, os.WriteFile(log, damaged, 0o600))
	_, err = Verify(t.Context(), c.DataDir, nil)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, log)
}

func TestVerifyIsNoStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, err := Verify(t.Context(), dir, nil)
	require.ErrorIs(t, err, os.ErrNotExist)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
