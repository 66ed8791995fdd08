package rig

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// NodeWithExpiredKeys starts a node from a fixture, because keys take over a minute to expire, and returns its URL. In the
// topic "lines", one key is left, and the horizon is 2026-03-31T21:00:00Z.
func NodeWithExpiredKeys(t *testing.T) string {
	t.Helper()
	const name, free = "format-9", "127.0.0.1:0"
	archive, err := zip.OpenReader(filepath.Join(nodetest.Root(t), "node", "testdata", name+".zip"))
	require.NoError(t, err)
	dir := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.CopyFS(dir, archive))
	require.NoError(t, archive.Close())
	n, err := node.New(node.Config{Name: name, DataDir: dir, HTTPAddr: free, RaftAddr: free, GossipAddr: free})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	require.NoError(t, n.WaitReady(t.Context()))
	return "http://" + n.Addr()
}
