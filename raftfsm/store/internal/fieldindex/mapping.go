package fieldindex

import (
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// mostMappedBytes limits the mapped files of a process. They take no memory beyond the system's cache, but
	// they count toward the process's resident size.
	mostMappedBytes = 1 << 30
	// MappedRounds is how many rounds apart all files are unmapped, which makes room for the files that are still in use.
	MappedRounds = 60
)

var (
	mappedBytes atomic.Int64
	pageBytes   = os.Getpagesize()
)

// mapping is a file that may be mapped into memory. It only hands out copies, so a checksum protects what its
// readers use, and nobody has a pointer into it when it's unmapped.
type mapping struct {
	// mu guards the other fields.
	mu sync.RWMutex
	// data is nil unless the file is mapped.
	data     []byte
	isClosed bool
}

// open maps the first bytes of a file, unless that's done, impossible or beyond the limit.
func (m *mapping) open(file vfs.File, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil || m.isClosed {
		return
	}
	if mappedBytes.Add(int64(bytes)) <= mostMappedBytes {
		m.data = mapFile(file, bytes)
	}
	if m.data == nil {
		mappedBytes.Add(-int64(bytes))
	}
}

// findCached sets the lowest bit of each element of pages if that page is mapped and in the system's cache. The
// first page begins at the byte from.
func (m *mapping) findCached(pages []byte, from int) {
	clear(pages)
	m.mu.RLock()
	defer m.mu.RUnlock()
	if from < len(m.data) {
		findCachedPages(pages, m.data[from:min(from+len(pages)*pageBytes, len(m.data))])
	}
}

// copyTo fills p with the bytes at an offset, and reports whether it could.
func (m *mapping) copyTo(p []byte, offset int) (ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if offset+len(p) > len(m.data) {
		return false
	}
	// If the file was shortened, or its disk has failed, the copy causes a fault. That would end the process.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { ok = recover() == nil }()
	copy(p, m.data[offset:])
	return true
}

// unmap frees the mapping until the next call of open.
func (m *mapping) unmap() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil {
		return
	}
	unmapFile(m.data)
	mappedBytes.Add(-int64(len(m.data)))
	m.data = nil
}

// close unmaps the file permanently. A deleted file stays on the disk until then.
func (m *mapping) close() {
	m.mu.Lock()
	m.isClosed = true
	m.mu.Unlock()
	m.unmap()
}
