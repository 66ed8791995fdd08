package raftlog

import (
	"errors"
	"io/fs"
	"os"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// openLogFile opens a log's file for bbolt, so that Linux caches each of its meta pages separately.
//
// Every commit changes a meta page. Linux caches pages that were written or read together in one folio, and
// marks whole folios as dirty. bbolt creates a file with one write of four pages, so each commit would dirty
// three more pages than it changes.
func openLogFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		db, err := bbolt.Open(path, mode, &bbolt.Options{NoFreelistSync: true})
		if err != nil {
			return nil, err
		}
		if err := db.Close(); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(path, flag, mode)
	if err != nil {
		return nil, err
	}
	// Drop the first folio, and don't read ahead. Both are only advice, so errors don't matter.
	const largestFolio = 2 << 20
	_ = unix.Fadvise(int(f.Fd()), 0, largestFolio, unix.FADV_DONTNEED)
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)
	return f, nil
}
