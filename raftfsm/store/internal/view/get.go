package view

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// Iterate calls read with a new iterator and closes the iterator. If the iterator has an error,
// Iterate returns that error, because read may have seen only a part of the data.
func Iterate[T any](db pebble.Reader, o *pebble.IterOptions, read func(*pebble.Iterator) (T, error)) (T, error) {
	var none T
	it, err := db.NewIter(o)
	if err != nil {
		return none, ReadError(err)
	}
	value, err := read(it)
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return none, ReadError(err)
	}
	if err != nil {
		return none, ReadError(err)
	}
	return value, nil
}

// GetIfAny returns a copy of a key's value, or nil.
func GetIfAny(db pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, ReadError(err)
	}
	// The copy of an empty value must not be nil, which means that the key doesn't exist.
	return append([]byte{}, value...), closer.Close()
}

// ReadNumber returns a value that is a u64, or 0 if the key doesn't exist.
func ReadNumber(db pebble.Reader, key []byte) (uint64, error) {
	value, err := GetIfAny(db, key)
	if err != nil || value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: number %x under the key %q", oncelog.ErrCorrupt, value, key)
	}
	return binary.BigEndian.Uint64(value), nil
}
