package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// TopicEntry is a value in the topic index. It describes one topic's events in one block, and is
// encoded as
//
//	0  u32      events
//	4  u32      length of their records in bytes
//	8  2 × u64  least and greatest timestamp, as instants
type TopicEntry struct {
	Events, Bytes uint32
	Span
}

// String returns the entry for a report of corruption.
func (e TopicEntry) String() string {
	return fmt.Sprintf("{events:%d bytes:%d span:{least:%d greatest:%d}}", e.Events, e.Bytes, e.Least, e.Greatest)
}

// Add adds an event of the topic.
func (e *TopicEntry) Add(r Record) {
	at := r.Instant()
	if e.Events == 0 {
		// Starting from the zero span, least would stay 0 whatever the timestamps are.
		e.Span = Span{at, at}
	}
	e.Events++
	e.Bytes += uint32(len(r))
	e.Least = min(e.Least, at)
	e.Greatest = max(e.Greatest, at)
}

// Put encodes the entry into [TopicValueLen] bytes.
func (e *TopicEntry) Put(dst []byte) {
	binary.BigEndian.PutUint32(dst, e.Events)
	binary.BigEndian.PutUint32(dst[4:], e.Bytes)
	binary.BigEndian.PutUint64(dst[8:], uint64(e.Least))
	binary.BigEndian.PutUint64(dst[16:], uint64(e.Greatest))
}

// ParseTopicEntry is the inverse of [TopicEntry.Put].
func ParseTopicEntry(value []byte) (TopicEntry, error) {
	if len(value) != TopicValueLen {
		return TopicEntry{}, fmt.Errorf("%w: topic index entry of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	e := TopicEntry{Events: binary.BigEndian.Uint32(value), Bytes: binary.BigEndian.Uint32(value[4:])}
	e.Span = Span{Instant(binary.BigEndian.Uint64(value[8:])), Instant(binary.BigEndian.Uint64(value[16:]))}
	if e.Events == 0 || e.Least > e.Greatest {
		return TopicEntry{}, fmt.Errorf("%w: topic index entry %x", oncelog.ErrCorrupt, value)
	}
	return e, nil
}

// CurrentTopicEntry decodes the entry at the iterator's position.
func CurrentTopicEntry(it *pebble.Iterator) (TopicEntry, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return TopicEntry{}, err
	}
	return ParseTopicEntry(value)
}
