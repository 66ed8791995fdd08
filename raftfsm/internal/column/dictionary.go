package column

import (
	"bytes"
	"hash/maphash"
	"math/bits"
)

// dictionary numbers the words of a column while it's built. A map would need several times as much memory as the words.
type dictionary struct {
	// words has the words in a row, and ends has where each one ends.
	words []byte
	ends  []uint32
	// slots is a hash table with linear probing, whose length is a power of two. A used slot has a word's number
	// plus 1 in its low wordBits, and a part of the word's hash in the others.
	slots []uint32
}

var wordSeed = maphash.MakeSeed()

// bytes returns the dictionary's size in a file.
func (d *dictionary) bytes() int { return 4*len(d.ends) + len(d.words) + checksumBytes }

func (d *dictionary) word(number uint32) []byte {
	if number == 0 {
		return d.words[:d.ends[0]]
	}
	return d.words[d.ends[number-1]:d.ends[number]]
}

// numberOf adds a word unless it's there, and returns its number.
func (d *dictionary) numberOf(word []byte) uint32 {
	if len(d.ends) >= len(d.slots)/4*3 {
		d.rehash()
	}
	slot, tag := d.find(word)
	if *slot == 0 {
		d.push(word)
		*slot = tag | uint32(len(d.ends))
	}
	return *slot&wordMask - 1
}

// push adds a word without a slot.
func (d *dictionary) push(word []byte) {
	d.words = append(d.words, word...)
	d.ends = append(d.ends, uint32(len(d.words)))
}

// find returns a word's slot, which is 0 if the word is new, and the bits of its hash that belong there.
func (d *dictionary) find(word []byte) (slot *uint32, tag uint32) {
	hash := maphash.Bytes(wordSeed, word)
	tag = uint32(hash>>32) &^ wordMask
	for i := hash; ; i++ {
		slot = &d.slots[i&uint64(len(d.slots)-1)]
		if *slot == 0 || *slot&^wordMask == tag && bytes.Equal(d.word(*slot&wordMask-1), word) {
			return slot, tag
		}
	}
}

// rehash gives each word a slot in a new table, which is at most three quarters full.
func (d *dictionary) rehash() {
	n := uint32(len(d.ends))
	d.slots = make([]uint32, max(64, 1<<bits.Len32(n+n/3)))
	for number := range n {
		slot, tag := d.find(d.word(number))
		*slot = tag | (number + 1)
	}
}
