package store

import (
	"slices"

	"github.com/oncelog/oncelog"
)

// LastMissing returns the last position, up to through, at which an event of the topics may be removed or erased. It
// returns 0 if they have all their events. A read that has ended has missed no event between the result and through.
func (s *lastCommit) LastMissing(topics oncelog.TopicPatterns, through uint64) (last uint64) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for id, removed := range s.horizon.Removed {
		if removed > last && topics.Match(s.topics[id].Name) {
			last = removed
		}
	}
	if last >= through {
		return through
	}
	for _, e := range slices.Backward(s.horizon.Erased.Within(last+1, through)) {
		// The state machine doesn't check the topics of an erasure, so an unknown one may be any.
		if int(e.Topic) >= len(s.topics) || topics.Match(s.topics[e.Topic].Name) {
			return e.ID
		}
	}
	return last
}

// RemovedFrom returns how many events of the topics retention has removed, and the position of the last one.
func (s *lastCommit) RemovedFrom(topics oncelog.TopicPatterns) (events, last uint64) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for i := range s.topics {
		if t := &s.topics[i]; topics.Match(t.Name) {
			events += t.Removed.Events
			last = max(last, t.Removed.Last)
		}
	}
	return events, last
}
