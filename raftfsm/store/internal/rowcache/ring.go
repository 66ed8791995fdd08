package rowcache

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// A balance or a row with several functions doesn't fit into a [rowSlot], and its length varies. So its value is in a
// ring buffer, and its slot says where:
//
//	12  u32  the value's length, or 0 if the cache doesn't know the value
//	16  u64  its position
//	24  u32  the space that it has there
//
// A value is updated in place while it fits. Otherwise, it moves to the head of the ring, where it
// overwrites the oldest values once the ring is full.
type valueRing struct {
	// memory is nil until the first value arrives.
	memory offheap.Memory
	size   uint64
	// head is the position for the next value. Positions only grow, and wrap around in memory.
	head uint64
}

// spareBytes lets a value's numbers gain a few digits before it has to move.
const spareBytes = 12

// space returns the memory that a slot refers to, or nil if there is none or it has been overwritten.
func (r *valueRing) space(s *rowSlot) []byte {
	position, space := binary.LittleEndian.Uint64(s[16:]), binary.LittleEndian.Uint32(s[24:])
	// Slots aren't told when their value is overwritten. It's gone once the head is more than a lap ahead.
	if space == 0 || r.head-position > r.size {
		return nil
	}
	return r.memory[position%r.size:][:space]
}

// reserve gives a slot new space, unless that would exceed the whole ring.
func (r *valueRing) reserve(s *rowSlot, space uint64) (err error) {
	if space > r.size {
		return nil
	}
	if r.memory == nil {
		if r.memory, err = offheap.New(int(r.size)); err != nil {
			return err
		}
	}
	if untilEnd := r.size - r.head%r.size; untilEnd < space {
		r.head += untilEnd // a value is always in one piece
	}
	binary.LittleEndian.PutUint64(s[16:], r.head)
	binary.LittleEndian.PutUint32(s[24:], uint32(space))
	r.head += space
	return nil
}

// PrefetchLong is [Cache.Prefetch] for a value in the ring. It needs the row's slot, so prefetch that first.
func (c *Cache) PrefetchLong(id ID) {
	if slot := c.shardOf(id).find(id); slot != nil {
		if space := c.ring.space(slot); space != nil {
			c.prefetched += uint64(space[0]) + uint64(space[len(space)-1])
		}
	}
}

// AppendLong is [Cache.Append] for a balance, or a row with several functions.
func (c *Cache) AppendLong(dst []byte, id ID) (_ []byte, ok bool) {
	if slot := c.shardOf(id).find(id); slot != nil {
		if space := c.ring.space(slot); space != nil {
			return append(dst, space[:binary.LittleEndian.Uint32(slot[12:])]...), true
		}
	}
	return dst, false
}

// PutLong is [Cache.Put] for a balance, or a row with several functions. The value must end before its group.
func (c *Cache) PutLong(id ID, value []byte) error {
	slot, err := c.claim(id)
	if slot == nil {
		return err
	}
	// claim may return another row's slot, whose bytes needn't be a position at all. Clearing the slot first
	// also keeps the old value from being served if the new one gets no space.
	if !slot.is(id) || len(c.ring.space(slot)) < len(value) {
		slot.set(id, nil)
		err = c.ring.reserve(slot, uint64(len(value)+spareBytes))
	}
	binary.LittleEndian.PutUint32(slot[12:], uint32(copy(c.ring.space(slot), value)))
	return err
}
