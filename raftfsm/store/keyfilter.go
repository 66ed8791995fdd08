package store

import (
	"context"
	"math/bits"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// keyFilter recognizes most new dedup keys, and most new rows of meters, without reading a table. It's a
// Bloom filter that keeps all bits of a key in one word, so a lookup costs one cache line. Its size is
// fixed. As the store grows, the filter excludes fewer of the new keys. The tables decide about the rest.
//
// Invariant: once complete is set, the filter contains every key that was ever stored. No bit is
// ever cleared.
type keyFilter struct {
	words    []atomic.Uint64
	complete atomic.Bool
}

func newKeyFilter(bytes int64) *keyFilter {
	return &keyFilter{words: make([]atomic.Uint64, bytes/8)}
}

// place returns the word and the bits of a key. Sorted keys of one topic have sorted words, except for one
// wraparound, so a sorted pass moves through memory in one direction.
func (f *keyFilter) place(k dedupKey) (word *atomic.Uint64, mask uint64) {
	// The same event_id may occur in many topics. Multiplying the topic by an odd constant selects
	// a different word for each of them. The high half of Mul64 scales the sum to the number of
	// words, and unlike a remainder, it keeps the order.
	at, _ := bits.Mul64(k.hi+uint64(k.topic)*0x9e3779b97f4a7c15, uint64(len(f.words)))
	// The key is already a hash, so four slices of lo serve as the filter's four hash functions.
	mask = 1<<(k.lo&63) | 1<<(k.lo>>6&63) | 1<<(k.lo>>12&63) | 1<<(k.lo>>18&63)
	return &f.words[at], mask
}

func (f *keyFilter) add(k dedupKey) {
	word, mask := f.place(k)
	word.Or(mask)
}

// excludes reports whether the key was certainly never stored. It reads complete before the bits,
// because a missing bit doesn't prove anything until the filter has been filled.
func (f *keyFilter) excludes(k dedupKey) bool {
	if !f.complete.Load() {
		return false
	}
	word, mask := f.place(k)
	return word.Load()&mask != mask
}

// fillPause is how many keys fill reads before it checks the context again.
const fillPause = 1 << 12

// fill adds the dedup keys and the rows of all tables. Commits add whatever is stored in the meantime
// and afterwards.
func (f *keyFilter) fill(ctx context.Context, db *pebble.DB) error {
	if err := f.addAll(ctx, db, kindDedup, parseDedupKey); err != nil {
		return err
	}
	keyOfRow := func(key []byte) (dedupKey, error) { return idOfRow(key).filterKey(), nil }
	if err := f.addAll(ctx, db, kindRow, keyOfRow); err != nil {
		return err
	}
	f.complete.Store(true)
	return nil
}

// addAll adds the keys of one kind.
func (f *keyFilter) addAll(ctx context.Context, db *pebble.DB, kind byte, parse func([]byte) (dedupKey, error)) error {
	onDisk := keysOf(kind)
	// The memtables only have the keys of commits since the database was opened, which add their own.
	onDisk.OnlyReadGuaranteedDurable = true
	_, err := iterate(db, onDisk, func(it *pebble.Iterator) (struct{}, error) {
		n := 0
		for ok := it.First(); ok; ok = it.Next() {
			k, err := parse(it.Key())
			if err != nil {
				return struct{}{}, err
			}
			f.add(k)
			n++
			if n%fillPause == 0 && ctx.Err() != nil {
				return struct{}{}, context.Cause(ctx)
			}
		}
		return struct{}{}, nil
	})
	return err
}
