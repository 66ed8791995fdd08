package store

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

func boundsOf(keys pebble.KeyRange) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End}
}

// readShelved returns an event on a shelf, or nil. The iterator must cover the shelf's keys of kindPostponed.
func readShelved(db pebble.Reader, it *pebble.Iterator, name string, id uint64) (*consumer.Shelved, error) {
	key := shelfKey(kindPostponed, name, id)
	if !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
		return nil, nil
	}
	p, err := parsePostponed(it.Key(), it.Value())
	if err != nil {
		return nil, err
	}
	e := &consumer.Shelved{Postponed: p}
	if p.Attempts == 0 { // it can't have a reason
		return e, nil
	}
	failure, err := view.GetIfAny(db, shelfKey(kindReason, name, id))
	if len(failure) > 8 {
		e.FailedAt, e.Reason = int64(binary.BigEndian.Uint64(failure)), string(failure[8:])
	}
	return e, err
}

// parsePostponed parses an event's entry of kindDue or kindPostponed.
func parsePostponed(key, value []byte) (p consumer.Postponed, err error) {
	_, numbers, _ := bytes.Cut(key, []byte{0})
	attempts := value
	switch {
	case key[0] == kindDue && len(numbers) == 16:
		p.Place = consumer.Place{Until: binary.BigEndian.Uint64(numbers), ID: binary.BigEndian.Uint64(numbers[8:])}
	case key[0] == kindPostponed && len(numbers) == 8 && len(value) > 8:
		p.Place = consumer.Place{Until: binary.BigEndian.Uint64(value), ID: binary.BigEndian.Uint64(numbers)}
		attempts = value[8:]
	default:
		return p, fmt.Errorf("%w: postponed event %x", oncelog.ErrCorrupt, key)
	}
	p.Attempts, _ = binary.Uvarint(attempts)
	return p, nil
}

// readShelf calls read with an iterator over some keys of a shelf.
func readShelf[T any](s *Store, keys pebble.KeyRange, read func(pebble.Reader, *pebble.Iterator) (T, error)) (none T, _ error) {
	gen, err := s.borrow()
	if err != nil {
		return none, err
	}
	defer s.genMu.RUnlock()
	return view.Iterate(gen.db, boundsOf(keys), func(it *pebble.Iterator) (T, error) { return read(gen.db, it) })
}

// Shelved returns one of a consumer's postponed events, or nil if the event isn't postponed.
func (s *Store) Shelved(name string, id uint64) (*consumer.Shelved, error) {
	return readShelf(s, shelfRange(kindPostponed, name), func(db pebble.Reader, it *pebble.Iterator) (*consumer.Shelved, error) {
		return readShelved(db, it, name, id)
	})
}

// CountShelved returns how many events a consumer has postponed, and how many of them are there because they have failed.
func (s *Store) CountShelved(name string) (all, failed uint64, err error) {
	totals, err := readShelf(s, shelfRange(kindPostponed, name), func(db pebble.Reader, _ *pebble.Iterator) (shelfTotals, error) {
		value, err := view.GetIfAny(db, shelfKey(kindPostponed, name))
		if err != nil {
			return shelfTotals{}, err
		}
		return decodeShelfTotals(value)
	})
	return totals.events, totals.failed, err
}

// ShelvedFailures returns the positions of up to most of a consumer's postponed events that have failed, after a position.
func (s *Store) ShelvedFailures(name string, after uint64, most int) ([]uint64, error) {
	return readShelf(s, shelfRange(kindReason, name), func(_ pebble.Reader, it *pebble.Iterator) ([]uint64, error) {
		return readFailures(it, name, after, most), nil
	})
}

func readFailures(it *pebble.Iterator, name string, after uint64, most int) (ids []uint64) {
	for ok := it.SeekGE(shelfKey(kindReason, name, after+1)); ok && len(ids) < most; ok = it.Next() {
		ids = append(ids, binary.BigEndian.Uint64(it.Key()[len(it.Key())-8:]))
	}
	return ids
}

// VisitShelf calls visit with a consumer's postponed events starting at a place, sorted by date. visit must not use the store.
func (s *Store) VisitShelf(name string, from consumer.Place, visit func(consumer.Postponed) (more bool)) error {
	return s.visitShelf(shelfKey(kindDue, name, from.Until, from.ID), shelfRange(kindDue, name), visit)
}

// VisitShelfByID is like [Store.VisitShelf] for the events after a position, sorted by position.
func (s *Store) VisitShelfByID(name string, after uint64, visit func(consumer.Postponed) (more bool)) error {
	return s.visitShelf(shelfKey(kindPostponed, name, after+1), shelfRange(kindPostponed, name), visit)
}

func (s *Store) visitShelf(from []byte, keys pebble.KeyRange, visit func(consumer.Postponed) (more bool)) error {
	_, err := readShelf(s, keys, func(_ pebble.Reader, it *pebble.Iterator) (none struct{}, _ error) {
		for ok := it.SeekGE(from); ok; ok = it.Next() {
			p, err := parsePostponed(it.Key(), it.Value())
			if err != nil || !visit(p) {
				return none, err
			}
		}
		return none, nil
	})
	return err
}
