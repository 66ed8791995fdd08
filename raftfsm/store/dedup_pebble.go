package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// durableKeys asks Pebble for keys in its tables, as they were at the first lookup. It skips the
// memtables, because recentKeys contains their keys.
type durableKeys struct {
	gen *generation
	it  *pebble.Iterator
}

// find returns what is stored under k. It's fastest if keys are looked up in order.
func (d *durableKeys) find(k dedupKey) (stored, error) {
	if d.it == nil {
		onDisk := keysOf(kindDedup)
		// By default, Pebble skips the last level's filters, and would read a table block for an absent key.
		onDisk.OnlyReadGuaranteedDurable, onDisk.UseL6Filters = true, true
		var err error
		if d.it, err = d.gen.db.NewIter(onDisk); err != nil {
			return stored{}, err
		}
	}
	key := k.encode()
	if !d.it.SeekPrefixGE(key[:]) {
		return stored{}, d.it.Error()
	}
	value, err := d.it.ValueAndErr()
	if err != nil {
		return stored{}, err
	}
	return parseStored(value)
}

// close closes the iterator. It joins err, the error of the last lookup, with the iterator's own
// error.
func (d *durableKeys) close(err error) error {
	if d.it != nil {
		err = errors.Join(err, d.it.Close())
	}
	return readError(err)
}

// getStored returns what is stored under a key. It's slower than [keyFinder], but any goroutine may call it.
func getStored(db pebble.Reader, k dedupKey) (stored, error) {
	key := k.encode()
	value, err := getIfAny(db, key[:])
	if value == nil || err != nil {
		return stored{}, err
	}
	return parseStored(value)
}

// compareWithPebble panics if a lookup has had another result than Pebble's own. An error won't do, because
// tests with faults expect errors.
func compareWithPebble(db pebble.Reader, slots []slot) error {
	for _, v := range slots {
		want, err := getStored(db, v.key)
		if err != nil {
			return err
		}
		if v.stored != want {
			panic(fmt.Sprintf("wrong verdict on key %x: found %+v, but Pebble has %+v", v.key.encode(), v.stored, want))
		}
	}
	return nil
}
