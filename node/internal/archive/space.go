package archive

import (
	"context"
	"fmt"
	"io"
	"syscall"

	"github.com/oncelog/oncelog/node/place"
)

// keepReserve keeps a full backup from filling the disk of the node's data, which would make the node reject events
// below its reserve. It fails if the backup doesn't fit. Otherwise, reading the backup fails as soon as the rest
// no longer fits.
func (w *watched) keepReserve(ctx context.Context, full *Full, dataDir string, reserve int64) error {
	dir, isDirectory := w.Place.(place.Directory)
	if !isDirectory {
		return nil
	}
	isShared := false
	err := w.run(ctx, func(*call) error {
		isShared = areOnOneDisk(string(dir), dataDir)
		return nil
	})
	if err != nil || !isShared {
		return err
	}
	guard := &spaceGuard{
		ReadCloser: full.ReadCloser,
		needed:     full.Size + reserve + reserve/4, // the backup must give up before the node does
		free:       func() (int64, error) { return freeBytes(dataDir) },
	}
	full.ReadCloser = guard
	return guard.check()
}

// spaceGuard is a backup that is being written to the data's disk.
type spaceGuard struct {
	io.ReadCloser
	// needed is the size of the unread part, plus what must stay free.
	needed int64
	free   func() (int64, error)
}

func (g *spaceGuard) Read(p []byte) (int, error) {
	if err := g.check(); err != nil {
		return 0, err
	}
	n, err := g.ReadCloser.Read(p)
	g.needed -= int64(n)
	return n, err
}

func (g *spaceGuard) check() error {
	free, err := g.free()
	if err != nil || free >= g.needed {
		return err
	}
	return fmt.Errorf("the place is on the data's disk, which needs %d MiB more room for a full backup; "+
		"free some space, or move backup-to to another disk", (g.needed-free)>>20+1)
}

// areOnOneDisk returns false for a directory that is unusable. Writing to it gives the better error.
func areOnOneDisk(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}

func freeBytes(dir string) (int64, error) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return 0, fmt.Errorf("%s: the disk's room: %w", dir, err)
	}
	return int64(disk.Bavail * uint64(disk.Bsize)), nil
}
