package dedup

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"math/rand/v2"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// recentKeys contains the dedup keys of the latest commits. It has all keys that aren't in the
// tables yet, so lookups can skip the memtables. It also has some older keys, because most
// duplicates arrive soon after the first event. A key that is neither here nor in the tables was
// never stored.
//
// Keys are kept in segments, in commit order, and dropped one segment at a time. The size of the
// memtables limits how many keys aren't flushed yet. The owner must call clear in the end.
//
// Invariant: a key is dropped only if the durable position includes its commit, and that position
// was read before the tables were listed.
type recentKeys struct {
	segments []keySegment
	// spare is the memory of a dropped segment, for the next one.
	spare offheap.Memory
}

// KeptSegments is how many full segments are kept even though they have been flushed.
const KeptSegments = 6

// keySegment is a hash table that only grows. Its entries are in the order of their arrival, so adding
// one only writes to a random place in the small index.
type keySegment struct {
	// memory has the index, followed by the entries.
	//
	// The index has two slots for each entry, with linear probing. A slot is a u32 with 16 bits of the
	// key's hash, which aren't all zero, and the entry's number. An unused slot is 0.
	//
	// An entry has the key's lo, hi and topic, and then the id and the payload's hash.
	memory    offheap.Memory
	len, most int
	// last is the log index of the newest commit with keys in this segment.
	last uint64
}

const (
	slotBytes  = 4
	entryBytes = 8 + 8 + 4 + 8 + 8
)

// keySeed is secret, so nobody can choose event_ids that crowd in one part of an index.
var keySeed = rand.Uint64() | 1 //nolint:forbidigo // it only decides where a key is in memory

// hashOfKey returns a key's hash. Its high bits select the first slot, and the slot keeps the low 16 bits.
func hashOfKey(k Key) uint64 {
	hi, lo := bits.Mul64(k.Lo^uint64(k.Topic), keySeed)
	return hi ^ lo
}

// probe returns the slot that has a key, with its entry. If there is none, it returns the unused slot
// where the key belongs, and nil. There always is an unused slot.
func (g *keySegment) probe(k Key, hash uint64) (slot, entry []byte) {
	// The product's high half maps the hash to a slot without a division.
	first, _ := bits.Mul64(hash, uint64(2*g.most))
	for i := int(first); ; i++ {
		if i == 2*g.most {
			i = 0
		}
		slot = g.memory[i*slotBytes:]
		switch content := binary.LittleEndian.Uint32(slot); {
		case content == 0:
			return slot, nil
		// These bits rule out nearly all other keys without fetching their entries from memory.
		case uint16(content>>16) == uint16(hash|1):
			entry = g.entry(int(uint16(content)))
			if keyOfEntry(entry) == k {
				return slot, entry
			}
		}
	}
}

func (g *keySegment) indexBytes() int { return 2 * g.most * slotBytes }

func (g *keySegment) entry(number int) []byte {
	return g.memory[g.indexBytes()+number*entryBytes:][:entryBytes]
}

func keyOfEntry(entry []byte) Key {
	return Key{
		Lo:    binary.LittleEndian.Uint64(entry),
		Hi:    binary.LittleEndian.Uint64(entry[8:]),
		Topic: binary.LittleEndian.Uint32(entry[16:]),
	}
}

// all yields the keys.
func (r *recentKeys) all() iter.Seq[Key] {
	return func(yield func(Key) bool) {
		for _, g := range r.segments {
			for i := range g.len {
				if !yield(keyOfEntry(g.entry(i))) {
					return
				}
			}
		}
	}
}

// find searches the newest segment first.
func (r *recentKeys) find(k Key) (Value, bool) {
	hash := hashOfKey(k)
	for i := len(r.segments) - 1; i >= 0; i-- {
		if _, entry := r.segments[i].probe(k, hash); entry != nil {
			return Value{ID: binary.LittleEndian.Uint64(entry[20:]), Payload: binary.LittleEndian.Uint64(entry[28:])}, true
		}
	}
	return Value{}, false
}

// reserve makes room for some keys, in segments of most keys. It comes before the commit, because it can fail.
func (r *recentKeys) reserve(keys, most int) (err error) {
	for i := len(r.segments) - 1; i >= 0 && r.segments[i].len < most; i-- {
		keys -= most - r.segments[i].len
	}
	for ; keys > 0; keys -= most {
		g := keySegment{memory: r.spare, most: most}
		r.spare = nil
		if g.memory != nil {
			// The old entries can stay, because only the index leads to them.
			clear(g.memory[:g.indexBytes()])
		} else if g.memory, err = offheap.New(g.indexBytes() + most*entryBytes); err != nil {
			return err
		}
		r.segments = append(r.segments, g)
	}
	return nil
}

// add adds a new key of the commit at index to the first segment that has room.
func (r *recentKeys) add(k Key, v Value, index uint64) {
	i := len(r.segments) - 1
	// reserve may have added several segments. They must fill up in order, because dropDurable drops them in
	// order.
	for i > 0 && !r.segments[i-1].isFull() {
		i--
	}
	g, hash := &r.segments[i], hashOfKey(k)
	slot, _ := g.probe(k, hash)
	// One bit of the hash is always set, or the slot of entry 0 could look unused.
	binary.LittleEndian.PutUint32(slot, uint32(hash|1)<<16|uint32(g.len))
	entry := g.entry(g.len)
	binary.LittleEndian.PutUint64(entry, k.Lo)
	binary.LittleEndian.PutUint64(entry[8:], k.Hi)
	binary.LittleEndian.PutUint32(entry[16:], k.Topic)
	binary.LittleEndian.PutUint64(entry[20:], v.ID)
	binary.LittleEndian.PutUint64(entry[28:], v.Payload)
	g.len++
	g.last = index
}

func (g *keySegment) isFull() bool { return g.len == g.most }

// dropDurable drops the segments up to the log index durable, except the newest segments.
func (r *recentKeys) dropDurable(durable uint64) {
	n := 0
	// The last segment is still filling up, so it doesn't count toward KeptSegments. A segment that isn't
	// durable must stay: lookups skip the memtables, and would take its keys for new ones.
	for ; n < len(r.segments)-1-KeptSegments && r.segments[n].last <= durable; n++ {
		r.spare.Free()
		r.spare = r.segments[n].memory
	}
	r.segments = slices.Delete(r.segments, 0, n)
}

// clear drops all keys, and frees their memory.
func (r *recentKeys) clear() {
	for i := range r.segments {
		r.segments[i].memory.Free()
	}
	r.spare.Free()
	*r = recentKeys{}
}
