package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
)

// Topics returns the number of topics after the last commit.
func (s *Store) Topics() int {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return len(s.topics)
}

// HasTopic reports whether an event of this topic was ever stored.
func (s *Store) HasTopic(name string) bool {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	_, ok := s.topicIDs[name]
	return ok
}

// HasTopicAfter returns what HasTopic will return once these steps are written.
func (s *Store) HasTopicAfter(steps []Step, name string) bool {
	for i := range steps {
		if slices.Contains(steps[i].noticeTopics(), name) {
			return true
		}
		// A hold creates no topic, see stage.
		for rest := steps[i].Records; len(rest) > 0 && steps[i].Holds == nil; {
			r, err := firstRecord(rest)
			if err != nil || string(r.topic()) == name { // Write reports the error
				return true
			}
			rest = rest[len(r):]
		}
	}
	return s.HasTopic(name)
}

// AddTopics adds the topics of encoded events to a set. It stops at a malformed record.
func AddTopics(topics map[string]bool, records []byte) {
	for len(records) > 0 {
		r, err := firstRecord(records)
		if err != nil {
			return
		}
		if !topics[string(r.topic())] { // only an assignment allocates
			topics[string(r.topic())] = true
		}
		records = records[len(r):]
	}
}

// TopicNames returns up to most of the topics that the patterns select, the oldest first. Nil selects
// all topics.
func (s *Store) TopicNames(patterns oncelog.TopicPatterns, most int) (names []string) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for i := 0; i < len(s.topics) && len(names) < most; i++ {
		if name := s.topics[i].name; patterns == nil || patterns.Match(name) {
			names = append(names, name)
		}
	}
	return names
}

// LargestTopics returns the n topics with the most events, the largest first, and the number of all
// topics.
func (s *Store) LargestTopics(n int) (largest []oncelog.TopicStats, all int) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	if n <= 0 {
		return nil, len(s.topics)
	}
	for i := range s.topics {
		t := &s.topics[i]
		// A topic whose events were all refused has an id, but isn't listed.
		if t.count == 0 || len(largest) == n && t.count <= largest[n-1].Count {
			continue
		}
		at, _ := slices.BinarySearchFunc(largest, t.count, func(l oncelog.TopicStats, count uint64) int {
			// Never reporting a match puts a topic after its equals, so the older one wins a tie.
			if l.Count >= count {
				return -1
			}
			return 1
		})
		largest = slices.Insert(largest, at, s.stats(uint32(i)))
		largest = largest[:min(n, len(largest))]
	}
	return largest, len(s.topics)
}

// topic contains what the store knows about a topic. Its id is its index in summary.topics.
type topic struct {
	name string
	// count is how many events were ever stored, and bytes the size of their records. last is the
	// id of the newest event.
	count, bytes, last uint64
	// first is the id of the first event that retention hasn't removed, or 0 if there is none.
	first uint64
	// removed describes the events that retention has removed.
	removed Removed
	// eras is nil unless the topic has had a rule with keep-keys. Once committed, it's never modified. It has an entry of
	// its own, whose hash is erasHash.
	eras     *era.History
	erasHash uint64
}

// expiredKeys returns how many of the stored events have lost their keys.
func (t *topic) expiredKeys() uint64 {
	if t.eras == nil {
		return 0
	}
	return t.eras.Expired
}

