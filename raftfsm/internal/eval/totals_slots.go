package eval

import (
	"math/bits"
	"runtime"
)

// hashSlots is a hash table with linear probing for numbered keys, whose length is a power of two. A used slot has
// 8 bits of the key's hash, followed by 24 bits with the key's number plus 1.
type hashSlots []uint32

const (
	numberBits = 24
	numberMask = 1<<numberBits - 1
)

// slotsFor returns the length of a hash table that n keys fill to at most three quarters.
func slotsFor(n int) int { return max(64, 1<<bits.Len(uint(n+n/3))) }

// newSlots returns a table with n different keys, and with room for more.
func newSlots(n int, hashOf func(number int) uint64) hashSlots {
	s := make(hashSlots, slotsFor(n+1))
	var hashes [pageLen]uint64
	for first := 0; first < n; first += pageLen {
		page := hashes[:min(pageLen, n-first)]
		for j := range page {
			page[j] = hashOf(first + j)
		}
		s.preload(page)
		for j, hash := range page {
			s.insert(first+j, hash)
		}
	}
	return s
}

func (s hashSlots) insert(number int, hash uint64) {
	i, tag := s.home(hash)
	for s[i] != 0 {
		i = s.next(i)
	}
	s[i] = tag | uint32(number+1)
}

// home returns the slot at which the search for a key starts, and the hash bits of its slot.
func (s hashSlots) home(hash uint64) (i int, tag uint32) {
	return int(hash & uint64(len(s)-1)), uint32(hash>>32) &^ numberMask
}

func (s hashSlots) next(i int) int { return (i + 1) & (len(s) - 1) }

// preload brings the slots for some hashes into the CPU's cache, with reads that overlap.
func (s hashSlots) preload(hashes []uint64) {
	var touched uint32
	for _, hash := range hashes {
		i, _ := s.home(hash)
		touched += s[i]
	}
	runtime.KeepAlive(touched) // or the compiler would drop the reads
}

// guess sets the numbers that the keys with some hashes probably have. It sets 0 for a key that is certainly new.
func (s hashSlots) guess(numbers []uint32, hashes []uint64) {
	for j, hash := range hashes[:len(numbers)] {
		i, _ := s.home(hash)
		numbers[j] = s[i]
	}
	for j, slot := range numbers {
		for i, tag := s.home(hashes[j]); slot != 0 && slot&^numberMask != tag; slot = s[i] {
			i = s.next(i)
		}
		numbers[j] = max(slot&numberMask, 1) - 1
	}
}
