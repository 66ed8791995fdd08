package store

import (
	"fmt"

	"github.com/edsrzf/mmap-go"
)

// offHeap is memory outside of Go's heap, for the large tables of the state machine. In the heap, the
// garbage collector would add GOGC percent of their size as room for garbage. A page only counts once
// it's written. Its owner must call free.
type offHeap []byte

func newOffHeap(bytes int) (offHeap, error) {
	memory, err := mmap.MapRegion(nil, bytes, mmap.COPY, mmap.ANON, 0)
	if err != nil {
		return nil, fmt.Errorf("allocate %d bytes of memory: %w", bytes, err)
	}
	return offHeap(memory), nil
}

// free does nothing if the memory is nil.
func (m offHeap) free() {
	if memory := mmap.MMap(m); memory != nil {
		_ = memory.Unmap() // it only fails for memory that isn't mapped
	}
}
