package offheap

import (
	"math/bits"
	"sync/atomic"
	"unsafe"
)

// Hash is 128 bits of a key's hash.
type Hash struct{ Hi, Lo uint64 }

// Filter is a Bloom filter that keeps all bits of a key in one word, so a lookup costs one cache line. It
// works well for up to one key per byte. Its owner must call Free.
type Filter struct {
	memory Memory
	// words is the same memory.
	words []atomic.Uint64
}

// NewFilter returns an empty filter.
func NewFilter(bytes int64) (Filter, error) {
	memory, err := New(int(bytes))
	if err != nil {
		return Filter{}, err
	}
	return Filter{memory, unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(&memory[0])), bytes/8)}, nil
}

// place returns the word and the bits of a key. Keys that are sorted by Hi have sorted words, so a sorted pass
// moves through memory in one direction.
func (f *Filter) place(h Hash) (word *atomic.Uint64, mask uint64) {
	// The high half of Mul64 scales Hi to the number of words, and unlike a remainder, it keeps the order.
	at, _ := bits.Mul64(h.Hi, uint64(len(f.words)))
	// Four slices of Lo serve as the filter's four hash functions.
	mask = 1<<(h.Lo&63) | 1<<((h.Lo>>6)&63) | 1<<((h.Lo>>12)&63) | 1<<((h.Lo>>18)&63)
	return &f.words[at], mask
}

// Add adds a key. Other goroutines may use the filter at the same time.
func (f *Filter) Add(h Hash) {
	word, mask := f.place(h)
	word.Or(mask)
}

// MayHave returns false only if the key wasn't added.
func (f *Filter) MayHave(h Hash) bool {
	word, mask := f.place(h)
	return word.Load()&mask == mask
}

// Prefetch brings the word of a key into the CPU's cache. The caller must use the result, or the compiler may drop
// the read.
func (f *Filter) Prefetch(h Hash) byte {
	word, _ := f.place(h)
	return byte(word.Load())
}

// Bytes returns the filter's size.
func (f *Filter) Bytes() int { return len(f.memory) }

// Clear removes all keys. No other goroutine may use the filter during the call.
func (f *Filter) Clear() { clear(f.memory) }

// Free frees the filter's memory.
func (f *Filter) Free() {
	f.memory.Free()
	*f = Filter{}
}
