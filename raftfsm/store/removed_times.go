package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// removedTimes is the span of the timestamps of a topic's removed events. It tells a month that
// retention has touched from an intact month, after the events and their index entries are gone.
//
// Only a warning and [Store.SurveyFirstEra] depend on it. Earlier versions skip its key and don't update it,
// so it isn't part of the digest.
//
//	 0  u64  last
//	 8  u64  least timestamp
//	16  u64  greatest timestamp
type removedTimes struct {
	// last is the [Removed.Last] that the span was written for.
	last uint64
	layout.Span
}

const (
	removedTimesLen = 3 * 8
	// trimEntries is how many index entries one trim reads, because publishers wait for it.
	trimEntries = 1 << 17
)

func removedTimesKey(topic uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kindMeta, metaRemovedTimes}, topic)
}

func (r removedTimes) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, r.last)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(r.Least)), uint64(r.Greatest))
}

// readRemovedTimes returns a span with the timestamps of a topic's removed events, as of the last commit.
func readRemovedTimes(db pebble.Reader, blocks *view.DB, id uint32, t *layout.Topic) (layout.Span, error) {
	if t.Removed.Last == 0 {
		return layout.Never, nil
	}
	value, closer, err := db.Get(removedTimesKey(id))
	// An earlier version has removed the events without recording their times.
	if errors.Is(err, pebble.ErrNotFound) {
		return timesBefore(blocks, t.First), nil
	}
	if err != nil {
		return layout.Always, view.ReadError(err)
	}
	defer func() { _ = closer.Close() }() // only releases memory
	if len(value) != removedTimesLen {
		return layout.Always, fmt.Errorf("%w: times %x of removed events", oncelog.ErrCorrupt, value)
	}
	known := layout.Span{
		Least:    layout.Instant(binary.BigEndian.Uint64(value[8:])),
		Greatest: layout.Instant(binary.BigEndian.Uint64(value[16:])),
	}
	if binary.BigEndian.Uint64(value) < t.Removed.Last { // an earlier version has removed more since
		return known.Union(timesBefore(blocks, t.First)), nil
	}
	return known, nil
}

// timesBefore estimates the timestamps of the events up to a position, without reading them: an event
// rarely happens after it was received. It returns [layout.Always] if it can't read the event at that position.
func timesBefore(blocks *view.DB, id uint64) layout.Span {
	times := layout.Always
	if id > 0 {
		_ = blocks.VisitBlock(id, func(b layout.Block) { times.Greatest = layout.InstantOf(time.Unix(0, b.ProcessedAt)) })
	}
	return times
}

// timesRemovedFrom includes the transaction's own trims, which the database doesn't show yet.
func (d *draft) timesRemovedFrom(id uint32, current *layout.Topic) (layout.Span, error) {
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
		return err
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
			return err
		}
		if more && string(from) <= string(key) && string(key) < string(to) {
			if err := add(value); err != nil {
				return err
			}
		}
	}
	if t.removedTimes == nil {
		t.removedTimes = make(map[uint32]layout.Span)
	}
	t.removedTimes[cut.Topic] = times
	return t.batch.Set(removedTimesKey(cut.Topic), removedTimes{cut.Last, times}.encode(), nil)
}
