// Package rowcache keeps the values of the meters' rows and of balances in memory, so that counting an event needn't
// read its row from the disk. A [Cache] may forget any row, and isn't safe for concurrent use.
package rowcache

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"math/bits"
	"math/rand/v2"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// ID is a hash of a row's key, which stands for the key in memory. Its seeds are secret, so nobody
// can choose texts whose rows collide.
type ID = offheap.Hash

var rowSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// IDOf returns the id of the row with a key.
func IDOf(key []byte) ID {
	// An unused slot of the cache is zero, so no id may be.
	return ID{Hi: maphash.Bytes(rowSeeds[0], key) | 1, Lo: maphash.Bytes(rowSeeds[1], key)}
}

// rowSlot is a row in the cache. It has no texts, because the event that needs a row has them too.
//
//	 0  u64  the id's hi, or 0 if the slot is unused
//	 8  u32  the lower half of the id's lo
//	12  u32  the row's count, or 0 if the cache doesn't know the row's value
//	16  16   the row's total as text, with four bits per character, and zeros after its end
//
// A lookup confuses two rows with a probability below 2^-64, even in the largest cache.
type rowSlot [rowSlotBytes]byte

const (
	rowSlotBytes = 32
	// slotDigits is the length of the longest total in a slot. Sums of ordinary floating-point numbers fit.
	slotDigits = 32
	// beforeDigits precedes the characters of a total in ASCII: "-", "." and the digits.
	beforeDigits = ','
)

func (s *rowSlot) hi() uint64 { return binary.LittleEndian.Uint64(s[:]) }

func (s *rowSlot) is(id ID) bool {
	return s.hi() == id.Hi && binary.LittleEndian.Uint32(s[8:]) == uint32(id.Lo)
}

// set stores a row's value. If the value is nil or doesn't fit, set only removes the old one.
func (s *rowSlot) set(id ID, value []byte) {
	*s = rowSlot{}
	// The id stays even without a value, because an unused slot would end the search for the rows behind it.
	binary.LittleEndian.PutUint64(s[:], id.Hi)
	binary.LittleEndian.PutUint32(s[8:], uint32(id.Lo))
	if value == nil {
		return
	}
	count, total := meter.SplitValue(value)
	if count > math.MaxUint32 || len(total) > slotDigits {
		return
	}
	binary.BigEndian.PutUint32(s[12:], uint32(count))
	for i, char := range total {
		// The difference is from 1 to 13, so it fits into four bits and leaves 0 to mark the end.
		s[16+i/2] |= (char - beforeDigits) << (i % 2 * 4)
	}
}

// appendValue appends the row's value up to its group, if the slot has a value.
func (s *rowSlot) appendValue(dst []byte) (_ []byte, ok bool) {
	count := binary.BigEndian.Uint32(s[12:])
	if count == 0 {
		return dst, false
	}
	total := make([]byte, 0, slotDigits)
	for i := range slotDigits {
		char := (s[16+i/2] >> (i % 2 * 4)) & 0xf
		if char == 0 {
			break
		}
		total = append(total, beforeDigits+char)
	}
	return meter.JoinValue(dst, uint64(count), total), true
}

const (
	// rowShards is how many parts the cache has. Each grows on its own, so growing neither pauses the
	// state machine for long nor needs much extra memory.
	rowShards = 64
	// firstSlots is a shard's initial size: one page of memory.
	firstSlots = 4096 / rowSlotBytes
	// rowProbes is how far a row can be from its home slot. While a shard is at most three quarters full,
	// nearly every row finds a free slot within that distance.
	rowProbes = 64
)

// Cache has the values of the rows that are in use. It grows with them, up to a limit.
//
// It's a hash table with linear probing. If there is no free slot near a row's home, the row replaces a
// random neighbor. So with more rows than fit, the share of hits falls gradually. Dropping the least
// recently used row would leave no hits at all if the customers take turns.
//
// The owner must call Clear in the end.
//
// Invariant: between transactions, each cached value equals the database's. So no result depends on what
// is cached, and the cache may use chance.
type Cache struct {
	// shardSlots is the most slots of one shard.
	shardSlots int
	shards     [rowShards]rowShard
	ring       valueRing
	// prefetched only keeps the compiler from dropping the reads of Prefetch.
	prefetched uint64
}

type rowShard struct {
	memory offheap.Memory
	// used counts the slots that have an id. There is no unused slot between a row's home and the row, so a search
	// can end at the first one.
	used int
}

// New returns an empty cache that grows up to a size.
func New(bytes int64) Cache {
	return Cache{shardSlots: int(bytes / rowShards / rowSlotBytes), ring: valueRing{size: uint64(bytes)}}
}

func (c *Cache) shardOf(id ID) *rowShard { return &c.shards[(id.Lo>>32)%rowShards] }

// Prefetch brings a row's home slot into the CPU's cache. A lookup spends most of its time waiting for memory, and in
// a short loop of these calls, the CPU waits for many slots at the same time.
func (c *Cache) Prefetch(id ID) {
	if h := c.shardOf(id); h.slots() > 0 {
		c.prefetched += h.slot(h.home(id)).hi()
	}
}

