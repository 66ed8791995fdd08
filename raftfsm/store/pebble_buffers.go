package store

import (
	"bufio"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// bufferedFS joins the small reads and writes of compactions. Pebble would make a system call for each table
// block, and each dedup key is rewritten about ten times.
type bufferedFS struct{ vfs.FS }

// Open implements [vfs.FS].
func (b bufferedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(name, options...)
	// With this option, Pebble opens a file for a single iterator. Other files are shared between goroutines.
	if err != nil || !slices.Contains(options, vfs.SequentialReadsOption) {
		return f, err
	}
	return &bufferedFile{File: f}, nil
}

// Create implements [vfs.FS].
func (b bufferedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := b.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return newTable{f, bufio.NewWriterSize(f, bufferBytes)}, nil
}

// Unwrap implements [vfs.FS].
func (b bufferedFS) Unwrap() vfs.FS { return b.FS }

// newTable is a table that is being written. Each kind of sync first empties the buffer.
type newTable struct {
	vfs.File
	buffer *bufio.Writer
}

// Write implements [vfs.File].
func (t newTable) Write(p []byte) (int, error) { return t.buffer.Write(p) }

// Sync implements [vfs.File].
func (t newTable) Sync() error {
	if err := t.buffer.Flush(); err != nil {
		return err
	}
	return t.File.Sync()
}

// SyncData implements [vfs.File].
func (t newTable) SyncData() error {
	if err := t.buffer.Flush(); err != nil {
		return err
	}
	return t.File.SyncData()
}

// SyncTo implements [vfs.File].
func (t newTable) SyncTo(length int64) (bool, error) {
	if err := t.buffer.Flush(); err != nil {
		return false, err
	}
	return t.File.SyncTo(length)
}

// Close implements [vfs.File].
func (t newTable) Close() error {
	err := t.buffer.Flush()
	return errors.Join(err, t.File.Close())
}
