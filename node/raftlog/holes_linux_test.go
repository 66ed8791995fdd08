package raftlog

import (
	"bytes"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// tmpfs allocates a page when a mapped hole is read. If it's full, that's a fault, which looks like corruption.
func TestCheckingThePagesNeedsNoSpace(t *testing.T) {
	t.Parallel()
	f, err := os.CreateTemp("/dev/shm", "oncelog-holes-")
	require.NoError(t, err)
	defer func() { require.NoError(t, os.Remove(f.Name())) }()
	_, err = f.Write(bytes.TrimRight(newVotedLog(t).read(t, File), "\x00"))
	require.NoError(t, err)
	require.NoError(t, f.Truncate(16<<20))
	require.NoError(t, f.Close())

	var before, after syscall.Stat_t
	require.NoError(t, syscall.Stat(f.Name(), &before))
	_, err = checkPages(f.Name(), new(spans))
	require.NoError(t, err)
	require.NoError(t, syscall.Stat(f.Name(), &after))
	require.Equal(t, before.Blocks, after.Blocks)
}
