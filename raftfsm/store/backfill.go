package store

import (
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Backfill makes a meter count a range of the events that were stored before it was created. The log
// only carries the range. Each node reads the events from its own blocks.
type Backfill struct {
	Meter uint32
	// After and Through are the last position before the range, and the last one in it. For a balance, Through
	// may be beyond the end of the log, to include the events that arrive before the step is applied.
	After, Through uint64
}

// PlanBackfill returns the next step for a meter that isn't ready. bytes is about the size of its events.
func (s *Store) PlanBackfill(m *meter.State, bytes int) (Backfill, error) {
	gen, err := s.borrow()
	if err != nil {
		return Backfill{}, err
	}
	defer s.giveBack()
	step := Backfill{Meter: m.Number, After: m.Cursor, Through: m.Earlier}
	err = s.reads.VisitBlocks(gen.blocks, m.Cursor+1, m.Earlier, func(b layout.Block) (enough bool) {
		bytes -= b.Size()
		// A node that doesn't have the run yet reads a few of its blocks before it skips the others.
		if b.IsRun() {
			bytes -= runCost
		}
		if bytes <= 0 {
			step.Through = min(b.Last(), m.Earlier)
		}
		return bytes <= 0
	})
	return step, err
}

// runCost is how many bytes a run counts for in a step.
const runCost = 4 << 10

// backfill applies a step. It does nothing unless the step continues where the meter has got to, so a
// step that two leaders have proposed counts once.
func (t *meterTxn) backfill(step Backfill) error {
	m := t.find(step.Meter)
	// The meter may have been removed since the step was planned. The events before a new meter may not be in
	// the database yet; all nodes agree on isNew, because the entry that creates a meter ends its
	// transaction. And a cursor that moved back, or beyond Earlier, would count events twice.
	if m == nil || m.isNew || step.After != m.Cursor || step.Through <= m.Cursor || !m.IsCounting() {
		return nil
	}
	if m.IsBalance() {
		return t.build(m, step.Through)
	}
	if step.Through > m.Earlier {
		return nil
	}
	m.Cursor = step.Through
	err := t.reads.VisitBlocks(t.blocks, step.After+1, step.Through, func(b layout.Block) (enough bool) {
		for i, r := range b.Events() {
			// The blocks at both ends may reach outside the range, into events that are counted elsewhere.
			if id := b.First + uint64(i); id > step.After && id <= step.Through {
				t.countEarlier(m, id, r)
			}
		}
		return false
	})
	if err != nil {
		return err
	}
	return t.noteUnseenTimes(&m.State)
}

// countEarlier counts a stored event, unless it's gone at this point of the log. Each node deletes and
// overwrites records at its own pace, so the state decides that, and not whether the record is there.
func (t *meterTxn) countEarlier(m *liveMeter, id uint64, r layout.Record) {
	if !m.Topics.Match(string(r.Topic())) || id <= t.topics.current(t.topics.find(r.Topic())).Removed.Last {
		return
	}
	m.Unseen--
	if t.erased.Has(id) {
		m.Erased++
		return
	}
	r.View(id, &t.event)
	t.read(m, &t.event)
	// An old event wasn't late. Its row would only have expired by now.
	if m.takes && !m.isLate() {
		t.count(m, id)
	}
}
