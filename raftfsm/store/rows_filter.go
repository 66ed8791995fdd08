package store

import (
	"context"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// rowFilter recognizes most new rows of meters without reading a table. Its size is fixed, so it recognizes
// fewer of them as the meters grow.
//
// Invariant: once complete is set, the filter contains every stored row. No bit is ever cleared.
type rowFilter struct {
	keyFilter
	complete atomic.Bool
}

// excludes reports whether a row is certainly not stored. It reads complete before the bits, because a
// missing bit doesn't prove anything until the filter has been filled.
func (f *rowFilter) excludes(k dedupKey) bool { return f.complete.Load() && !f.mayHave(k) }

// fillPause is how many keys fill reads before it checks the context again.
const fillPause = 1 << 12

// fill adds the rows of all tables. Commits add whatever is stored in the meantime and afterwards.
func (f *rowFilter) fill(ctx context.Context, db *pebble.DB) error {
	onDisk := keysOf(kindRow)
	// The memtables only have the rows of commits since the database was opened.
	onDisk.OnlyReadGuaranteedDurable = true
	_, err := iterate(db, onDisk, func(it *pebble.Iterator) (rows int, err error) {
		for ok := it.First(); ok; ok = it.Next() {
			f.add(idOfRow(it.Key()).filterKey())
			rows++
			if rows%fillPause == 0 && ctx.Err() != nil {
				return rows, context.Cause(ctx)
			}
		}
		return rows, nil
	})
	if err != nil {
		return err
	}
	f.complete.Store(true)
	return nil
}
