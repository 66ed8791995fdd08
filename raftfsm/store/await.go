package store

import (
	"context"
	"sync"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Await waits until an event with an id above after is stored in one of the topics, or in any topic
// if none is given, or until ctx ends. It returns the id of the newest event at that time, and
// whether there is such an event. Events can return all events up to that id.
//
// A store that closes or fails wakes nobody, so the caller must limit the wait with ctx.
func (s *Store) Await(ctx context.Context, topics []string, after uint64) (last uint64, found bool) {
	woken := make(chan struct{}, 1)
	keys := sleeperKeys(topics)
	// Register before the first check, or a commit between the check and the wait would wake nobody.
	s.sleepers.add(keys, woken)
	defer s.sleepers.remove(keys, woken)
	for {
		last, found = s.newest(topics, after)
		if found || ctx.Err() != nil {
			return last, found
		}
		select {
		case <-woken:
		case <-ctx.Done():
		}
	}
}

// newest returns the id of the newest event. found reports whether one of the topics, or any topic
// if none is given, has an event with an id above after.
func (s *lastCommit) newest(topics []string, after uint64) (last uint64, found bool) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	found = len(topics) == 0 && s.applied.Unique > after
	for _, name := range topics {
		id, known := s.topicIDs[name]
		found = found || known && s.topics[id].Last > after
	}
	return s.applied.Unique, found
}

// sleepers contains the readers that are waiting in Await.
type sleepers struct {
	// mu guards byTopic.
	mu sync.Mutex
	// byTopic contains the channels of the readers that wait for events of a topic. Under anyTopic,
	// it contains the channels of the readers that every event wakes. Each channel has room for one
	// signal.
	byTopic map[string]map[chan<- struct{}]struct{}
}

// anyTopic isn't a valid topic name.
const anyTopic = ""

// sleeperTopics limits the memory that a reader needs. A reader that waits for more topics is woken
// by every event.
const sleeperTopics = 16

// sleeperKeys returns the keys in sleepers.byTopic for a reader that waits for events of the
// topics.
func sleeperKeys(topics []string) []string {
	if len(topics) == 0 || len(topics) > sleeperTopics {
		return []string{anyTopic}
	}
	return topics
}

func (s *sleepers) add(keys []string, woken chan<- struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTopic == nil {
		s.byTopic = make(map[string]map[chan<- struct{}]struct{})
	}
	for _, key := range keys {
		if s.byTopic[key] == nil {
			s.byTopic[key] = make(map[chan<- struct{}]struct{})
		}
		s.byTopic[key][woken] = struct{}{}
	}
}

func (s *sleepers) remove(keys []string, woken chan<- struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		delete(s.byTopic[key], woken)
		if len(s.byTopic[key]) == 0 {
			delete(s.byTopic, key)
		}
	}
}

// wakeFor wakes the readers that wait for new events of the topics with some ids. It never waits for a reader.
func (s *sleepers) wakeFor(ids []uint32, topics []layout.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byTopic) == 0 {
		return
	}
	for _, id := range ids {
		// A topic may only have been trimmed. Waking its readers does no harm, because Await checks again.
		s.wake(topics[id].Name)
	}
	s.wake(anyTopic)
}

// wakeAll wakes all readers, because the whole state was replaced.
func (s *sleepers) wakeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.byTopic {
		s.wake(key)
	}
}

func (s *sleepers) wake(key string) {
	// A commit must not wait for a reader. If the channel is full, its reader will look again anyway.
	for woken := range s.byTopic[key] {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
}
