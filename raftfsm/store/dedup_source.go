package store

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

func (s *Store) newKeyFinder() dedup.Finder {
	return dedup.NewFinder(dedup.Config{
		FS: s.fs, CacheBytes: s.opts.KeyCacheBytes, Sizes: s.opts.sizes.Sizes,
		OnMemory: func(used, wanted int64) {
			s.memory.keysUsed.Store(used)
			s.memory.keysWanted.Store(wanted)
		},
		OnLookups: func(keys, extraReads int, extraTime time.Duration) {
			s.memory.keyWaits.add(extraTime)
			s.memory.keys.addReads(extraReads)
			s.memory.keys.addLookups(keys)
		},
	})
}

// lookUpKeys fills in the slots whose keys are stored. The slots must be sorted.
func (t *txn) lookUpKeys(slots []slot) error {
	if err := t.store.limitReplay(t.gen); err != nil {
		return err
	}
	t.sought = t.sought[:0]
	for i := range slots {
		t.sought = append(t.sought, &slots[i].Entry)
	}
	if err := t.lookUpSought(); err != nil || !t.applied.usesEras() {
		return err
	}
	return t.lookUpClosedEras(slots)
}

// lookUpSought fills in the entries of sought whose keys are stored.
func (t *txn) lookUpSought() error {
	err := t.store.keys.LookUp(keySource{t}, t.sought)
	switch {
	case errors.Is(err, oncelog.ErrCorrupt): // view.ReadError would add that a second time
		return err
	case err != nil:
		return view.ReadError(err)
	case t.store.opts.comparesKeys():
		return compareWithPebble(t.gen.db, t.sought)
	}
	return nil
}

// keySource is the database of a transaction, as a [dedup.Source].
type keySource struct{ *txn }

// Pebble implements [dedup.Source]. It bypasses package livedb, because only this goroutine writes dedup keys.
func (k keySource) Pebble() (*pebble.DB, string, *dedup.Files) {
	return k.gen.db.DB, k.gen.dir, k.gen.files
}

// DurableIndex implements [dedup.Source].
func (k keySource) DurableIndex() (uint64, error) {
	durable, _, err := k.store.durableMeta(k.gen, "")
	return durable.Index, err
}

// AppendBlock implements [dedup.Source].
func (k keySource) AppendBlock(dst []dedup.Entry, id uint64) ([]dedup.Entry, error) {
	err := k.gen.blocks.VisitBlock(id, func(b layout.Block) {
		for i, e := range b.Events() {
			neighbor := b.First + uint64(i)
			// Under any other era's number, this node's cache would know a key after the other nodes have dropped it.
			if key, ok := k.store.keyOf(neighbor, k.store.topicIDs[string(e.Topic())], e); ok {
				dst = append(dst, dedup.Entry{Key: key, Value: dedup.Value{ID: neighbor, Payload: e.PayloadHash()}})
			}
		}
	})
	if errors.Is(err, view.ErrRemoved) {
		return dst, nil // the event was removed, but its dedup key is kept
	}
	return dst, err
}

// getStored returns what is stored under a key. It's slower than [dedup.Finder], but any goroutine may call it.
func getStored(db pebble.Reader, k dedup.Key) (dedup.Value, error) {
	key := k.Encode()
	value, err := view.GetIfAny(db, key[:])
	if value == nil || err != nil {
		return dedup.Value{}, err
	}
	return dedup.ParseValue(value)
}

// compareWithPebble panics if a lookup has had another result than Pebble's own. An error won't do, because
// tests with faults expect errors.
func compareWithPebble(db pebble.Reader, entries []*dedup.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	// A Get for each key would open the tables again, and with the race detector, Pebble records a stack trace each time.
	it, err := db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return view.ReadError(err)
	}
	defer func() { _ = it.Close() }() // valueIf reports its errors
	for _, v := range entries {
		key := v.Key.Encode()
		want, err := seekStored(it, key[:])
		if err != nil {
			return err
		}
		if v.Value != want {
			panic(fmt.Sprintf("wrong verdict on key %x: found %+v, but Pebble has %+v", key, v.Value, want))
		}
	}
	return nil
}

// seekStored is [getStored] with an iterator.
func seekStored(it *pebble.Iterator, key []byte) (dedup.Value, error) {
	value, err := valueIf(it.SeekPrefixGE(key), it)
	if value == nil || err != nil {
		return dedup.Value{}, err
	}
	return dedup.ParseValue(value)
}
