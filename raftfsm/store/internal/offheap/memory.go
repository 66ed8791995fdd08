// Package offheap keeps the large tables of the state machine outside of Go's heap. In the heap, the garbage
// collector would add GOGC percent of their size as room for garbage.
package offheap

import (
	"fmt"

	"github.com/edsrzf/mmap-go"
)

// Memory is a block of memory. A page only counts once it's written. Its owner must call Free.
type Memory []byte

// New returns memory that is filled with zeros.
func New(bytes int) (Memory, error) {
	memory, err := mmap.MapRegion(nil, bytes, mmap.COPY, mmap.ANON, 0)
	if err != nil {
		return nil, fmt.Errorf("allocate %d bytes of memory: %w", bytes, err)
	}
	return Memory(memory), nil
}

// Free does nothing if the memory is nil.
func (m Memory) Free() {
	if memory := mmap.MMap(m); memory != nil {
		_ = memory.Unmap() // it only fails for memory that isn't mapped
	}
}
