package meter

import (
	"encoding/binary"
	"iter"
)

// keyFilter rules out most keys that have no hold. Every new event is looked up among the holds, and a map
// of many holds, unlike the filter, doesn't fit into the processor's cache. The zero keyFilter rules out
// nothing.
type keyFilter struct {
	// bits has a bit for each hold that is open, or was since the last refresh.
	bits *[filterBits / 64]uint64
	// added counts the holds since the last refresh.
	added int
}

const (
	// filterBits lets one in eight other keys pass while [MaxHolds] are open.
	filterBits = 1 << 22
	// minRefresh is the least number of new holds between two refreshes.
	minRefresh = 1 << 14
)

func bitOf(key *HoldKey) (word uint64, mask uint64) {
	bit := binary.BigEndian.Uint64(key[len(key)-8:]) % filterBits // the key is a hash already
	return bit / 64, 1 << (bit % 64)
}

func (f *keyFilter) mayHave(key *HoldKey) bool {
	word, mask := bitOf(key)
	return f.bits == nil || f.bits[word]&mask != 0
}

func (f *keyFilter) add(key *HoldKey) {
	f.added++
	if word, mask := bitOf(key); f.bits != nil {
		f.bits[word] |= mask
	}
}

// refresh drops the bits of the holds that have ended, if enough holds were added to pay for that.
func (f *keyFilter) refresh(open int, keys iter.Seq[HoldKey]) {
	if f.added < max(open/2, minRefresh) {
		return
	}
	f.bits = new([filterBits / 64]uint64)
	for key := range keys {
		f.add(&key)
	}
	f.added = 0
}
