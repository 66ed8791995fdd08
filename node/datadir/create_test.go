package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

func TestADraftIsNoNodeUntilItIsFinished(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "deep")
	d, err := Create(dir)
	require.NoError(t, err)
	_, err = Create(dir)
	require.ErrorIs(t, err, ErrInUse)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "raft.db"), nil, 0o600))

	// This is what a crash at any time before Finish leaves behind.
	_, err = Open(dir, "n1")
	require.ErrorIs(t, err, ErrForeign)
	require.ErrorContains(t, err, "is not empty and has no node.json")

	node, cluster := uuid.New(), uuid.New()
	require.NoError(t, d.Finish("n1", node, cluster, nil))
	opened, err := Open(dir, "n1")
	require.NoError(t, err)
	require.Equal(t, Identity{Version: identityVersion, NodeID: node, Name: "n1", ClusterID: cluster, Run: 1}, opened.Identity())
	require.NoError(t, opened.Close())
}

func TestADiscardedDraftLeavesNothing(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	for _, dir := range []string{parent, filepath.Join(parent, "new")} {
		d, err := Create(dir)
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "store", "gen-000001"), 0o700))
		require.NoError(t, d.Discard())
		entries, err := os.ReadDir(parent)
		require.NoError(t, err)
		require.Empty(t, entries)
	}
}

func TestOnlyAnEmptyDirectoryBecomesANewNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "holiday.jpg"), []byte("x"), 0o600))
	_, err := Create(dir)
	require.ErrorIs(t, err, ErrNotEmpty)
	require.ErrorContains(t, err, dir+" has holiday.jpg")
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1, "not even a lock")
}

// A fresh volume contains a lost+found directory, and desktops create their own files in each
// directory that they show.
func TestWhatAFreshVolumeHasIsNobodysData(t *testing.T) {
	t.Parallel()
	names := []string{"lost+found", ".snapshot", ".DS_Store", "System Volume Information", ".Trash-1000", "._n1"}
	for what, open := range map[string]func(dir string) error{
		"a new node": func(dir string) error {
			d, err := Open(dir, "n1")
			if err != nil {
				return err
			}
			return d.Close()
		},
		"a restored node": func(dir string) error {
			d, err := Create(dir)
			if err != nil {
				return err
			}
			return d.Discard()
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for _, name := range names {
				require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
			}
			require.NoError(t, open(dir))
			for _, name := range names {
				require.DirExists(t, filepath.Join(dir, name))
			}

			foreign := t.TempDir()
			for _, name := range []string{"lost+found", "PG_VERSION", "base", "raft.db", "store"} {
				require.NoError(t, os.Mkdir(filepath.Join(foreign, name), 0o700))
			}
			require.ErrorContains(t, open(foreign), "PG_VERSION, base, raft.db and 1 more; choose an empty directory")
		})
	}
}
