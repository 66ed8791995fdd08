package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const oldFileBytes = 4 * releaseBytes

// enlarge gives the log's file a length of oldFileBytes. It returns a function that reports the length of that
// file, even after a purge has replaced it.
func (b *busyLog) enlarge() (length func() int64) {
	require.NoError(b.t, os.Truncate(b.path, oldFileBytes))
	f, err := os.Open(b.path)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { require.NoError(b.t, f.Close()) })
	return func() int64 {
		info, err := f.Stat()
		require.NoError(b.t, err)
		return info.Size()
	}
}

func TestAPurgeFreesTheOldFileInStepsWhileRaftWorks(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	length := b.enlarge()
	var lengths []int64
	p := b.newPurge(erasure, erasure)
	p.before = func(step string) error {
		if step == "release" {
			lengths = append(lengths, length())
			b.work()
		}
		return nil
	}
	require.NoError(t, p.run(t.Context()))
	require.Equal(t, []int64{4 * releaseBytes, 3 * releaseBytes, 2 * releaseBytes}, lengths)
	require.EqualValues(t, releaseBytes, length())
	b.requireWhole(b.Log, "after the purge")
}

func TestAPurgeLeavesAHardLinkIntact(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	length := b.enlarge()
	require.NoError(t, os.Link(b.path, filepath.Join(t.TempDir(), File)))
	require.NoError(t, b.Purge(t.Context(), erasure, erasure))
	require.EqualValues(t, oldFileBytes, length())
}

func TestTheOldFileStaysIntactIfAPowerLossCouldBringItBack(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	length := b.enlarge()
	broken := errors.New("input/output error")
	p := b.newPurge(erasure, erasure)
	p.before = func(step string) error { return map[string]error{"sync the directory": broken}[step] }
	require.ErrorIs(t, p.run(t.Context()), broken)
	require.EqualValues(t, oldFileBytes, length())
}
