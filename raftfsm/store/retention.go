package store

import (
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Keep defines which events of a topic retention keeps. It removes events beyond any of the limits,
// but only in whole blocks, so it never keeps less than the limits require.
type Keep struct {
	// Events and Bytes are how many events, and how many bytes of records, are kept. 0 means no
	// limit.
	Events, Bytes uint64
	// From is the id of the first event that is young enough. [Store.FirstSince] returns it.
	From uint64
}

// exceeded reports whether to remove the block that begins with the id first. events and bytes are
// what would be left after it.
func (k *Keep) exceeded(first, events, bytes uint64) bool {
	return first < k.From || k.Events > 0 && events >= k.Events || k.Bytes > 0 && bytes >= k.Bytes
}

// PlanTrims returns the trims for up to most topics that exceed their limits. It calls keep with a
// topic's name to get the limits. Apply the trims in a [Step]. The cost grows with the number of
// topics and the amount of data to remove.
func (s *Store) PlanTrims(ctx context.Context, most int, keep func(topic string) Keep) ([]Trim, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.giveBack()
	var trims []Trim
	for id := uint32(0); len(trims) < most; id++ {
		t, ok := s.topicAt(id)
		if !ok {
			break
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		cut, err := gen.planTrim(ctx, id, &t, keep(t.Name))
		if errors.Is(err, view.ErrRemoved) {
			break // another leader's trim was applied first
		}
		if err != nil {
			return nil, err
		}
		if cut.Last > t.Removed.Last {
			trims = append(trims, cut)
		}
	}
	return trims, nil
}

// topicAt returns a topic by its id.
func (s *lastCommit) topicAt(id uint32) (layout.Topic, bool) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	if int(id) >= len(s.topics) {
		return layout.Topic{}, false
	}
	return s.topics[id], true
}

// planTrim returns the trim for a topic. If there's nothing to remove, its Last is the topic's last
// removed event.
func (g *generation) planTrim(ctx context.Context, id uint32, t *layout.Topic, keep Keep) (cut Trim, err error) {
	cut = Trim{Topic: id, Removed: t.Removed}
	// Removing a block removes at least one event. If that alone is too much, there's nothing to
	// do.
	if t.First == 0 || !keep.exceeded(t.First, t.Count-t.Removed.Events-1, t.Bytes-t.Removed.Bytes-1) {
		return cut, nil
	}
	var last, next uint64 // the last block that is removed and the first one that is kept
	// The index is read after the topic's counters, so it contains all blocks that they count.
	ofTopic := &pebble.IterOptions{LowerBound: layout.TopicKey(id, 0), UpperBound: layout.TopicKey(id+1, 0)}
	_, err = view.Iterate(g.db, ofTopic, func(it *pebble.Iterator) (none struct{}, err error) {
		// The topic's first event may be in the middle of a block, whose entry then has a lower id.
		for ok := it.SeekLT(layout.TopicKey(id, t.First+1)); ok; ok = it.Next() {
			if err := context.Cause(ctx); err != nil {
				return none, err
			}
			_, first, err := layout.ParseTopicKey(it.Key())
			// The counters in t don't include newer blocks, so subtracting those could wrap around.
			if err != nil || first > t.Last {
				return none, err
			}
			if first <= t.Removed.Last {
				return none, view.ErrRemoved // a trim was applied since the counters were read
			}
			e, err := layout.CurrentTopicEntry(it)
			if err != nil {
				return none, err
			}
			events, bytes := cut.Events+uint64(e.Events), cut.Bytes+uint64(e.Bytes)
			if !keep.exceeded(first, t.Count-events, t.Bytes-bytes) {
				next = first
				return none, nil
			}
			cut.Events = events
			cut.Bytes = bytes
			last = first
		}
		return none, nil
	})
	if err != nil || last == 0 {
		return cut, err
	}
	// A trim names exact events, but the index only knows their blocks.
	_, cut.Last, err = g.eventsOf(t.Name, last)
	if err != nil || next == 0 {
		return cut, err
	}
	cut.First, _, err = g.eventsOf(t.Name, next)
	return cut, err
}

// eventsOf returns the ids of a topic's first and last event in the block that begins with at.
func (g *generation) eventsOf(topic string, at uint64) (first, last uint64, err error) {
	err = g.blocks.VisitBlock(at, func(b layout.Block) {
		for i, r := range b.Events() {
			if string(r.Topic()) == topic {
				last = b.First + uint64(i)
				first = cmp.Or(first, last)
			}
		}
	})
	return first, last, err
}

// FirstSince returns the id of the first event that was processed at this time or later, in
// nanoseconds since 1970. If there's no such event, it returns the id that the next event will get.
// Events are processed in the order of their ids. Among removed events, the result may be too low.
func (s *Store) FirstSince(processedAt int64) (uint64, error) {
	gen, err := s.borrow()
	if err != nil {
		return 0, err
	}
	defer s.giveBack()
	r, hi := view.Reader{DB: gen.blocks}, s.LastID()+1
	_, err = r.Over(kindBlock) // from here on, r sees all events below hi, whatever is deleted
	if err != nil {
		return 0, r.Close(err)
	}
	lo := max(1, gen.blocks.Floor())
	for lo < hi {
		b, err := r.Block(lo + (hi-lo)/2)
		if err != nil {
			return 0, r.Close(err)
		}
		if b.ProcessedAt >= processedAt {
			hi = b.First
		} else {
			lo = b.Last() + 1
		}
	}
	return lo, r.Close(nil)
}

// Removed describes the events that retention has removed from a topic.
type Removed = layout.Removed

// Trim removes the oldest events of a topic. Their dedup keys stay, so the events are still
// duplicates if they are published again.
type Trim struct {
	// Topic is the id of the topic.
	Topic uint32
	// Removed describes all removed events after this trim, including those of earlier trims.
	Removed
	// First is the id of the first event that is kept, or 0 if no event is.
	First uint64
}

// trim applies a trim. It does nothing if the trim no longer fits, because the topic has changed
// since [Store.PlanTrims] returned it: another trim has removed as much, or a new event was stored
// although none was to be kept.
func (t *txn) trim(cut Trim) error {
	// All nodes apply the same trim, so a panic over an unknown topic would stop them all.
	if int(cut.Topic) >= len(t.topics.known)+len(t.topics.fresh) {
		return nil
	}
	v := t.topics.touch(cut.Topic)
	keepsNone := cut.First == 0 && cut.Last == v.Last && cut.Events == v.Count && cut.Bytes == v.Bytes
	keepsSome := cut.First > cut.Last && cut.First <= v.Last && cut.Events < v.Count && cut.Bytes < v.Bytes
	if cut.Last <= v.Removed.Last || !keepsNone && !keepsSome {
		return nil
	}
	// This comes before the update, because it needs to know where the previous trim ended.
	if err := t.noteRemovedTimes(&cut, &v.Topic); err != nil {
		return err
	}
	t.others -= v.HashRemoved()
	v.Removed, v.First = cut.Removed, cut.First
	t.others += v.HashRemoved()
	t.trimmed = true
	return nil
}

// currentHorizon returns the horizon of the last commit.
func (s *lastCommit) currentHorizon() *view.Horizon {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.horizon
}

// RemovedEvents returns how many events retention has removed.
func (s *Store) RemovedEvents() uint64 { return s.currentHorizon().RemovedEvents }

// topicID returns the id of a record's topic.
func (s *Store) topicID(r layout.Record) uint32 { return s.idOfTopic(r.Topic()) }

func (s *lastCommit) idOfTopic(name []byte) uint32 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.topicIDs[string(name)]
}
