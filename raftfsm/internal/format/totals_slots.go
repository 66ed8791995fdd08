package format

import "math/bits"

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
	for number := range n {
		i, tag := s.home(hashOf(number))
		for s[i] != 0 {
			i = s.next(i)
		}
		s[i] = tag | uint32(number+1)
	}
	return s
}

// home returns the slot at which the search for a key starts, and the hash bits of its slot.
func (s hashSlots) home(hash uint64) (i int, tag uint32) {
	return int(hash & uint64(len(s)-1)), uint32(hash>>32) &^ numberMask
}

func (s hashSlots) next(i int) int { return (i + 1) & (len(s) - 1) }
