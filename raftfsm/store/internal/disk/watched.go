package disk

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// WatchedFS counts its calls for [WatchedFS.Watch]. Pebble's own health checks won't do, because they leave
// out reads, and take a pause of the process for a slow disk.
//
// ReuseForWrite, OpenReadWrite and WriteAt aren't counted: Pebble only uses them for its write-ahead log and
// its shared cache, and the store has neither. Lock isn't counted either, and only runs when a database opens.
type WatchedFS struct {
	vfs.FS
	calls *diskCalls
}

// NewWatchedFS returns a file system that passes its calls to fs.
func NewWatchedFS(fs vfs.FS) WatchedFS { return WatchedFS{fs, new(diskCalls)} }

// watchedFile is a file of a WatchedFS.
type watchedFile struct {
	vfs.File
	calls *diskCalls
}

func (w WatchedFS) watch(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.calls}, nil
}

// Unwrap implements [vfs.FS].
func (w WatchedFS) Unwrap() vfs.FS { return w.FS }

// Create implements [vfs.FS].
func (w WatchedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer w.calls.begin().end()
	return w.watch(w.FS.Create(name, category))
}

// Open implements [vfs.FS].
func (w WatchedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	defer w.calls.begin().end()
	return w.watch(w.FS.Open(name, options...))
}

// OpenDir implements [vfs.FS].
func (w WatchedFS) OpenDir(name string) (vfs.File, error) {
	defer w.calls.begin().end()
	return w.watch(w.FS.OpenDir(name))
}

// Link implements [vfs.FS].
func (w WatchedFS) Link(from, to string) error {
	defer w.calls.begin().end()
	return w.FS.Link(from, to)
}

// Rename implements [vfs.FS].
func (w WatchedFS) Rename(from, to string) error {
	defer w.calls.begin().end()
	return w.FS.Rename(from, to)
}

// Remove implements [vfs.FS].
func (w WatchedFS) Remove(name string) error {
	defer w.calls.begin().end()
	return w.FS.Remove(name)
}

// RemoveAll implements [vfs.FS].
func (w WatchedFS) RemoveAll(name string) error {
	defer w.calls.begin().end()
	return w.FS.RemoveAll(name)
}

// MkdirAll implements [vfs.FS].
func (w WatchedFS) MkdirAll(dir string, mode os.FileMode) error {
	defer w.calls.begin().end()
	return w.FS.MkdirAll(dir, mode)
}

// List implements [vfs.FS].
func (w WatchedFS) List(dir string) ([]string, error) {
	defer w.calls.begin().end()
	return w.FS.List(dir)
}

// Stat implements [vfs.FS].
func (w WatchedFS) Stat(name string) (vfs.FileInfo, error) {
	defer w.calls.begin().end()
	return w.FS.Stat(name)
}

// GetDiskUsage implements [vfs.FS].
func (w WatchedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	defer w.calls.begin().end()
	return w.FS.GetDiskUsage(path)
}

// Read implements [vfs.File].
func (w *watchedFile) Read(p []byte) (int, error) {
	defer w.calls.begin().end()
	return w.File.Read(p)
}

// ReadAt implements [vfs.File].
func (w *watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	defer w.calls.begin().end()
	return w.File.ReadAt(p, offset)
}

// Write implements [vfs.File].
func (w *watchedFile) Write(p []byte) (int, error) {
	defer w.calls.begin().end()
	return w.File.Write(p)
}

// Preallocate implements [vfs.File].
func (w *watchedFile) Preallocate(offset, length int64) error {
	defer w.calls.begin().end()
	return w.File.Preallocate(offset, length)
}

// Prefetch implements [vfs.File].
func (w *watchedFile) Prefetch(offset, length int64) error {
	defer w.calls.begin().end()
	return w.File.Prefetch(offset, length)
}

// Stat implements [vfs.File].
func (w *watchedFile) Stat() (vfs.FileInfo, error) {
	defer w.calls.begin().end()
	return w.File.Stat()
}

// Sync implements [vfs.File].
func (w *watchedFile) Sync() error {
	defer w.calls.begin().end()
	return w.File.Sync()
}

// SyncData implements [vfs.File].
func (w *watchedFile) SyncData() error {
	defer w.calls.begin().end()
	return w.File.SyncData()
}

// SyncTo implements [vfs.File].
func (w *watchedFile) SyncTo(length int64) (bool, error) {
	defer w.calls.begin().end()
	return w.File.SyncTo(length)
}

// Close implements [vfs.File].
func (w *watchedFile) Close() error {
	defer w.calls.begin().end()
	return w.File.Close()
}
