package store

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Topics returns the number of topics after the last commit.
func (s *lastCommit) Topics() int {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return len(s.topics)
}

// HasTopic reports whether an event of this topic was ever stored.
func (s *lastCommit) HasTopic(name string) bool {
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
			r, err := layout.FirstRecord(rest)
			if err != nil || string(r.Topic()) == name { // Write reports the error
				return true
			}
			rest = rest[len(r):]
		}
	}
	return s.HasTopic(name)
}

// TopicNames returns up to most of the topics that the patterns select, the oldest first. Nil selects
// all topics.
func (s *lastCommit) TopicNames(patterns oncelog.TopicPatterns, most int) (names []string) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for i := 0; i < len(s.topics) && len(names) < most; i++ {
		if name := s.topics[i].Name; patterns == nil || patterns.Match(name) {
			names = append(names, name)
		}
	}
	return names
}

// LargestTopics returns the n topics with the most events, the largest first, and the number of all
// topics.
func (s *lastCommit) LargestTopics(n int) (largest []oncelog.TopicStats, all int) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	if n <= 0 {
		return nil, len(s.topics)
	}
	for i := range s.topics {
		t := &s.topics[i]
		// A topic whose events were all refused has an id, but isn't listed.
		if t.Count == 0 || len(largest) == n && t.Count <= largest[n-1].Count {
			continue
		}
		at, _ := slices.BinarySearchFunc(largest, t.Count, func(l oncelog.TopicStats, count uint64) int {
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

// stats returns a topic's statistics for the API.
func (s *summary) stats(id uint32) oncelog.TopicStats {
	t := &s.topics[id]
	return oncelog.TopicStats{
		Topic: t.Name, Count: t.Count, LastID: t.Last,
		FirstID: t.First, Retained: t.Count - t.Removed.Events - s.horizon.Holes[id], Bytes: t.Bytes - t.Removed.Bytes,
		ExpiredKeys: t.ExpiredKeys(), KeyHorizon: keyHorizon(t.Eras),
	}
}

// topicTally counts the new events of a transaction by topic.
type topicTally struct {
	// known and ids contain the store's topics. New topics are in fresh and freshIDs until commit.
	known    []layout.Topic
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
	// Topic is the topic including the transaction's changes so far.
	layout.Topic
	// inBlock describes the topic's events in the current block.
	inBlock layout.TopicEntry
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
func (y *topicTally) current(id uint32) *layout.Topic {
	if int(id) < len(y.perTopic) && y.perTopic[id].touched {
		return &y.perTopic[id].Topic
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
			v.Topic = y.known[id]
		} else {
			v.Name = y.fresh[int(id)-len(y.known)]
		}
		if v.Eras != nil {
			v.Eras = new(*v.Eras) // readers still use the original
		}
	}
	return v
}

// add counts one new event.
func (y *topicTally) add(id uint32, event uint64, r layout.Record) {
	v := y.touch(id)
	v.Topic.Add(event, r)
	if v.inBlock.Events == 0 {
		y.inBlock = append(y.inBlock, id)
	}
	v.inBlock.Add(r)
}

// endBlock calls yield with the index entries of the current block, in the order in which its
// topics first occurred. Then it resets them.
func (y *topicTally) endBlock(yield func(topic uint32, e layout.TopicEntry)) {
	for _, id := range y.inBlock {
		yield(id, y.perTopic[id].inBlock)
		y.perTopic[id].inBlock = layout.TopicEntry{}
	}
	y.inBlock = y.inBlock[:0]
}
