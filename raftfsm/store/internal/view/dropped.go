package view

import (
	"iter"
	"sync"
)

// droppedEvents knows how far shrinking has come in each topic. A dropped record no longer shows its topic, so
// this tells a scan whether a gap in a block may have been one of its events.
//
// Invariant: no block lacks a record whose id is above its topic's entry in last.
type droppedEvents struct {
	// mu guards last, which is indexed by topic id.
	mu   sync.RWMutex
	last []uint64
}

func (d *droppedEvents) add(topic uint32, id uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.last) <= int(topic) {
		d.last = append(d.last, 0)
	}
	d.last[topic] = max(d.last[topic], id)
}

// MayLack reports whether the blocks may have lost one of the topics' events from first to last, although it was
// still kept at a horizon.
func (db *DB) MayLack(topics iter.Seq[uint32], h *Horizon, first, last uint64) bool {
	d := &db.dropped
	d.mu.RLock()
	defer d.mu.RUnlock()
	for topic := range topics {
		if int(topic) < len(d.last) && max(h.LastRemoved(topic)+1, first) <= min(d.last[topic], last) {
			return true
		}
	}
	return false
}
