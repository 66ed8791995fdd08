package journal

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Sync implements File. Unlike fsync, fdatasync doesn't wait for the file's time of modification, which would
// cost a write to the file system's own journal.
func (f realFile) Sync() error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}
