package store

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A balance depends on the order of its events, so it can't count new events next to earlier ones, as a plain meter
// does. While it's being built, it only reads blocks. The step that reaches the end of the log makes it live.

// startBalance sets the counts of a new balance with statements.
func (t *meterTxn) startBalance(m *liveMeter) {
	if m.After != nil {
		m.Cursor = min(*m.After, m.Earlier)
	}
	m.Progress = meter.Progress{Phase: meter.Building, Start: m.Cursor, Last: m.Cursor}
	t.updatePhase(m)
}

// updatePhase ends the building of a balance if it has read all events, or never can.
func (t *meterTxn) updatePhase(m *liveMeter) {
	m.Earlier = t.applied.Unique
	if m.Cursor == m.Earlier {
		m.Progress.Phase = meter.Live
		return
	}
	topics := m.AllTopics()
	for id := range t.topics.count() {
		// Each node deletes records at its own pace, so the state decides, and not whether they are still there.
		if topic := t.topics.current(id); topic.Removed.Last > m.Cursor && topics.Match(topic.Name) {
			m.Progress.Phase = meter.Failed
		}
	}
}

// build counts the events after a balance's cursor, up to a position or the end of the log.
func (t *meterTxn) build(m *liveMeter, through uint64) error {
	t.updatePhase(m)
	if m.Progress.Phase != meter.Building {
		return nil
	}
	after := m.Cursor
	m.Cursor = min(through, m.Earlier)
	count := func(b layout.Block) (enough bool) {
		for i, r := range b.Events() {
			if id := b.First + uint64(i); id > after && id <= m.Cursor {
				t.countStored(m, id, r, time.Unix(0, b.ProcessedAt))
			}
		}
		return false
	}
	// Nodes divide the log into transactions differently, so the newest blocks may be in either place.
	if err := t.reads.VisitBlocks(t.blocks, after+1, min(m.Cursor, t.committed), count); err != nil {
		return err
	}
	if err := t.visitOwnBlocks(count); err != nil {
		return err
	}
	t.updatePhase(m)
	return nil
}

// visitOwnBlocks is [read.Log.VisitBlocks] for the blocks that the transaction has yet to commit.
func (t *meterTxn) visitOwnBlocks(visit func(layout.Block) (enough bool)) error {
	writes := t.batch.Reader()
	for {
		_, key, value, ok, err := writes.Next()
		if !ok {
			return err
		}
		if key[0] != kindBlock {
			continue
		}
		first, err := layout.ParseBlockKey(key)
		if err != nil {
			return err
		}
		b, err := layout.DecodeBlock(first, value)
		if err != nil {
			return err
		}
		if enough := visit(b); enough {
			return nil
		}
	}
}

// countStored does for one balance what [meterTxn.admit] did for the live ones when the event was stored.
func (t *meterTxn) countStored(m *liveMeter, id uint64, r layout.Record, processedAt time.Time) {
	if !m.hasTopic(r.Topic()) {
		return
	}
	if t.erased.Has(id) {
		m.Erased++
		m.advance(id, processedAt)
		return
	}
	r.View(0, &t.event)
	t.read(m, &t.event)
	t.count(m, id)
	t.book(m, id, processedAt)
}
