package raftlog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// unsynced asks the kernel how many pages of the files under dir aren't on disk yet (cachestat,
// Linux 6.5 and later). It skips the file committed, which holds no data of the log, and is synced
// later by design.
func unsynced(t *testing.T, dir string) (pages uint64, err error) {
	t.Helper()
	const cachestat = 451
	walk := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || entry.Name() == committedFile {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { require.NoError(t, f.Close()) }()
		var all [2]uint64 // offset and length; 0 is to the end
		var found struct{ cached, dirty, writeback, evicted, recentlyEvicted uint64 }
		_, _, errno := syscall.Syscall6(cachestat, f.Fd(), uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&found)), 0, 0, 0)
		if errno != 0 {
			return errno
		}
		pages += found.dirty + found.writeback
		return nil
	})
	return pages, walk
}

// When the log confirms a write, the data is on disk, according to the kernel.
func TestWhatTheLogHasTakenIsOnTheDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, failed := openTestLog(t, dir)
	defer func() { require.NoError(t, l.Close()) }()
	for i := range uint64(40) {
		if i == 20 {
			startJournal(t, l)
		}
		// Each write is checked on its own, because a sync also covers the writes before it.
		if i%2 == 0 {
			require.NoError(t, l.StoreLogs(entries(1+5*i, 10+5*i)))
		} else {
			require.NoError(t, l.SetUint64(TermKey, i))
		}
		pages, err := unsynced(t, dir)
		if errors.Is(err, syscall.ENOSYS) {
			t.Log("this kernel cannot tell: the test needs Linux 6.5")
			return
		}
		require.NoError(t, err)
		require.Zero(t, pages, "after write %d", i)
	}
	require.NoError(t, *failed)
}
