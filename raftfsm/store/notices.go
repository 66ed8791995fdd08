package store

import (
	"slices"

	"github.com/oncelog/oncelog/raftfsm/internal/notice"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A batch's notices follow its events, in the same Pebble batch, so no crash can separate them. They are outside its range
// of ids, because a retry of the batch is told that it has stored those.

// notices is the part of a [meterTxn] that concerns notices.
type notices struct {
	// queued has the notices of the current batch, which have no slots yet.
	queued []stagedEvent
	// stamp is the [Step.Stamp] of the current batch.
	stamp int64
	// figures, payload and record are buffers.
	figures         []notice.Figures
	payload, record []byte
}

// queueNotice adds the notice for a crossing to those of the current batch.
func (t *meterTxn) queueNotice(reader *notice.Reader, c *notice.Crossing) {
	n := &t.notices
	e := reader.Notice(c, n.payload[:0])
	n.payload = e.Payload
	n.record = AppendRecord(n.record[:0], &e)
	record := layout.Record(slices.Clone(n.record))
	n.queued = append(n.queued, stagedEvent{record: record, topic: t.topics.find(record.Topic())})
}

// storeNotices stores the queued notices. Unlike a publisher's event, a notice is never too old for its topic's keys,
// because its cause was new. Meters count it, but it causes no further notice.
func (t *txn) storeNotices(processedAt int64) error {
	queued := t.meters.notices.queued
	if len(queued) == 0 {
		return nil
	}
	t.meters.notices.queued = nil
	if err := t.lookUpNotices(queued); err != nil {
		return err
	}
	t.meters.expect(queued, false)
	for i, e := range queued {
		// Someone has published an event with this key, such as a saved copy of the notice.
		if t.slots[e.slot].ID != 0 {
			continue
		}
		t.applied.add(Counters{Received: 1, Unique: 1})
		id := t.applied.Unique
		t.meters.settle(e) // a key that has an outcome can't have a hold
		t.meters.measure(e.record)
		for _, m := range t.meters.all {
			t.meters.enter(m, id, processedAt)
		}
		t.storeEvent(id, e, processedAt)
		queued[i].record = nil // or a flood of notices would be in memory twice
	}
	t.closeBlock(processedAt)
	return nil
}

// lookUpNotices gives each notice a slot, and looks up the keys that are new to the transaction.
func (t *txn) lookUpNotices(queued []stagedEvent) error {
	keys := make([]stagedKey, len(queued))
	for i, e := range queued {
		keys[i] = stagedKey{t.newKey(e.topic, e.record), uint32(i)}
	}
	slices.SortFunc(keys, compareStaged)
	firstNew := len(t.slots)
	t.slots = slices.Grow(t.slots, len(keys))
	for _, k := range keys {
		e := &queued[k.event]
		e.slot = t.slotForNotice(k, e.topic)
	}
	return t.lookUpKeys(t.slots[firstNew:])
}

// slotForNotice returns the transaction's slot for a key, and adds it if necessary. The database shows nothing of this
// transaction. So with two slots, whether a key is stored twice would depend on how a node divides the log.
func (t *txn) slotForNotice(k stagedKey, topic uint32) uint32 {
	if i, isStaged := slices.BinarySearchFunc(t.keys, k, compareStaged); isStaged {
		return t.events[t.keys[i].event].slot
	}
	if known, exists := t.noticeSlots[k.Key]; exists {
		return known
	}
	if t.noticeSlots == nil {
		t.noticeSlots = make(map[dedup.Key]uint32)
	}
	added := uint32(len(t.slots))
	t.noticeSlots[k.Key] = added
	t.slots = append(t.slots, slot{Entry: dedup.Entry{Key: k.Key}, topicID: topic})
	return added
}
