package store

import (
	"iter"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
)

// prefetchedRows is how many rows are prefetched together.
const prefetchedRows = 64

// prefetching yields rows whose slots it has just brought into the CPU's cache.
func prefetching(c *rowcache.Cache, rows []sortedRow) iter.Seq[*openRow] {
	return func(yield func(*openRow) bool) {
		for some := range slices.Chunk(rows, prefetchedRows) {
			for _, row := range some {
				c.Prefetch(row.id)
			}
			for _, row := range some {
				if !yield(row.openRow) {
					return
				}
			}
		}
	}
}

// appendCached appends a row's value up to its group, if it's cached.
func (s *Store) appendCached(dst []byte, row *openRow) (_ []byte, ok bool) {
	if row.isLong() {
		return s.rowCache.AppendLong(dst, row.id)
	}
	return s.rowCache.Append(dst, row.id)
}

// cacheRow caches a row's value.
func (s *Store) cacheRow(row *openRow, value []byte) error {
	if row.isLong() {
		return s.rowCache.PutLong(row.id, value[:len(value)-len(row.group)])
	}
	return s.rowCache.Put(row.id, value)
}
