package view

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

// ErasedEvent is an event that is erased, or about to be.
type ErasedEvent struct {
	ID uint64
	// Topic is the id of the event's topic, or store.RemovedTopic.
	Topic uint32
}

// hash returns the hash of the event's id as a u64, followed by its topic id as a u32.
func (e ErasedEvent) hash() uint64 {
	var b [8 + 4]byte
	binary.BigEndian.PutUint64(b[:], e.ID)
	binary.BigEndian.PutUint32(b[8:], e.Topic)
	return xxhash.Sum64(b[:])
}

// ErasedSet is a set of erased events. It's never modified, and the zero value is empty.
type ErasedSet struct {
	// events is sorted by id. hash is the sum of their hashes.
	events []ErasedEvent
	hash   uint64
}

// Len returns the number of events.
func (s ErasedSet) Len() uint64 { return uint64(len(s.events)) }

// Has reports whether an event is erased.
func (s ErasedSet) Has(id uint64) bool {
	if len(s.events) == 0 { // the usual case, which this check lets the compiler inline
		return false
	}
	return s.search(id)
}

// search does the work of Has, which runs for each event of a scan. The compiler inlines the comparison
// with sort.Search, but not with slices.BinarySearchFunc.
func (s ErasedSet) search(id uint64) bool {
	i := sort.Search(len(s.events), func(i int) bool { return s.events[i].ID >= id })
	return i < len(s.events) && s.events[i].ID == id
}

// Count returns how many of the events from lo to hi are erased.
func (s ErasedSet) Count(lo, hi uint64) uint64 { return uint64(len(s.Within(lo, hi))) }

// First returns the id of the oldest erased event. The set must not be empty.
func (s ErasedSet) First() uint64 { return s.events[0].ID }

// Within returns the events from lo to hi.
func (s ErasedSet) Within(lo, hi uint64) []ErasedEvent {
	if len(s.events) == 0 { // the usual case, and a scan asks for each block
		return nil
	}
	compare := func(e ErasedEvent, id uint64) int { return cmp.Compare(e.ID, id) }
	from, _ := slices.BinarySearchFunc(s.events, lo, compare)
	n, found := slices.BinarySearchFunc(s.events[from:], hi, compare)
	if found {
		n++
	}
	return s.events[from : from+n]
}

// Part returns the set of the events from lo to hi. A smaller set has faster lookups, but no Sum.
func (s ErasedSet) Part(lo, hi uint64) ErasedSet { return ErasedSet{events: s.Within(lo, hi)} }

// Sum returns the sum of the events' hashes.
func (s ErasedSet) Sum() uint64 { return s.hash }

// With returns a set that also has these events. They must be sorted by id, and must not be in s.
func (s ErasedSet) With(added []ErasedEvent) ErasedSet {
	if len(added) == 0 {
		return s
	}
	// Readers use the old set without a lock, so it can't be changed in place.
	merged := ErasedSet{events: make([]ErasedEvent, 0, len(s.events)+len(added)), hash: s.hash}
	from := uint64(0)
	for _, event := range added {
		merged.events = append(merged.events, s.Within(from, event.ID)...)
		merged.events = append(merged.events, event)
		merged.hash += event.hash()
		from = event.ID
	}
	merged.events = append(merged.events, s.Within(from, math.MaxUint64)...)
	return merged
}
