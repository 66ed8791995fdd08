package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// This file stores each topic's [era.History], and applies its changes to the dedup keys. Package era has the rules.

// EraStep changes the eras of topics. Only the last step of a Write may have one, because all keys are looked up before
// the first step.
type EraStep struct {
	// HasNewRules gives eras to the topics whose keys can now expire. It needs the version for eras.
	HasNewRules bool
	Changes     []era.Change
}

// IsZero reports whether the step changes nothing.
func (e *EraStep) IsZero() bool { return !e.HasNewRules && len(e.Changes) == 0 }

var errErasNotLast = errors.New("eras changed before the last step of a write")

func erasKey(topic uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kindMeta, metaEras}, topic)
}

// eraRange returns the range of an era's dedup keys. Both bounds have the era's number.
func eraRange(number uint32) pebble.KeyRange {
	start := binary.BigEndian.AppendUint32([]byte{kindDedup}, number)
	return pebble.KeyRange{Start: start, End: slices.Concat(start, bytes.Repeat([]byte{0xff}, dedup.KeyLen))}
}

// readEras adds the stored eras to the summary's topics.
func (s *summary) readEras(it *pebble.Iterator) error {
	s.nextEra = era.FirstNumber
	prefix := []byte{kindMeta, metaEras}
	for ok := it.SeekGE(prefix); ok && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
		id := it.Key()[len(prefix):]
		if len(id) != 4 || binary.BigEndian.Uint32(id) >= uint32(len(s.topics)) || !s.applied.usesEras() {
			return fmt.Errorf("%w: key %x of a topic's eras", oncelog.ErrCorrupt, it.Key())
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		t := &s.topics[binary.BigEndian.Uint32(id)]
		if t.Eras, err = era.Decode(value, t.Count); err != nil {
			return fmt.Errorf("%w: topic %q: %w", oncelog.ErrCorrupt, t.Name, err)
		}
		t.ErasHash = hashEntry(it.Key(), value)
		s.others += t.ErasHash
		// A current era is never dropped, so one of them has the highest number so far.
		s.nextEra = max(s.nextEra, t.Eras.Current.Number+1)
	}
	return it.Error()
}

// writeEras adds the eras of a topic that the transaction has touched to the Pebble batch.
func (t *txn) writeEras(id uint32, touched *layout.Topic) error {
	if touched.Eras == nil {
		return nil
	}
	key := erasKey(id)
	t.encodedEras = touched.Eras.AppendTo(t.encodedEras[:0])
	t.others -= touched.ErasHash
	touched.ErasHash = hashEntry(key, t.encodedEras)
	t.others += touched.ErasHash
	return t.batch.Set(key, t.encodedEras, nil)
}

// erasOf returns the eras of a topic, or nil. To change them, touch the topic first.
func (t *txn) erasOf(topic uint32) *era.History {
	if !t.applied.usesEras() || topic == noTopic {
		return nil
	}
	return t.topics.current(topic).Eras
}

// createTopic gives a new topic its id, and its first era if its keys can expire.
func (t *txn) createTopic(name []byte, step *Step) uint32 {
	id := t.topics.create(name)
	if step.Rule != nil && step.Rule(string(name)).KeepKeys > 0 {
		t.topics.touch(id).Eras = era.New(id)
	}
	return id
}

// addToEra records the new key of an event in its topic's current era, if there is one.
func (t *txn) addToEra(e stagedEvent, v *slot) {
	if t.erasOf(e.topic) == nil {
		return
	}
	current := &t.topics.touch(e.topic).Eras.Current
	if !v.IsRefused() {
		current.AddEvent(e.record.Timestamp())
		return
	}
	key := v.Key.Encode()
	var value [dedup.ValueLen]byte
	v.Value.Put(value[:])
	current.AddRefusal(e.record.Timestamp(), hashEntry(key[:], value[:]))
}

// changeEras applies a step's [EraStep].
func (t *txn) changeEras(step *Step) error {
	if step.Eras.HasNewRules {
		for id := range t.topics.count() {
			if topic := t.topics.current(id); topic.Eras == nil && step.Rule(topic.Name).KeepKeys > 0 {
				t.topics.touch(id).Eras = era.Adopt(id, topic.Count, step.ProcessedAt)
			}
		}
	}
	for _, c := range step.Eras.Changes {
		if err := t.changeEra(c, step); err != nil {
			return err
		}
	}
	return nil
}

func (t *txn) changeEra(c era.Change, step *Step) error {
	// All nodes apply the same change, so a panic over an unknown topic would stop them all.
	if c.Topic >= t.topics.count() || t.erasOf(c.Topic) == nil {
		return nil
	}
	topic := t.topics.touch(c.Topic)
	// Someone may have corrected the rule since the leader planned the change.
	if rule := step.Rule(topic.Name); rule.KeepKeys != c.Keep || rule.Resting {
		return nil
	}
	t.hasChangedEras = true
	now := era.Moment{Tick: step.Tick, Last: t.applied.Unique, FirstKept: topic.First}
	switch c.Action {
	case era.End:
		topic.Eras.End(c, now, t.nextEra)
		t.nextEra = max(t.nextEra, topic.Eras.Current.Number+1)
	case era.Survey:
		topic.Eras.Survey(c)
	case era.Drop:
		if dropped, ok := topic.Eras.Drop(c, now); ok {
			return t.deleteKeys(&dropped)
		}
	}
	return nil
}

// deleteKeys deletes the keys of a dropped era. The finder may still know them, but is never asked for them again.
func (t *txn) deleteKeys(e *era.Era) error {
	t.applied.meters -= e.RefusalHash
	keys := eraRange(e.Number)
	// Without a scope, noteRefusals has written nothing.
	if e.Refused > 0 && t.meters.scopes.Last > 0 {
		if err := t.batch.DeleteRange(refusalKeyOf(keys.Start), refusalKeyOf(keys.End), nil); err != nil {
			return err
		}
	}
	return t.batch.DeleteRange(keys.Start, keys.End, nil)
}

// UsesEras reports whether the store has had a rule that lets keys expire, or has a later version.
func (s *lastCommit) UsesEras() bool {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.applied.usesEras()
}

// Eras returns the topics that have eras, without a Tick. The caller must not modify their histories.
func (s *lastCommit) Eras() (topics []era.Topic) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for id := range s.topics {
		if t := &s.topics[id]; t.Eras != nil {
			now := era.Moment{Last: s.applied.Unique, FirstKept: t.First}
			topics = append(topics, era.Topic{ID: uint32(id), Name: t.Name, History: t.Eras, Moment: now})
		}
	}
	return topics
}
