package store

import (
	"math/bits"
	"sync/atomic"
	"unsafe"
)

// keyFilter is a Bloom filter that keeps all bits of a key in one word, so a lookup costs one cache line. It
// works well for up to one key per byte. Its owner must call free.
type keyFilter struct {
	memory offHeap
	// words is the same memory.
	words []atomic.Uint64
}

func newKeyFilter(bytes int64) (keyFilter, error) {
	memory, err := newOffHeap(int(bytes))
	if err != nil {
		return keyFilter{}, err
	}
	return keyFilter{memory, unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(&memory[0])), bytes/8)}, nil
}

// place returns the word and the bits of a key. Sorted keys of one topic have sorted words, except for one
// wraparound, so a sorted pass moves through memory in one direction.
func (f *keyFilter) place(k dedupKey) (word *atomic.Uint64, mask uint64) {
	// The same event_id may occur in many topics. Multiplying the topic by an odd constant selects
	// a different word for each of them. The high half of Mul64 scales the sum to the number of
	// words, and unlike a remainder, it keeps the order.
	at, _ := bits.Mul64(k.hi+uint64(k.topic)*0x9e3779b97f4a7c15, uint64(len(f.words)))
	// The key is already a hash, so four slices of lo serve as the filter's four hash functions.
	mask = 1<<(k.lo&63) | 1<<(k.lo>>6&63) | 1<<(k.lo>>12&63) | 1<<(k.lo>>18&63)
	return &f.words[at], mask
}

func (f *keyFilter) add(k dedupKey) {
	word, mask := f.place(k)
	word.Or(mask)
}

// mayHave returns false only if the key wasn't added.
func (f *keyFilter) mayHave(k dedupKey) bool {
	word, mask := f.place(k)
	return word.Load()&mask == mask
}

func (f *keyFilter) free() {
	f.memory.free()
	*f = keyFilter{}
}