// add counts a new event.
func (t *topic) add(id uint64, r rawRecord) {
	t.count++
	t.bytes += uint64(len(r))
	t.last = id
	if t.first == 0 {
		t.first = id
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
func (t *topic) numbers() [topicHeader / 8]*uint64 {
	return [...]*uint64{&t.count, &t.bytes, &t.last, &t.first, &t.removed.Last, &t.removed.Events, &t.removed.Bytes}
}

func (t *topic) encode() []byte {
	b := make([]byte, 0, topicHeader+len(t.name))
	for _, n := range t.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	return append(b, t.name...)
}

func decodeTopic(value []byte) (topic, error) {
	if len(value) <= topicHeader || len(value) > topicHeader+oncelog.MaxNameBytes {
		return topic{}, fmt.Errorf("%w: topic of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	var t topic
	for i, n := range t.numbers() {
		*n = binary.BigEndian.Uint64(value[8*i:])
	}
	t.name = string(value[topicHeader:])
	removedTooMuch := t.removed.Events > t.count || t.removed.Bytes > t.bytes || t.removed.Last > t.last
	// A topic lacks a first event exactly if it keeps none.
	if removedTooMuch || (t.first == 0) != (t.removed.Events == t.count) {
		return topic{}, fmt.Errorf("%w: the numbers of topic %q do not agree", oncelog.ErrCorrupt, t.name)
	}
	return t, nil
}

// hashRemoved returns the hash of what retention has removed, or 0 if it hasn't removed anything.
func (t *topic) hashRemoved() uint64 {
	if t.removed.Last == 0 {
		return 0
	}
	// The numbers before removedAt change with new events, but only a trim updates this hash.
	return xxhash.Sum64(t.encode()[removedAt:])
}

// stats returns a topic's statistics for the API.
func (s *summary) stats(id uint32) oncelog.TopicStats {
	t := &s.topics[id]
	return oncelog.TopicStats{
		Topic: t.name, Count: t.count, LastID: t.last,
		FirstID: t.first, Retained: t.count - t.removed.Events - s.horizon.holes[id], Bytes: t.bytes - t.removed.Bytes,
		ExpiredKeys: t.expiredKeys(), KeyHorizon: keyHorizon(t.eras),
	}
}

// topicEntry is a value in the topic index. It describes one topic's events in one block, and is
// encoded as
//
//	0  u32      events
//	4  u32      length of their records in bytes
//	8  2 × u64  least and greatest timestamp, as instants
type topicEntry struct {
	events, bytes uint32
	span
}

// add adds an event of the topic.
func (e *topicEntry) add(r rawRecord) {
	at := r.instant()
	if e.events == 0 {
		// Starting from the zero span, least would stay 0 whatever the timestamps are.
		e.span = span{at, at}
	}
	e.events++
	e.bytes += uint32(len(r))
	e.least = min(e.least, at)
	e.greatest = max(e.greatest, at)
}

func (e *topicEntry) put(dst []byte) {
	binary.BigEndian.PutUint32(dst, e.events)
	binary.BigEndian.PutUint32(dst[4:], e.bytes)
	binary.BigEndian.PutUint64(dst[8:], uint64(e.least))
	binary.BigEndian.PutUint64(dst[16:], uint64(e.greatest))
}

func parseTopicEntry(value []byte) (topicEntry, error) {
	if len(value) != topicValueLen {
		return topicEntry{}, fmt.Errorf("%w: topic index entry of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	e := topicEntry{events: binary.BigEndian.Uint32(value), bytes: binary.BigEndian.Uint32(value[4:])}
	e.span = span{instant(binary.BigEndian.Uint64(value[8:])), instant(binary.BigEndian.Uint64(value[16:]))}
	if e.events == 0 || e.least > e.greatest {
		return topicEntry{}, fmt.Errorf("%w: topic index entry %x", oncelog.ErrCorrupt, value)
	}
	return e, nil
}

// currentTopicEntry decodes the entry at the iterator's position.
func currentTopicEntry(it *pebble.Iterator) (topicEntry, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return topicEntry{}, err
	}
	return parseTopicEntry(value)
}

// topicTally counts the new events of a transaction by topic.
type topicTally struct {
	// known and ids contain the store's topics. New topics are in fresh and freshIDs until commit.
	known    []topic
	ids      map[string]uint32
	fresh    []string
	freshIDs map[string]uint32

	// perTopic contains an element for each topic id. touched lists the topics that the transaction
	// changes, and inBlock those with events in the current block.
	perTopic []tally
	touched  []uint32
	inBlock  []uint32
}

type tally struct {
	touched bool
	// topic is the topic including the transaction's changes so far.
	topic
	// inBlock describes the topic's events in the current block.
	inBlock topicEntry
}

// reset clears the counts and keeps the buffers.
func (y *topicTally) reset() {
	for _, id := range y.touched {
		y.perTopic[id] = tally{}
	}
	clear(y.freshIDs)
	clear(y.fresh)
	y.known, y.ids = nil, nil
	y.fresh = y.fresh[:0]
	y.touched = y.touched[:0]
	y.inBlock = y.inBlock[:0]
}

// noTopic is not the id of any topic, so no dedup key with it is stored.
const noTopic = math.MaxUint32

// find returns the id of a topic, or noTopic.
func (y *topicTally) find(name []byte) uint32 {
	if id, ok := y.ids[string(name)]; ok {
		return id
	}
	if id, ok := y.freshIDs[string(name)]; ok {
		return id
	}
	return noTopic
}

// create gives a new topic the next id.
func (y *topicTally) create(name []byte) uint32 {
	if y.freshIDs == nil {
		y.freshIDs = make(map[string]uint32)
	}
	id := y.count()
	y.fresh = append(y.fresh, string(name))
	y.freshIDs[y.fresh[len(y.fresh)-1]] = id
	y.touch(id)
	return id
}

// count returns the number of topics.
func (y *topicTally) count() uint32 { return uint32(len(y.known) + len(y.fresh)) }

// current returns a topic with the transaction's changes so far.
func (y *topicTally) current(id uint32) *topic {
	if int(id) < len(y.perTopic) && y.perTopic[id].touched {
		return &y.perTopic[id].topic
	}
	return &y.known[id]
}

// touch returns the tally of a topic, and makes commit write the topic's entry.
func (y *topicTally) touch(id uint32) *tally {
	if n := int(id) + 1; n > len(y.perTopic) {
		y.perTopic = append(y.perTopic, make([]tally, n-len(y.perTopic))...)
	}
	v := &y.perTopic[id]
	if !v.touched {
		v.touched = true
		y.touched = append(y.touched, id)
		if int(id) < len(y.known) {
			v.topic = y.known[id]
		} else {
			v.name = y.fresh[int(id)-len(y.known)]
		}
		if v.eras != nil {
			v.eras = new(*v.eras) // readers still use the original
		}
	}
	return v
}

// add counts one new event.
func (y *topicTally) add(id uint32, event uint64, r rawRecord) {
	v := y.touch(id)
	v.topic.add(event, r)
	if v.inBlock.events == 0 {
		y.inBlock = append(y.inBlock, id)
	}
	v.inBlock.add(r)
}

// endBlock calls yield with the index entries of the current block, in the order in which its
// topics first occurred. Then it resets them.
func (y *topicTally) endBlock(yield func(topic uint32, e topicEntry)) {
	for _, id := range y.inBlock {
		yield(id, y.perTopic[id].inBlock)
		y.perTopic[id].inBlock = topicEntry{}
	}
	y.inBlock = y.inBlock[:0]
}
