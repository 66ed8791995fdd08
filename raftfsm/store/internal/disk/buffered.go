package disk

import (
	"bufio"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BufferedFS joins the small reads and writes of compactions. Pebble would make a system call for each table
// block, and each dedup key is rewritten about ten times.
type BufferedFS struct{ vfs.FS }

// Open implements [vfs.FS].
func (b BufferedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(name, options...)
	// With this option, Pebble opens a file for a single iterator. Other files are shared between goroutines.
	if err != nil || !slices.Contains(options, vfs.SequentialReadsOption) {
		return f, err
	}
	return &BufferedFile{File: f}, nil
}

// Create implements [vfs.FS].
func (b BufferedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := b.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return newTable{f, bufio.NewWriterSize(f, bufferBytes)}, nil
}

// Unwrap implements [vfs.FS].
func (b BufferedFS) Unwrap() vfs.FS { return b.FS }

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

// bufferBytes is how much of a table is read with one system call.
const bufferBytes = 64 << 10

// BufferedFile joins small consecutive reads. A table block with blocks of one event has only 4 KiB,
// and a system call for each would take a quarter of the scan's time.
type BufferedFile struct {
	vfs.File
	// buffer contains the bytes from start on. next is where the last read has ended.
	buffer      []byte
	start, next int64
}

// Reset makes f read another file, and keeps its buffer.
func (f *BufferedFile) Reset(file vfs.File) { *f = BufferedFile{File: file, buffer: f.buffer[:0]} }

// ReadAt implements [vfs.File].
func (f *BufferedFile) ReadAt(p []byte, at int64) (int, error) {
	consecutive, end := at == f.next, at+int64(len(p))
	f.next = end
	isBuffered := func() bool { return f.start <= at && end <= f.start+int64(len(f.buffer)) }
	// Reading ahead is wasted on a scan that jumps, and saves few calls if the reads are large.
	if consecutive && len(p) < bufferBytes/8 && !isBuffered() {
		f.buffer = slices.Grow(f.buffer[:0], bufferBytes)[:bufferBytes]
		n, _ := f.File.ReadAt(f.buffer, at) // if an error concerns p, the read below returns it
		f.buffer = f.buffer[:n]
		f.start = at
	}
	if isBuffered() {
		return copy(p, f.buffer[at-f.start:]), nil
	}
	return f.File.ReadAt(p, at)
}
