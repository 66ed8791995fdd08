package store

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// SurveyFirstEra returns the tally of a topic's first era, which must have ended. It may read all keys of that era, and
// reports its progress (see [OnProgress]). Nodes can get different timestamps, so the result must go through the log.
func (s *Store) SurveyFirstEra(ctx context.Context, topic uint32) (tally era.Tally, err error) {
	gen, err := s.retain()
	if err != nil {
		return tally, err
	}
	defer s.drop(gen)
	t, mayHaveRefusals := s.topicToSurvey(topic)
	greatest, err := gen.greatestTimestamp(ctx, topic, &t)
	tally.Greatest = greatest.Time().UnixNano()
	if err != nil || !mayHaveRefusals {
		return tally, err
	}
	var stored uint64
	progress := func() (string, uint64, uint64) { return "reading the keys", stored, t.Count }
	keys := eraRange(topic)
	bounds := &pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End}
	err = visitEntries(ctx, gen.db, bounds, progress, func(key, value []byte) error {
		v, err := dedup.ParseValue(value)
		if !v.IsRefused() {
			stored++
			return err
		}
		tally.Refused++
		tally.RefusalHash += hashEntry(key, value)
		return nil
	})
	return tally, err
}

func (s *lastCommit) topicToSurvey(id uint32) (_ layout.Topic, mayHaveRefusals bool) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.topics[id], s.applied.meters != 0
}

// DatesAfter returns the greatest timestamp that a survey would find, for each of some topics that has no eras yet and has
// had an event dated after a time.
func (s *Store) DatesAfter(ctx context.Context, topics oncelog.TopicPatterns, after time.Time) (map[string]time.Time, error) {
	gen, err := s.retain()
	if err != nil {
		return nil, err
	}
	defer s.drop(gen)
	dates := make(map[string]time.Time)
	for id, t := range s.topicsWithoutEras(topics) {
		greatest, err := gen.greatestTimestamp(ctx, id, &t)
		if err != nil {
			return nil, err
		}
		if greatest.Time().After(after) {
			dates[t.Name] = greatest.Time().UTC()
		}
	}
	return dates, nil
}

// topicsWithoutEras returns the matching topics that have no eras, by id.
func (s *lastCommit) topicsWithoutEras(patterns oncelog.TopicPatterns) map[uint32]layout.Topic {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	matching := make(map[uint32]layout.Topic)
	for id := range s.topics {
		if t := &s.topics[id]; t.Eras == nil && patterns.Match(t.Name) {
			matching[uint32(id)] = *t
		}
	}
	return matching
}

// greatestTimestamp returns the greatest timestamp that this node knows among a topic's kept and removed events.
func (g *generation) greatestTimestamp(
	ctx context.Context, id uint32, t *layout.Topic,
) (greatest layout.Instant, err error) {
	var events uint64
	progress := func() (string, uint64, uint64) { return "reading the timestamps", events, t.Count }
	bounds := &pebble.IterOptions{LowerBound: layout.TopicKey(id, 0), UpperBound: layout.TopicKey(id, t.Last+1)}
	err = visitEntries(ctx, g.db, bounds, progress, func(_, value []byte) error {
		e, err := layout.ParseTopicEntry(value)
		events += uint64(e.Events)
		greatest = max(greatest, e.Greatest)
		return err
	})
	if err != nil {
		return 0, err
	}
	// The topic is read again, because the index may have lacked events that were removed in the meantime.
	latest, err := getKey(g.db, topicMetaKey(id), layout.DecodeTopic)
	if err != nil {
		return 0, err
	}
	removed, err := readRemovedTimes(g.db, g.blocks, id, &latest)
	// An earlier version has recorded nothing. That must not make the keys permanent, see [era.Adopt].
	if removed.Greatest == layout.Always.Greatest {
		return greatest, err
	}
	return max(greatest, removed.Greatest), err
}
