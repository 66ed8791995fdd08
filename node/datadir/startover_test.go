package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

func TestOpenFinishesStartingOverAfterACrashAtAnyStep(t *testing.T) {
	t.Parallel()
	for deleted := range len(dataFiles) + 1 {
		path := t.TempDir()
		d, err := Open(path, "n1")
		require.NoError(t, err)
		require.NoError(t, d.Join(uuid.New()))
		for _, name := range dataFiles[deleted:] {
			require.NoError(t, os.WriteFile(filepath.Join(path, name), nil, 0o600))
		}
		old := d.Identity()
		require.NoError(t, d.StartOver())
		require.True(t, d.Identity().Left, "earlier versions refuse the directory")
		require.NoError(t, d.Close())

		d, err = Open(path, "n1")
		require.NoError(t, err)
		own := d.Identity()
		require.NotEqual(t, old.NodeID, own.NodeID)
		require.Equal(t, Identity{Version: identityVersion, NodeID: own.NodeID, Name: "n1", Run: 1, OnlyJoins: true}, own)
		names, err := contents(path)
		require.NoError(t, err)
		require.Equal(t, []string{IdentityFile}, names)
		require.NoError(t, d.Close())
	}
}
