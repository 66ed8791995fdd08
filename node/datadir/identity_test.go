package datadir

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
)

func TestIdentityIsKept(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "deep")
	first, err := Open(dir, "n1")
	require.NoError(t, err)
	a := first.Identity()
	require.NotEqual(t, uuid.Nil, a.NodeID)
	require.Equal(t, uint64(1), a.Run)

	_, err = Open(dir, "n1")
	require.ErrorIs(t, err, ErrInUse)
	require.ErrorContains(t, err, dir)

	cluster := uuid.New()
	require.NoError(t, first.Join(cluster))
	require.NoError(t, first.Join(cluster))
	require.ErrorIs(t, first.Join(uuid.New()), ErrForeign)
	require.NoError(t, first.Close())

	again, err := Open(dir, "n1")
	require.NoError(t, err)
	b := again.Identity()
	require.Equal(t, a.NodeID, b.NodeID)
	require.Equal(t, cluster, b.ClusterID)
	require.Equal(t, uint64(2), b.Run, "each start is a new session")
	require.NoError(t, again.Close())
}

func TestIdentityRefusesForeignDirectories(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, file, content, want string
	}{
		{"something else's", "holiday.jpg", "x", "is not empty and has no node.json"},
		{"another node's", IdentityFile, `{"version":1,"node_id":"7b0b8e55-2c88-4f0d-9b39-3b6b0d9b1a11","name":"n2","run":3}`, `belongs to node "n2", not "n1"`},
		{"of a later version", IdentityFile, `{"version":3,"node_id":"7b0b8e55-2c88-4f0d-9b39-3b6b0d9b1a11","name":"n1"}`, "has version 3"},
		{"without an id", IdentityFile, `{"version":1,"name":"n1"}`, "has no node id"},
		{"damaged", IdentityFile, `{"version":1,`, "node.json"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, test.file), []byte(test.content), 0o600))
			_, err := Open(dir, "n1")
			require.ErrorIs(t, err, ErrForeign)
			require.ErrorContains(t, err, test.want)
			left, err := os.ReadFile(filepath.Join(dir, test.file))
			require.NoError(t, err)
			require.Equal(t, test.content, string(left), "nothing was changed")
		})
	}
}

func TestIdentitySurvivesACrashWhileItIsWritten(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, IdentityFile+durable.NewSuffix), []byte(`{"ver`), 0o600))
	id, err := Open(dir, "n1")
	require.NoError(t, err)
	require.NoError(t, id.Close())
}

func TestACopyThatWasOutvotedIsNotOpenedAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	id, err := Open(dir, "n1")
	require.NoError(t, err)
	require.NoError(t, id.Update(func(s *Identity) { s.DiffersAt = 128 }))
	require.NoError(t, id.Close())
	_, err = Open(dir, "n1")
	for _, err := range []error{err, Check(dir, "", "")} {
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, dir+": "+Outvoted(128).Error())
	}

	// According to the manual, someone who has verified the copy does this.
	path := filepath.Join(dir, IdentityFile)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	text = bytes.Replace(text, []byte(`"differs_at": 128`), []byte(`"differs_at": 0`), 1)
	require.NoError(t, os.WriteFile(path, text, 0o600))
	id, err = Open(dir, "n1")
	require.NoError(t, err)
	require.NoError(t, id.Close())
}
