package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A key is in at most one live era of its topic, because it's only written if all of them lack it.

// closedLookup has the buffers of lookUpClosedEras.
type closedLookup struct {
	eras []closedEra
	keys []closedKey
}

// closedEra is an era with the slots of its topic, from first up to end.
type closedEra struct {
	number     uint32
	first, end int
}

// closedKey is the key that a slot would have in a closed era.
type closedKey struct {
	dedup.Entry
	slot int
}

// closedKeys is how many keys are looked up together. It bounds the memory, however many eras there are.
const closedKeys = 4096

// lookUpClosedEras fills in the slots whose keys are in closed eras, and gives their keys the numbers of those eras.
func (t *txn) lookUpClosedEras(slots []slot) error {
	t.listClosedEras(slots)
	for _, e := range t.closed.eras {
		for i := e.first; i < e.end; i++ {
			if v := &slots[i]; v.ID == 0 {
				key := dedup.Key{Topic: e.number, Hi: v.Hi, Lo: v.Lo}
				t.closed.keys = append(t.closed.keys, closedKey{dedup.Entry{Key: key}, i})
			}
			if len(t.closed.keys) < closedKeys {
				continue
			}
			if err := t.lookUpClosedKeys(slots); err != nil {
				return err
			}
		}
	}
	return t.lookUpClosedKeys(slots)
}

// listClosedEras lists the closed eras of the slots' topics. It sorts them, because the finder needs sorted keys.
func (t *txn) listClosedEras(slots []slot) {
	t.closed.eras = t.closed.eras[:0]
	for first, end := 0, 0; first < len(slots); first = end {
		topic := slots[first].topicID
		for end < len(slots) && slots[end].topicID == topic {
			end++
		}
		if eras := t.erasOf(topic); eras != nil {
			for i := range eras.Closed {
				t.closed.eras = append(t.closed.eras, closedEra{eras.Closed[i].Number, first, end})
			}
		}
	}
	slices.SortFunc(t.closed.eras, func(a, b closedEra) int { return cmp.Compare(a.number, b.number) })
}

// lookUpClosedKeys looks up the keys that were collected, and empties their list.
func (t *txn) lookUpClosedKeys(slots []slot) error {
	keys := t.closed.keys
	t.closed.keys = keys[:0]
	t.sought = t.sought[:0]
	for i := range keys {
		t.sought = append(t.sought, &keys[i].Entry)
	}
	if err := t.lookUpSought(); err != nil {
		return err
	}
	for i := range keys {
		if k := &keys[i]; k.ID != 0 {
			slots[k.slot].Entry = k.Entry
		}
	}
	return nil
}

// keyOf returns the key of a stored event. ok is false if the key has expired, or a purge has overwritten the event_id.
func (s *summary) keyOf(id uint64, topic uint32, r layout.Record) (_ dedup.Key, ok bool) {
	number, isLive := s.topics[topic].Eras.NumberAt(topic, id)
	if !isLive || r.IsBlank() {
		return dedup.Key{}, false
	}
	return dedup.NewKey(number, r.EventID()), true
}

// getFromEras is getStored for an event_id whose key can have any of some numbers.
func getFromEras(db pebble.Reader, numbers []uint32, eventID []byte) (dedup.Entry, error) {
	for _, number := range numbers {
		key := dedup.NewKey(number, eventID)
		if v, err := getStored(db, key); err != nil || v.ID != 0 {
			return dedup.Entry{Key: key, Value: v}, err
		}
	}
	return dedup.Entry{}, nil
}

// erasByName returns a topic's id and eras, or noTopic and nil.
func (s *lastCommit) erasByName(name string) (uint32, *era.History) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	id, exists := s.topicIDs[name]
	if !exists {
		return noTopic, nil
	}
	return id, s.topics[id].Eras
}

// keyNumbers returns each number that the keys of a topic can have.
func (s *Store) keyNumbers(name string) []uint32 {
	id, eras := s.erasByName(name)
	if id == noTopic {
		return nil
	}
	return eras.Numbers(id)
}

// KeyHorizon returns [oncelog.TopicStats.KeyHorizon].
func (s *Store) KeyHorizon(topic string) time.Time {
	_, eras := s.erasByName(topic)
	return keyHorizon(eras)
}

func keyHorizon(eras *era.History) time.Time {
	if !eras.HasHorizon() {
		return time.Time{}
	}
	return time.Unix(0, eras.Horizon).UTC()
}

// ConfirmRetry is [Store.Lookup] for a faulty event, which may only be published because its key is known. That key could
// expire on the way. So ConfirmRetry may set the event's timestamp back to where the horizon would then stop it. In
// that case it also removes the event's limits, which would select the totals of another window.
func (s *Store) ConfirmRetry(e *oncelog.Event) (o Outcome, found bool, err error) {
	_, eras := s.erasByName(e.Topic)
	o, number, err := s.lookUp(e)
	if err != nil || number == noTopic {
		return o, false, err
	}
	if latest, isClosed := eras.LatestIn(number); isClosed && e.Timestamp.After(latest) {
		e.Timestamp = latest
		e.Limits = nil
	}
	return o, true, nil
}
