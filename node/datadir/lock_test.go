package datadir

import (
	"os"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// Between fork and exec, a child process has a duplicate of each of its parent's descriptors.
func TestAStartingChildKeepsNoLock(t *testing.T) {
	t.Parallel()
	inherit := func(lock *os.File) {
		fd, err := syscall.Dup(int(lock.Fd()))
		require.NoError(t, err)
		t.Cleanup(func() { _ = syscall.Close(fd) })
	}
	dir := t.TempDir()
	draft, err := Create(dir)
	require.NoError(t, err)
	inherit(draft.lock)
	require.NoError(t, draft.Finish("n1", uuid.New(), uuid.New(), nil))
	for range 2 {
		d, err := Open(dir, "n1")
		require.NoError(t, err)
		inherit(d.lock)
		require.NoError(t, d.Close())
	}
}
