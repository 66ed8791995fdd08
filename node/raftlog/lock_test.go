package raftlog

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// Between fork and exec, a child process has a duplicate of each of its parent's descriptors.
func TestAStartingChildKeepsNoLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, mode := range []bbolt.Options{writable, {ReadOnly: true, Timeout: writable.Timeout}, writable} {
		mode.OpenFile = func(path string, flag int, perm os.FileMode) (*os.File, error) {
			f, err := os.OpenFile(path, flag, perm)
			require.NoError(t, err)
			fd, err := syscall.Dup(int(f.Fd()))
			t.Cleanup(func() { _ = syscall.Close(fd) })
			return f, err
		}
		l, err := open(dir, Options{}, mode)
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
}
