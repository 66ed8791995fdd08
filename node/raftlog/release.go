package raftlog

import (
	"context"
	"os"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// Closing a file that has lost its name frees all its blocks in one go. With 1 GiB, that can occupy the disk for
// half a second, which delays Raft's writes.
//
// It can even delay heartbeats. Go can't interrupt a goroutine that waits for a page of bbolt's mapping, so a
// garbage collection then stops the whole process.

// releaseBytes is how much of the old file a purge frees in one step.
const releaseBytes = 8 << 20

// release frees the blocks of the replaced file step by step. The rename must be on disk, and bbolt must have
// closed the file. Errors don't matter, because closing old frees whatever is left.
func (p *purge) release(ctx context.Context, old *os.File) {
	var info syscall.Stat_t
	// A file that still has a name, such as a hard link in a copy of the directory, must stay intact.
	if err := syscall.Fstat(int(old.Fd()), &info); err != nil || info.Nlink > 0 {
		return
	}
	for size := info.Size - releaseBytes; size > 0; size -= releaseBytes {
		begin := time.Now()
		if err := p.do("release", func() error { return shorten(old, size) }); err != nil {
			return
		}
		if !sleep.For(ctx, time.Since(begin)) { // leave the disk to Raft for half of the time
			return
		}
	}
}

// shorten truncates a file. Without the sync, a file system with a journal would combine many steps.
func shorten(f *os.File, size int64) error {
	if err := f.Truncate(size); err != nil {
		return err
	}
	return f.Sync()
}
