package dedup

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// durableKeys asks Pebble for keys in its tables, as they were at the first lookup. It skips the
// memtables, because recentKeys contains their keys.
type durableKeys struct {
	db *pebble.DB
	it *pebble.Iterator
}

// find returns what is stored under k. It's fastest if keys are looked up in order.
func (d *durableKeys) find(k Key) (Value, error) {
	if d.it == nil {
		onDisk := &pebble.IterOptions{LowerBound: []byte{Kind}, UpperBound: []byte{Kind + 1}}
		// By default, Pebble skips the last level's filters, and would read a table block for an absent key.
		onDisk.OnlyReadGuaranteedDurable, onDisk.UseL6Filters = true, true
		var err error
		if d.it, err = d.db.NewIter(onDisk); err != nil {
			return Value{}, err
		}
	}
	key := k.Encode()
	if !d.it.SeekPrefixGE(key[:]) {
		return Value{}, d.it.Error()
	}
	value, err := d.it.ValueAndErr()
	if err != nil {
		return Value{}, err
	}
	return ParseValue(value)
}

// close closes the iterator. It joins err, the error of the last lookup, with the iterator's own
// error.
func (d *durableKeys) close(err error) error {
	if d.it != nil {
		err = errors.Join(err, d.it.Close())
	}
	return err
}
