package fieldindex

import (
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// mapFile returns nil if the file can't be mapped.
func mapFile(file vfs.File, bytes int) []byte {
	if file.Fd() == vfs.InvalidFd {
		return nil
	}
	data, err := unix.Mmap(int(file.Fd()), 0, bytes, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil
	}
	// Without this advice, touching a cached page can start to read the pages after it.
	if err := unix.Madvise(data, unix.MADV_RANDOM); err != nil {
		unmapFile(data)
		return nil
	}
	return data
}

// unmapFile can only fail for data that mapFile hasn't returned.
func unmapFile(data []byte) { _ = unix.Munmap(data) }

// findCachedPages calls mincore(2). If a sandbox forbids that, pages stays as it is.
func findCachedPages(pages, mapped []byte) {
	_, _, _ = unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0])))
}
