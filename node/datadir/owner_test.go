package datadir

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/durable"
)

func TestADirectoryThatOthersCouldChangeIsRefused(t *testing.T) {
	t.Parallel()
	const root, me, other = 0, 1000, 1001
	for name, c := range map[string]struct {
		mode        fs.FileMode
		owner, self int
		says        string
	}{
		"root's own":                       {0o755, root, root, ""},
		"one's own":                        {0o700, me, me, ""},
		"one's own with a umask of 002":    {0o775, me, me, ""},
		"a volume of Kubernetes":           {fs.ModeSetgid | 0o775, root, me, ""},
		"another's":                        {0o755, other, me, "chown -R 1000 '/event log'"},
		"another's, and this node is root": {0o700, other, root, "the node runs as root; run it as that user"},
		"open to all":                      {0o777, me, me, "chmod o-w '/event log'"},
		"root's, open to all":              {fs.ModeSticky | 0o777, root, me, "chmod o-w '/event log'"},
	} {
		err := checkOwnership("/event log", c.mode, c.owner, c.self)
		if c.says == "" {
			require.NoError(t, err, name)
			continue
		}
		require.ErrorIs(t, err, ErrForeign, name)
		require.ErrorContains(t, err, c.says, name)
		require.NotContains(t, err.Error(), "chown -R 0", name)
	}

	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o777))
	_, err := Open(dir, "n1")
	require.ErrorContains(t, err, "every user may write to "+dir)
}

// Root manages services that run as other users. Their directories are valid, although root must
// not run a node there.
func TestRootChecksTheDirectoryOfAnotherUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give a directory away")
	}
	dir := t.TempDir()
	require.NoError(t, os.Chown(dir, 1001, -1))
	require.NoError(t, Check(dir, "", ""))
	require.ErrorIs(t, checkOwner(dir), ErrForeign)
	require.NoError(t, os.Chmod(dir, 0o777))
	require.ErrorContains(t, Check(dir, "", ""), "every user may write to "+dir)
	require.NoError(t, Check(filepath.Join(dir, "new"), "", ""))
}

func TestIdentityIsNotWrittenThroughALink(t *testing.T) {
	t.Parallel()
	for _, name := range []string{IdentityFile + durable.NewSuffix, lockFile} {
		dir, victim := t.TempDir(), filepath.Join(t.TempDir(), "victim")
		require.NoError(t, os.WriteFile(victim, []byte("precious"), 0o600))
		require.NoError(t, os.Symlink(victim, filepath.Join(dir, name)))
		id, err := Open(dir, "n1")
		if name == lockFile {
			require.ErrorContains(t, err, "symbolic links")
		} else {
			require.NoError(t, err)
			require.NoError(t, id.Close())
		}
		text, err := os.ReadFile(victim)
		require.NoError(t, err)
		require.Equal(t, "precious", string(text))
	}
}
