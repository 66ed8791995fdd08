package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// The store keeps the [layout.RemovedTimes] of each topic in two records. They tell a month that retention has touched
// from an intact month, after the events and their index entries are gone.
//
//	mw  last u64, least timestamp u64, greatest timestamp u64
//	mo  last u64, end u64
//
// last is the [Removed.Last] that a record was written for. Earlier versions skip one or both keys and don't update them,
// so neither is part of the digest. The end has its own key, because version 0.14.0 takes a longer mw for corruption.

// trimEntries is how many index entries one trim reads, because publishers wait for it.
const trimEntries = 1 << 17

func removedTimesKey(topic uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kindMeta, metaRemovedTimes}, topic)
}

func removedEndKey(topic uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kindMeta, metaRemovedEnd}, topic)
}

// encodeRemoved returns one of the two records.
func encodeRemoved(last uint64, instants ...layout.Instant) []byte {
	b := binary.BigEndian.AppendUint64(nil, last)
	for _, at := range instants {
		b = binary.BigEndian.AppendUint64(b, uint64(at))
	}
	return b
}

// readRemoved reads one of the two records into instants. Without the record, it leaves them alone, and last is 0.
func readRemoved(db pebble.Reader, key []byte, instants ...*layout.Instant) (last uint64, err error) {
	value, err := view.GetIfAny(db, key)
	if err != nil || value == nil {
		return 0, err
	}
	if len(value) != 8+8*len(instants) {
		return 0, fmt.Errorf("%w: times %x of removed events", oncelog.ErrCorrupt, value)
	}
	for i, at := range instants {
		*at = layout.Instant(binary.BigEndian.Uint64(value[8+8*i:]))
	}
	return binary.BigEndian.Uint64(value), nil
}

// readRemovedTimes returns when a topic's removed events happened, as of the last commit.
func readRemovedTimes(db pebble.Reader, blocks *view.DB, id uint32, t *layout.Topic) (layout.RemovedTimes, error) {
	times := layout.RemovedTimes{Span: layout.Never}
	if t.Removed.Last == 0 {
		return times, nil
	}
	lastOfSpan, err := readRemoved(db, removedTimesKey(id), &times.Least, &times.Greatest)
	if err != nil {
		return times, err
	}
	lastOfEnd, err := readRemoved(db, removedEndKey(id), &times.End)
	if err != nil {
		return times, err
	}
	// If a record is behind, an earlier version has removed events without updating it.
	if lastOfSpan < t.Removed.Last {
		times.Span = times.Union(timesBefore(blocks, t.First))
	}
	if lastOfEnd < t.Removed.Last {
		// If the block of the last removed event is gone, the log's oldest block is the nearest one.
		times.End = min(times.Greatest, timesBefore(blocks, max(t.Removed.Last, blocks.Floor())).Greatest)
	}
	return times, nil
}

// timesBefore estimates the timestamps of the events up to a position, without reading them: an event
// rarely happens after it was received. It returns [layout.Always] if it can't read the event at that position.
func timesBefore(blocks *view.DB, id uint64) layout.Span {
	times := layout.Always
	if id > 0 {
		_ = blocks.VisitBlock(id, func(b layout.Block) { times.Greatest = layout.InstantOfNanos(b.ProcessedAt) })
	}
	return times
}

// timesRemovedFrom includes the transaction's own trims, which the database doesn't show yet.
func (d *draft) timesRemovedFrom(id uint32, current *layout.Topic) (layout.RemovedTimes, error) {
	if times, known := d.removedTimes[id]; known {
		return times, nil
	}
	return readRemovedTimes(d.db, d.blocks, id, current)
}

// noteRemovedTimes records the timestamps of the events that a trim is about to remove from a topic.
func (t *txn) noteRemovedTimes(cut *Trim, before *layout.Topic) error {
	times, err := t.timesRemovedFrom(cut.Topic, before)
	if err != nil {
		return err
	}
	trimmed, err := t.timesOfTrim(cut, before)
	if err != nil {
		return err
	}
	times.Span = times.Union(trimmed)
	// The earlier end has no limit if its estimate found no block, so the limit applies to both.
	times.End = min(max(times.End, trimmed.Greatest), t.arrivalOf(cut.Last))
	if t.removedTimes == nil {
		t.removedTimes = make(map[uint32]layout.RemovedTimes)
	}
	t.removedTimes[cut.Topic] = times
	if err := t.batch.Set(removedTimesKey(cut.Topic), encodeRemoved(cut.Last, times.Least, times.Greatest), nil); err != nil {
		return err
	}
	return t.batch.Set(removedEndKey(cut.Topic), encodeRemoved(cut.Last, times.End), nil)
}

// arrivalOf returns the processed_at of an event, which may be from this transaction.
func (t *txn) arrivalOf(id uint64) layout.Instant {
	for _, b := range t.written {
		if b.First <= id && id <= b.Last {
			return layout.InstantOfNanos(b.ProcessedAt)
		}
	}
	return timesBefore(t.blocks, id).Greatest
}

// timesOfTrim returns a span with the timestamps of the events that a trim removes.
func (t *txn) timesOfTrim(cut *Trim, before *layout.Topic) (layout.Span, error) {
	times := layout.Never
	// A trim removes whole blocks, so their entries in the topic index describe exactly its events.
	from, to := layout.TopicKey(cut.Topic, before.Removed.Last+1), layout.TopicKey(cut.Topic, cut.Last+1)
	add := func(value []byte) error {
		e, err := layout.ParseTopicEntry(value)
		times = times.Union(e.Span)
		return err
	}
	complete, err := view.Iterate(t.gen.db, &pebble.IterOptions{LowerBound: from, UpperBound: to},
		func(it *pebble.Iterator) (complete bool, err error) {
			ok := it.First()
			for n := 0; ok && n < trimEntries; n++ {
				if err := add(it.Value()); err != nil {
					return false, err
				}
				ok = it.Next()
			}
			return !ok, nil
		})
	if err != nil {
		return times, err
	}
	committed := t.store.applied.Unique
	// An estimate stands in for the unread entries. It needs a block that is already in the database.
	if !complete {
		times = times.Union(timesBefore(t.blocks, min(cut.Last, committed)))
	}
	// A node that catches up can store and remove an event in the same transaction.
	for r, more := t.batch.Reader(), cut.Last > committed; more; {
		var key, value []byte
		_, key, value, more, err = r.Next()
		if err != nil {
			return times, err
		}
		if more && string(from) <= string(key) && string(key) < string(to) {
			if err := add(value); err != nil {
				return times, err
			}
		}
	}
	return times, nil
}
