package store

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// rowFilter recognizes most new rows of meters without reading a table. Its size is fixed, so it recognizes
// fewer of them as the meters grow.
//
// Filling the filter reads all rows, and a meter gets more of them each day. So a start only reads the first few.
// The rest is read in proportion to the new rows that arrive, because only those benefit from the filter.
//
// The bits of a removed row can't be cleared. So once many rows have expired, the filter starts again.
//
// Invariant: while complete is set, the filter contains every stored row, and nobody is filling it.
type rowFilter struct {
	offheap.Filter
	complete atomic.Bool
	// misses counts the reads that a complete filter would have saved. missed receives a signal after some of them.
	misses atomic.Int64
	missed chan struct{}
	// removed counts the rows that have expired since the filter was empty. Only commits use it.
	removed int
}

// restartIfStale empties the filter once half of its capacity is taken by removed rows. It must be called between
// commits, because fill can't see the rows of one in progress.
func (f *rowFilter) restartIfStale() {
	if f.removed < f.Bytes()/2 || !f.complete.Load() {
		return
	}
	f.removed = 0
	f.Clear()
	f.misses.Store(0)
	f.complete.Store(false) // fill takes this for its signal, so it comes last
}

// excludes reports whether a row is certainly not stored. It reads complete before the bits, because a
// missing bit doesn't prove anything until the filter has been filled.
func (f *rowFilter) excludes(id rowcache.ID) bool { return f.complete.Load() && !f.MayHave(id) }

const (
	// The filter gets another fillRows rows each time that fillMisses new rows were looked up in the tables.
	fillRows   = 1 << 14
	fillMisses = 1 << 10
)

// noteMiss records that a new row was looked up in the tables. It never blocks.
func (f *rowFilter) noteMiss() {
	if f.misses.Add(1)%fillMisses != 0 {
		return
	}
	select {
	case f.missed <- struct{}{}:
	default:
	}
}

// keepFilled fills the filter after each start, until ctx ends.
func (f *rowFilter) keepFilled(ctx context.Context, db pebble.Reader) error {
	for {
		if err := f.fill(ctx, db); err != nil {
			return err
		}
		for f.complete.Load() {
			select {
			case <-f.missed:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

// fill adds the stored rows. Commits add whatever is stored in the meantime and afterwards.
func (f *rowFilter) fill(ctx context.Context, db pebble.Reader) (err error) {
	from := []byte{kindRow}
	for paid := int64(0); from != nil; paid += fillMisses {
		for f.misses.Load() < paid && ctx.Err() == nil {
			select {
			case <-f.missed:
			case <-ctx.Done():
			}
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if from, err = f.fillSome(db, from); err != nil {
			return err
		}
	}
	f.complete.Store(true)
	return nil
}

// fillSome adds up to fillRows rows. It returns the key at which to continue, or nil at the end. Each call has
// its own iterator, because a waiting one would keep old tables, and so hold up purges.
func (f *rowFilter) fillSome(db pebble.Reader, from []byte) (next []byte, err error) {
	rest := &pebble.IterOptions{LowerBound: from, UpperBound: layout.KeyAfter(kindRow)}
	return view.Iterate(db, rest, func(it *pebble.Iterator) ([]byte, error) {
		rows := 0
		for ok := it.First(); ok; ok = it.NextPrefix() {
			if rows == fillRows {
				return slices.Clone(it.Key()), nil
			}
			f.Add(rowcache.IDOf(it.Key()))
			rows++
		}
		return nil, nil
	})
}
