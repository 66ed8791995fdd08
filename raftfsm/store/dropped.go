package store

import (
	"slices"
	"sync"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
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

// reset assumes the worst of a database that has just been opened: all removed events may be gone.
func (d *droppedEvents) reset(h *horizon) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last = slices.Clone(h.removed)
}

// add records an event. Call it before the block is written without that event.
func (d *droppedEvents) add(topic uint32, id uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.last) <= int(topic) {
		d.last = append(d.last, 0)
	}
	d.last[topic] = max(d.last[topic], id)
}

// mayInclude reports whether an event from first to last may have been dropped, although a plan counts on it.
func (d *droppedEvents) mayInclude(p *plan, now *horizon, first, last uint64) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for topic := range p.trimmable(now) {
		if int(topic) < len(d.last) && max(p.horizon.of(topic)+1, first) <= min(d.last[topic], last) {
			return true
		}
	}
	return false
}

// passRun moves a worker past a run. It returns errRemoved if the run may have absorbed one of the scan's events.
func (k *ScanWorker) passRun(r *reader, b *layout.Block) error {
	c, p := k.scan, &k.scan.plan
	now, last := p.store.currentHorizon(), min(b.Last(), p.hi)
	end := min(last, k.stretch.last)
	if r.gen.dropped.mayInclude(p, now, k.at, end) {
		return errRemoved
	}
	k.at = end + 1
	k.cost += blockCost
	r.visits++
	// Only the later parts know whether the scan wants the events that they have lost.
	if r.gen.dropped.mayInclude(p, now, k.at, last) {
		return nil
	}
	// A run can enclose millions of parts, which no worker needs to take. If another worker interferes, the next
	// part leads here again.
	if taken, part := c.taken.Load(), (last-c.origin())/c.partLength(); taken < part {
		c.taken.CompareAndSwap(taken, part)
	}
	return nil
}
