package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A consumer's shelf has its postponed events. Each key begins with its kind, the consumer's name and a zero byte:
//
//	kind  then               value
//	u     until u64, id u64  attempts uvarint
//	v     id u64             the time of a failure u64, and its reason. A purge only has to compact this kind
//	w                        [shelfTotals], as three u64
//	w     id u64             until u64, attempts uvarint

func shelfKey(kind byte, name string, numbers ...uint64) []byte {
	key := append(append([]byte{kind}, name...), 0)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

func shelfRange(kind byte, name string) pebble.KeyRange {
	return prefixRange(kind, shelfKey(kind, name)[1:])
}

// shelfEntries returns the keys and values of an event on a shelf.
func shelfEntries(name string, e *consumer.Shelved) [][2][]byte {
	dated := binary.AppendUvarint(binary.BigEndian.AppendUint64(nil, e.Until), e.Attempts)
	entries := [][2][]byte{{shelfKey(kindDue, name, e.Until, e.ID), dated[8:]}, {shelfKey(kindPostponed, name, e.ID), dated}}
	if e.Reason != "" {
		failure := append(binary.BigEndian.AppendUint64(nil, uint64(e.FailedAt)), e.Reason...)
		entries = append(entries, [2][]byte{shelfKey(kindReason, name, e.ID), failure})
	}
	return entries
}

// shelfTotals describes a shelf. The digest covers these totals, and through their hash all other entries of the shelf.
type shelfTotals struct {
	// failed counts the events that have a reason.
	events, failed, hash uint64
}

// count adds an entry of an event to the totals, or subtracts it if sign is the two's complement of 1.
func (t *shelfTotals) count(key, value []byte, sign uint64) {
	t.hash += sign * hashEntry(key, value)
	switch key[0] {
	case kindPostponed:
		t.events += sign
	case kindReason:
		t.failed += sign
	}
}

func (t *shelfTotals) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.events), t.failed), t.hash)
}

// decodeShelfTotals returns zero totals for a nil value.
func decodeShelfTotals(value []byte) (shelfTotals, error) {
	switch len(value) {
	case 0:
		return shelfTotals{}, nil
	case 24:
		return shelfTotals{binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:]), binary.BigEndian.Uint64(value[16:])}, nil
	}
	return shelfTotals{}, fmt.Errorf("%w: totals %x of postponed events", oncelog.ErrCorrupt, value)
}

// shelfTxn is a shelf during a transaction, whose batch can't be read.
type shelfTxn struct {
	shelfTotals
	name  string
	batch *pebble.Batch
	// changed has the events that the transaction has written. A removed one is nil.
	changed map[uint64]*consumer.Shelved
	// isEmptied means that the database's events are gone.
	isEmptied bool
}

// move applies one change to a shelf.
func (t *txn) move(m *consumer.Move) error {
	s, err := t.shelfOf(m.Consumer)
	switch {
	case err != nil:
		return err
	case m.RemoveAll:
		return s.empty()
	case m.RemoveFailures:
		return s.removeFailures(t.db)
	case m.Add != nil:
		if err := s.visit(t.db, []uint64{m.Add.ID}, s.remove); err != nil {
			return err
		}
		return s.add(m.Add)
	case m.Clear != nil:
		return s.visit(t.db, m.Clear, s.clearReason)
	}
	return s.visit(t.db, m.Remove, s.remove)
}

// visit calls change for each of the events that is on the shelf.
func (s *shelfTxn) visit(db pebble.Reader, ids []uint64, change func(*consumer.Shelved) error) error {
	if s.events == 0 {
		return nil
	}
	_, err := view.Iterate(db, boundsOf(shelfRange(kindPostponed, s.name)), func(it *pebble.Iterator) (none struct{}, err error) {
		for _, id := range ids {
			e, isChanged := s.changed[id]
			if !isChanged && !s.isEmptied {
				e, err = readShelved(db, it, s.name, id)
			}
			if err == nil && e != nil {
				err = change(e)
			}
			if err != nil {
				break
			}
		}
		return none, err
	})
	return err
}

func (s *shelfTxn) add(e *consumer.Shelved) error {
	s.changed[e.ID] = e
	for _, entry := range shelfEntries(s.name, e) {
		s.count(entry[0], entry[1], 1)
		if err := s.batch.Set(entry[0], entry[1], nil); err != nil {
			return err
		}
	}
	return nil
}

func (s *shelfTxn) remove(e *consumer.Shelved) error {
	s.changed[e.ID] = nil
	for _, entry := range shelfEntries(s.name, e) {
		s.count(entry[0], entry[1], ^uint64(0))
		if err := s.batch.Delete(entry[0], nil); err != nil {
			return err
		}
	}
	return nil
}

func (s *shelfTxn) clearReason(e *consumer.Shelved) error {
	if e.Reason == "" {
		return nil
	}
	if err := s.remove(e); err != nil {
		return err
	}
	cleared := *e
	cleared.Reason = consumer.ClearedReason
	return s.add(&cleared)
}

func (s *shelfTxn) removeFailures(db pebble.Reader) error {
	if s.failed == 0 {
		return nil
	}
	ids, err := view.Iterate(db, boundsOf(shelfRange(kindReason, s.name)), func(it *pebble.Iterator) ([]uint64, error) {
		return readFailures(it, s.name, 0, math.MaxInt), nil
	})
	if err != nil {
		return err
	}
	return s.visit(db, slices.AppendSeq(ids, maps.Keys(s.changed)), func(e *consumer.Shelved) error {
		if e.Reason == "" {
			return nil
		}
		return s.remove(e)
	})
}

func (s *shelfTxn) empty() error {
	s.shelfTotals, s.isEmptied = shelfTotals{}, true
	clear(s.changed)
	for _, kind := range []byte{kindDue, kindReason, kindPostponed} {
		keys := shelfRange(kind, s.name)
		if err := s.batch.DeleteRange(keys.Start, keys.End, nil); err != nil {
			return err
		}
	}
	return nil
}

// shelfOf returns a consumer's shelf. Its totals leave the applied state's hash until writeShelves.
func (t *txn) shelfOf(name string) (*shelfTxn, error) {
	if s := t.shelves[name]; s != nil {
		return s, nil
	}
	key := shelfKey(kindPostponed, name)
	value, err := view.GetIfAny(t.db, key)
	if err != nil {
		return nil, err
	}
	totals, err := decodeShelfTotals(value)
	if err != nil {
		return nil, err
	}
	if value != nil {
		t.applied.meters -= hashEntry(key, value)
	}
	if t.shelves == nil {
		t.shelves = make(map[string]*shelfTxn)
	}
	t.shelves[name] = &shelfTxn{shelfTotals: totals, name: name, batch: t.batch, changed: make(map[uint64]*consumer.Shelved)}
	return t.shelves[name], nil
}

func (t *txn) writeShelves() (err error) {
	for name, s := range t.shelves { // each has its own key, so the order doesn't matter
		key, value := shelfKey(kindPostponed, name), s.encode()
		if s.events == 0 {
			err = t.batch.Delete(key, nil)
		} else {
			t.applied.meters += hashEntry(key, value)
			err = t.batch.Set(key, value, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
