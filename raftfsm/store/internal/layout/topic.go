package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
)

// Topic contains what the store knows about a topic.
type Topic struct {
	Name string
	// Count is how many events were ever stored, and Bytes the size of their records. Last is the
	// id of the newest event.
	Count, Bytes, Last uint64
	// First is the id of the first event that retention hasn't removed, or 0 if there is none.
	First uint64
	// Removed describes the events that retention has removed.
	Removed Removed
	// Eras is nil unless the topic has had a rule with keep-keys. Once committed, it's never modified. It has an entry of
	// its own, whose hash is ErasHash.
	Eras     *era.History
	ErasHash uint64
}

// Removed describes the events that retention has removed from a topic. They are the topic's oldest
// events.
type Removed struct {
	// Last is the id of the last removed event, or 0 if there are none.
	Last uint64
	// Events is the number of removed events, and Bytes the size of their records.
	Events, Bytes uint64
}

// RemovedTimes says when the events happened that retention has removed from a topic.
type RemovedTimes struct {
	// Span contains all their timestamps.
	Span
	// End is like Greatest, but no later than the arrival of the last removed event.
	End Instant
}

// Plausible returns the span up to End. Only this span may fail a read, or one removed event with a timestamp in 2099
// would block all totals until then. It's [Never] if all events are dated after End.
func (r RemovedTimes) Plausible() Span {
	if r.End < r.Least {
		return Never
	}
	return Span{r.Least, r.End}
}

// ExpiredKeys returns how many of the stored events have lost their keys.
func (t *Topic) ExpiredKeys() uint64 {
	if t.Eras == nil {
		return 0
	}
	return t.Eras.Expired
}

// Add counts a new event.
func (t *Topic) Add(id uint64, r Record) {
	t.Count++
	t.Bytes += uint64(len(r))
	t.Last = id
	if t.First == 0 {
		t.First = id
	}
}

// topicHeader is the length of the numbers in an encoded topic. Each is a u64: count, bytes, last
// and first, followed by the last id, number and bytes of the removed events, which start at
// removedAt. The name follows the numbers.
const (
	topicHeader = 7 * 8
	removedAt   = 4 * 8
)

// numbers returns the numeric fields in the order of the encoding.
func (t *Topic) numbers() [topicHeader / 8]*uint64 {
	return [...]*uint64{&t.Count, &t.Bytes, &t.Last, &t.First, &t.Removed.Last, &t.Removed.Events, &t.Removed.Bytes}
}

// Encode returns the topic's value, which doesn't include its eras.
func (t *Topic) Encode() []byte {
	b := make([]byte, 0, topicHeader+len(t.Name))
	for _, n := range t.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	return append(b, t.Name...)
}

// DecodeTopic is the inverse of [Topic.Encode].
func DecodeTopic(value []byte) (Topic, error) {
	if len(value) <= topicHeader || len(value) > topicHeader+oncelog.MaxNameBytes {
		return Topic{}, fmt.Errorf("%w: topic of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	var t Topic
	for i, n := range t.numbers() {
		*n = binary.BigEndian.Uint64(value[8*i:])
	}
	t.Name = string(value[topicHeader:])
	removedTooMuch := t.Removed.Events > t.Count || t.Removed.Bytes > t.Bytes || t.Removed.Last > t.Last
	// A topic lacks a first event exactly if it keeps none.
	if removedTooMuch || (t.First == 0) != (t.Removed.Events == t.Count) {
		return Topic{}, fmt.Errorf("%w: the numbers of topic %q do not agree", oncelog.ErrCorrupt, t.Name)
	}
	return t, nil
}

// HashRemoved returns the hash of what retention has removed, or 0 if it hasn't removed anything.
func (t *Topic) HashRemoved() uint64 {
	if t.Removed.Last == 0 {
		return 0
	}
	// The numbers before removedAt change with new events, but only a trim updates this hash.
	return xxhash.Sum64(t.Encode()[removedAt:])
}
