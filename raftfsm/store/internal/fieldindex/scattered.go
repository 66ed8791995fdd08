package fieldindex

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// windowPages is how many pages a reader asks the system about at a time. That covers a few columns. A larger
	// window would save calls, but has more pages that nobody needs.
	windowPages = 512
	// windowTime is how long the reader relies on the response. The system rarely evicts a page that soon.
	windowTime = time.Millisecond
)

// ScatteredReader reads many small pieces of a file. A system call for each would take most of a customer's total, so
// it copies them from a [mapping].
//
// But it only touches pages that are in the system's cache. A goroutine that waits for the disk in a page fault keeps
// its core, and blocks the garbage collector, and so it would stall the writes. Everything else is an ordinary read, which
// also reports any error.
//
// A reader isn't safe for concurrent use.
type ScatteredReader struct {
	index *Index
	of    *File
	// file is nil until the first ordinary read.
	file vfs.File
	// cached is the result of [mapping.findCached] at checkedAt, for the pages from firstPage on.
	cached    [windowPages]byte
	firstPage int
	checkedAt time.Time
}

// NewScatteredReader returns a reader that the caller must close. Report any error in reading to [Index.NoteFailure].
func (x *Index) NewScatteredReader(f *File) *ScatteredReader {
	return &ScatteredReader{index: x, of: f}
}

// ReadAt implements [io.ReaderAt].
func (r *ScatteredReader) ReadAt(p []byte, offset int64) (n int, err error) {
	if r.isCached(int(offset), len(p)) && r.of.mapping.copyTo(p, int(offset)) {
		return len(p), nil
	}
	if r.file == nil {
		file, err := r.index.OpenFile(r.of)
		if err != nil {
			return 0, err
		}
		r.file = file
		r.of.mapping.open(file, int(r.of.Size))
		r.checkedAt = time.Time{}
	}
	return r.file.ReadAt(p, offset)
}

// isCached reports whether some bytes are mapped, and can be read without the disk.
//
//nolint:forbidigo // the clock only decides how the same bytes are read
func (r *ScatteredReader) isCached(offset, bytes int) bool {
	first, last := offset/pageBytes, (offset+max(bytes, 1)-1)/pageBytes
	if offset < 0 || last-first >= windowPages {
		return false
	}
	if first < r.firstPage || last >= r.firstPage+windowPages || time.Since(r.checkedAt) > windowTime {
		r.firstPage = first
		r.checkedAt = time.Now()
		r.of.mapping.findCached(r.cached[:], first*pageBytes)
	}
	for _, state := range r.cached[first-r.firstPage : last+1-r.firstPage] {
		if state&1 == 0 {
			return false
		}
	}
	return true
}

// Close implements [io.Closer]. The mapping stays for the next reader.
func (r *ScatteredReader) Close() error {
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}
