package dedup

import (
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files keeps the tables open that lookups of dedup keys read, because opening a file costs more than reading
// a block. It's also the file system of the database, so it closes each table before Pebble deletes it. An open
// file would keep its content on the disk, which may include rows that a purge has removed.
type Files struct {
	vfs.FS
	// limit is how many files stay open between two calls of use.
	limit int

	// mu guards the maps, which are by path, and keeps the files open while they are read.
	mu       sync.Mutex
	open     map[string]vfs.File
	removing map[string]bool

	// isListed means that no table was flushed or deleted since a [Finder] last listed them.
	isListed atomic.Bool
}

// NewFiles returns a file system that keeps up to limit tables open. Lookups open up to [OverlappingReads] more
// while they read.
func NewFiles(fs vfs.FS, limit int) *Files {
	return &Files{FS: fs, limit: limit, open: make(map[string]vfs.File), removing: make(map[string]bool)}
}

// NoteChange must be called whenever Pebble has flushed or deleted a table. It never blocks.
func (f *Files) NoteChange() { f.isListed.Store(false) }

// use calls read, which may call get, and use those files until it returns.
func (f *Files) use(read func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	read()
	f.keepOnly(f.limit)
}

func (f *Files) get(path string) (vfs.File, error) {
	if file := f.open[path]; file != nil {
		return file, nil
	}
	if f.removing[path] {
		return nil, fs.ErrNotExist
	}
	file, err := f.Open(path, vfs.RandomReadsOption)
	if err != nil {
		return nil, err
	}
	f.open[path] = file
	return file, nil
}

// keepOnly closes all but n files. Keys are hashes, so it doesn't matter which ones stay.
func (f *Files) keepOnly(n int) {
	for path := range f.open {
		if len(f.open) <= n {
			return
		}
		f.closeFile(path)
	}
}

func (f *Files) closeFile(path string) {
	if file := f.open[path]; file != nil {
		_ = file.Close() // it was only read
		delete(f.open, path)
	}
}

// CountOpen returns how many tables are open.
func (f *Files) CountOpen() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open)
}

// CloseAll closes the open tables.
func (f *Files) CloseAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keepOnly(0)
}

// Remove implements [vfs.FS].
func (f *Files) Remove(path string) error {
	f.mu.Lock()
	f.closeFile(path)
	f.removing[path] = true
	f.mu.Unlock()
	// This can take milliseconds, which lookups must not wait for.
	err := f.FS.Remove(path)
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.removing, path)
	return err
}

// Unwrap implements [vfs.FS].
func (f *Files) Unwrap() vfs.FS { return f.FS }
