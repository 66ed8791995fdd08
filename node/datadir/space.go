package datadir

import (
	"fmt"
	"syscall"
)

// reserveOf returns the default reserve for a disk of the given size in bytes.
func reserveOf(disk uint64) uint64 { return min(disk/4, 256<<20) }

// DiskSpace returns the free bytes on the disk that contains dir, and the default
// reserve for that disk: a quarter of its size, at most 256 MiB.
func DiskSpace(dir string) (free, reserve uint64, err error) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return 0, 0, fmt.Errorf("%s: the disk's room: %w", dir, err)
	}
	block := uint64(disk.Bsize)
	return disk.Bavail * block, reserveOf(disk.Blocks * block), nil
}