// Append appends the value of a row with only a count and a total, up to its group, if it's cached.
func (c *Cache) Append(dst []byte, id ID) (_ []byte, ok bool) {
	// find returns this row's slot or an unused one, which has no value. So the id needs no second check.
	if slot := c.shardOf(id).find(id); slot != nil {
		return slot.appendValue(dst)
	}
	return dst, false
}

// Put caches the value of a row with only a count and a total.
func (c *Cache) Put(id ID, value []byte) error {
	slot, err := c.claim(id)
	if slot != nil {
		slot.set(id, value)
	}
	return err
}

// claim is [rowShard.claim], and first lets the shard grow.
func (c *Cache) claim(id ID) (*rowSlot, error) {
	h := c.shardOf(id)
	// Half-empty tables have shorter searches, so a shard grows early while it can.
	if h.used >= h.slots()/2 && h.slots() < c.shardSlots {
		if err := h.resize(min(max(firstSlots, 2*h.slots()), c.shardSlots)); err != nil {
			return nil, err
		}
	}
	return h.claim(id), nil
}

// IsFull reports whether a row may have had to make room for others.
func (c *Cache) IsFull(id ID, isLong bool) bool {
	if isLong && c.ring.head > c.ring.size {
		return true
	}
	return c.shardOf(id).used >= c.shardSlots/8*7
}

// Drop removes a row, and frees its slot. So a meter whose rows expire only needs slots for the others.
func (c *Cache) Drop(id ID) {
	h := c.shardOf(id)
	home := h.home(id)
	for i := range min(rowProbes, h.slots()) {
		switch slot := h.slot(home + i); {
		case slot.hi() == 0:
			return
		case slot.is(id):
			h.free((home + i) % h.slots())
			return
		}
	}
}

// Len returns how many slots are in use.
func (c *Cache) Len() (slots int) {
	for i := range c.shards {
		slots += c.shards[i].used
	}
	return slots
}

// Clear removes all rows, and frees their memory.
func (c *Cache) Clear() {
	for i := range c.shards {
		c.shards[i].memory.Free()
		c.shards[i] = rowShard{}
	}
	c.ring.memory.Free()
	c.ring = valueRing{size: c.ring.size}
}

func (h *rowShard) slots() int { return len(h.memory) / rowSlotBytes }

// slot returns the slot at an index, which may wrap around once.
func (h *rowShard) slot(i int) *rowSlot {
	if i >= h.slots() {
		i -= h.slots()
	}
	return (*rowSlot)(h.memory[i*rowSlotBytes:])
}

func (h *rowShard) home(id ID) int {
	// The product's high half maps the hash to any number of slots without a division.
	at, _ := bits.Mul64(id.Hi, uint64(h.slots()))
	return int(at)
}

// find returns the slot with an id, or else the unused slot where it belongs, or else nil.
func (h *rowShard) find(id ID) *rowSlot {
	home := h.home(id)
	for i := range min(rowProbes, h.slots()) {
		if slot := h.slot(home + i); slot.hi() == 0 || slot.is(id) {
			return slot
		}
	}
	return nil
}

// claim returns the slot that the caller must fill with an id. It's nil if the shard has no slots.
func (h *rowShard) claim(id ID) *rowSlot {
	slot := h.find(id)
	switch {
	case slot == nil && h.slots() > 0:
		return h.slot(h.home(id) + rand.IntN(min(rowProbes, h.slots()))) //nolint:forbidigo // see the invariant
	case slot != nil && slot.hi() == 0:
		h.used++
	}
	return slot
}

// free makes a slot unused. The gap would end the searches that pass it, so the next row that may be there moves
// into it, and so on (Knuth's algorithm R, in section 6.4 of volume 3).
func (h *rowShard) free(gap int) {
	*h.slot(gap) = rowSlot{}
	h.used--
	for ahead := 1; ahead < min(rowProbes, h.slots()); ahead++ {
		at := (gap + ahead) % h.slots()
		slot := h.slot(at)
		if slot.hi() == 0 {
			return
		}
		if fromHome := (at - h.home(ID{Hi: slot.hi()}) + h.slots()) % h.slots(); fromHome >= ahead {
			*h.slot(gap) = *slot
			*slot = rowSlot{}
			gap = at
			ahead = 0
		}
	}
}

func (h *rowShard) resize(slots int) error {
	memory, err := offheap.New(slots * rowSlotBytes)
	if err != nil {
		return err
	}
	old := *h
	defer old.memory.Free()
	*h = rowShard{memory: memory}
	for i := range old.slots() {
		if slot := old.slot(i); slot.hi() != 0 {
			// The slot lacks the upper half of lo, but that only selects the shard.
			*h.claim(ID{Hi: slot.hi(), Lo: uint64(binary.LittleEndian.Uint32(slot[8:]))}) = *slot
		}
	}
	return nil
}
