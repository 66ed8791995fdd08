package view

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Horizon describes which events are removed or erased, as of one commit. It's never modified, so a
// reader can keep the horizon with which it started to read a part of the log.
type Horizon struct {
	// Removed contains the id of the last removed event of each topic, indexed by topic id. Last is
	// the highest of them.
	Removed []uint64
	Last    uint64
	// First is the id of the first event that is kept. If there is none, it's the id that the next
	// event will get.
	First uint64
	// RemovedEvents is how many events were removed. RemovedBytes is the size of their records, and
	// KeptBytes the size of all other records.
	RemovedEvents           uint64
	RemovedBytes, KeptBytes uint64
	// Erased contains the erased events. Holes counts those that retention hasn't removed since, by
	// topic id, and Missing all events that are removed or erased.
	Erased  ErasedSet
	Holes   map[uint32]uint64
	Missing uint64
}

// NewHorizon returns the horizon for topics with unique events in total.
func NewHorizon(topics []layout.Topic, unique uint64, erased ErasedSet) *Horizon {
	h := &Horizon{First: unique + 1, Erased: erased, Holes: make(map[uint32]uint64)}
	for i := range topics {
		t := &topics[i]
		if t.First != 0 {
			h.First = min(h.First, t.First)
		}
		if t.Removed.Last != 0 {
			// The slice is indexed by topic id, so the untrimmed topics in between need zeros.
			h.Removed = append(h.Removed, make([]uint64, i-len(h.Removed))...)
			h.Removed = append(h.Removed, t.Removed.Last)
			h.Last = max(h.Last, t.Removed.Last)
			h.RemovedEvents += t.Removed.Events
			h.RemovedBytes += t.Removed.Bytes
		}
		h.KeptBytes += t.Bytes - t.Removed.Bytes
	}
	h.Removed = slices.Clip(h.Removed)
	h.Missing = h.RemovedEvents
	for _, e := range erased.Within(h.First, unique) {
		// An event that is both erased and removed must only count once.
		if e.ID > h.LastRemoved(e.Topic) {
			h.Holes[e.Topic]++
			h.Missing++
		}
	}
	return h
}

// LastRemoved returns the id of the topic's last removed event, or 0.
func (h *Horizon) LastRemoved(topic uint32) uint64 {
	if int(topic) < len(h.Removed) {
		return h.Removed[topic]
	}
	return 0
}

// HasRemoved reports whether retention has removed an event. topicID returns the id of a topic.
func (h *Horizon) HasRemoved(id uint64, r layout.Record, topicID func(name []byte) uint32) bool {
	// The first comparison usually saves looking up the topic, which takes a lock.
	return id <= h.Last && id <= h.LastRemoved(topicID(r.Topic()))
}

// UnknownLive takes the place of [Horizon.LiveHash] for data that was built from several states. It matches
// no state.
const UnknownLive = 0

// LiveHash changes when one of the events from first to last is removed or erased. It stays the same when
// events are added, and while retention only removes earlier ones. It also changes, needlessly, when
// retention first passes the range in a topic that has no events there.
func (h *Horizon) LiveHash(first, last uint64) uint64 {
	sum := uint64(UnknownLive + 1)
	var b [8 + 8]byte
	for topic, removed := range h.Removed {
		if removed >= first {
			binary.BigEndian.PutUint64(b[:], uint64(topic))
			binary.BigEndian.PutUint64(b[8:], min(removed, last))
			sum += xxhash.Sum64(b[:])
		}
	}
	for _, e := range h.Erased.Within(first, last) {
		sum += e.hash()
	}
	return sum
}
