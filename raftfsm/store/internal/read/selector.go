package read

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// fewTopics is how many names and patterns are faster to compare than to look up in a map.
	fewTopics = 8
	// missesPerCache is after how many misses a selector starts over with an empty cache of topics.
	missesPerCache = 16 * ManyTopics
)

// selector decides which events a query selects by time, topic, retention, erasure and names. Lists, scans of blocks
// and scans of columns all ask it, so they can't disagree. The query's range of ids and its conditions are left to
// the caller.
//
// A selector remembers topics, so each goroutine needs its own.
type selector struct {
	oncelog.Query
	// times is the span of the timestamps that may match.
	times layout.Span
	store view.Store
	// horizon determines which events are removed or erased.
	horizon *view.Horizon

	// skipThrough caches the result of lastSkipped for each topic, and topic and through for the latest one.
	skipThrough map[string]uint64
	topic       []byte
	through     uint64
	// misses counts the topics that skipThrough has lacked since it was empty.
	misses int
}

// clone returns a selector for another goroutine.
func (s *selector) clone() selector {
	return selector{Query: s.Query, times: s.times, store: s.store, horizon: s.horizon}
}

// verdict is what a selector says about an event.
type verdict uint8

const (
	skipped verdict = iota
	// selectedButErased is an erased event of the query's topics and times. Totals report their number.
	selectedButErased
	selected
)

// judge returns the verdict on a record. erased is the horizon's set, or the part of it for the record's block.
// [ScanWorker.addBatch] asks the same questions about a batch of columns, in the same order.
func (s *selector) judge(id uint64, r layout.Record, erased *view.ErasedSet) verdict {
	switch {
	// A block that was shrunk has empty records in place of its removed events.
	case len(r) == 0 || !s.isInScope(id, r):
		return skipped
	// This comes before the names, because a purge overwrites them. The count must not depend on whether
	// this node has purged the event yet.
	case erased.Has(id):
		return selectedButErased
	case !s.hasNames(r):
		return skipped
	}
	return selected
}

// isInScope reports whether an event has one of the query's times and topics, and retention has kept it. It also
// works for a record that a purge has overwritten.
func (s *selector) isInScope(id uint64, r layout.Record) bool {
	return s.times.Has(r.Instant()) && (s.skipsNoTopicFrom(id) || id > s.lastSkipped(r.Topic()))
}

// hasNames reports whether the query selects a record's event_id and source.
func (s *selector) hasNames(r layout.Record) bool {
	return (s.EventID == "" || string(r.EventID()) == s.EventID) && (s.Source == "" || s.isSource(r.Source()))
}

func (s *selector) isSource(name []byte) bool { return string(name) == s.Source }

func (s *selector) hasAllTopics() bool { return len(s.Topics) == 0 && s.Allowed == nil }

// skipsNoTopicFrom reports whether lastSkipped is below an id for every topic, which saves looking at the topics.
func (s *selector) skipsNoTopicFrom(id uint64) bool { return s.hasAllTopics() && id > s.horizon.Last }

// lastSkipped returns the id through which the query skips the events of a topic: the last removed event, or the
// highest id if the topic isn't selected.
func (s *selector) lastSkipped(topic []byte) uint64 {
	if string(topic) != string(s.topic) {
		s.topic = append(s.topic[:0], topic...)
		s.through = s.lookUp(topic)
	}
	return s.through
}

// lookUp is lastSkipped for another topic than the latest. It only caches a result that takes many comparisons, or a
// lock of the store.
func (s *selector) lookUp(topic []byte) uint64 {
	if len(s.Topics)+len(s.Allowed) <= fewTopics {
		if !s.selectsTopic(topic) {
			return math.MaxUint64
		}
		if s.horizon.Last <= s.After { // the query's range has no removed events
			return 0
		}
	}
	if through, isKnown := s.skipThrough[string(topic)]; isKnown {
		return through
	}
	through := uint64(math.MaxUint64)
	if s.selectsTopic(topic) {
		through = s.horizon.LastRemoved(s.store.TopicID(topic))
	}
	s.remember(topic, through)
	return through
}

// remember adds a topic to the cache, unless that is full. If even more topics take turns, replacing entries would cost
// more than it saves. But a long log may move on to other topics, so the cache is emptied now and then.
func (s *selector) remember(topic []byte, through uint64) {
	if s.skipThrough == nil || s.misses == missesPerCache {
		s.skipThrough = make(map[string]uint64)
		s.misses = 0
	}
	s.misses++
	if len(s.skipThrough) < ManyTopics {
		s.skipThrough[string(topic)] = through
	}
}

func (s *selector) selectsTopic(name []byte) bool {
	if len(s.Topics) > 0 && !slices.ContainsFunc(s.Topics, func(t string) bool { return string(name) == t }) {
		return false
	}
	return s.Allowed == nil || s.Allowed.Match(string(name))
}
