package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

const (
	// rowCacheBytes is the memory for the rows that are in use. A transaction may exceed it with the
	// rows that it changes.
	rowCacheBytes = 32 << 20
	// cachedRowBytes is the memory of a cached row, without its two keys.
	cachedRowBytes = 160
	// cacheKeyHeader is the length of a cache key without its group.
	cacheKeyHeader = 4 + 8
)

// cachedRow is a row with the changes of the transaction so far.
type cachedRow struct {
	meter.Row
	// key is the row's key in the database, and cacheKey in the cache.
	key      []byte
	cacheKey string
	// hash is the hash of the row in the database, or 0 if it isn't there.
	hash    uint64
	changed bool
}

// rowCache contains the rows that are in use. Its keys are the meter's number, the window and the group,
// so finding a cached row needs no SHA-256.
//
// Invariant: between transactions, each cached row equals the database's, or is empty if there is none.
// So what is cached never affects a result.
type rowCache struct {
	// young receives each row that is used. When it's full, old is dropped and young becomes old.
	young, old map[string]*cachedRow
	youngBytes int
	// changed lists the rows that the transaction has changed. It writes each of them once, at its end.
	changed []changedRow
	// deleted has the prefixes of the keys that the transaction has deleted. The database still shows
	// their rows.
	deleted [][]byte
	buffer  []byte
}

// changedRow is a row with the start of its key, so that sorting needn't fetch keys from all over the
// memory.
type changedRow struct {
	lead uint64
	*cachedRow
}

func (c *rowCache) touch(r *cachedRow) {
	if !r.changed {
		// The lead has the last byte of the meter's number, and what follows it.
		r.changed, c.changed = true, append(c.changed, changedRow{binary.BigEndian.Uint64(r.key[4:]), r})
	}
}

func (c *rowCache) isDeleted(key []byte) bool {
	return slices.ContainsFunc(c.deleted, func(prefix []byte) bool { return bytes.HasPrefix(key, prefix) })
}

// row returns the row for a reading, which is empty if it has no events yet.
func (t *txn) row(number uint32, r *query.Reading) *cachedRow {
	c := &t.meters.rows
	c.buffer = append(meter.AppendWindow(binary.BigEndian.AppendUint32(c.buffer[:0], number), r.Window), r.Group...)
	if row := c.young[string(c.buffer)]; row != nil {
		return row
	}
	row := c.old[string(c.buffer)]
	if row == nil {
		row = &cachedRow{cacheKey: string(c.buffer)}
		c.buffer = meter.AppendKey(append(c.buffer[:0], kindRow), number, r.Group, r.Window)
		row.key = slices.Clone(c.buffer)
		if err := t.loadRow(row); err != nil {
			t.err = err
		}
	}
	if c.young == nil {
		c.young = make(map[string]*cachedRow)
	}
	c.young[row.cacheKey] = row
	c.youngBytes += cachedRowBytes + len(row.key) + len(row.cacheKey)
	return row
}

// loadRow reads a row from the database, if it's there.
func (t *txn) loadRow(row *cachedRow) (err error) {
	if t.meters.rows.isDeleted(row.key) {
		return nil
	}
	// Unlike a Get for each row, one iterator keeps the tables and their filters open.
	if t.rows == nil {
		rows := keysOf(kindRow)
		rows.UseL6Filters = true
		if t.rows, err = t.gen.db.NewIter(rows); err != nil {
			return err
		}
	}
	if !t.rows.SeekPrefixGE(row.key) {
		return readError(t.rows.Error())
	}
	value, err := t.rows.ValueAndErr()
	if err != nil {
		return readError(err)
	}
	row.Row, _, err = meter.ParseValue(value)
	row.hash = hashEntry(row.key, value)
	return err
}

// writeRows adds the changed rows to the Pebble batch, and to their meters' hashes.
func (t *txn) writeRows() error {
	c := &t.meters.rows
	// Keys that are nearly sorted are cheaper to insert into the memtable. No result depends on their order.
	slices.SortFunc(c.changed, func(a, b changedRow) int { return cmp.Compare(a.lead, b.lead) })
	for _, row := range c.changed {
		c.buffer = append(row.AppendValue(c.buffer[:0], nil), row.cacheKey[cacheKeyHeader:]...)
		hash := hashEntry(row.key, c.buffer)
		t.meters.find(meter.Prefix(row.key[1:]).Meter()).RowsHash += hash - row.hash
		row.hash, row.changed = hash, false
		if err := t.batch.Set(row.key, c.buffer, nil); err != nil {
			return err
		}
	}
	clear(c.changed)
	c.changed, c.deleted = c.changed[:0], nil
	// Only now may rows leave the cache: until the commit, the database doesn't have their changes.
	if c.youngBytes > t.store.opts.rowCache/2 {
		c.young, c.old, c.youngBytes = nil, c.young, 0
	}
	return nil
}

// forgetRows removes some rows of a meter.
func (t *txn) forgetRows(prefix meter.Prefix) error {
	m := t.meters.find(prefix.Meter())
	if m == nil {
		return nil
	}
	keys := rowRange(prefix)
	bounds := &pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End}
	hashes, err := iterate(t.gen.db, bounds, func(it *pebble.Iterator) (sum uint64, err error) {
		for ok := it.First(); ok; ok = it.NextPrefix() {
			value, err := it.ValueAndErr()
			if err != nil {
				return 0, err
			}
			if !t.meters.rows.isDeleted(it.Key()) {
				sum += hashEntry(it.Key(), value)
			}
		}
		return sum, nil
	})
	if err != nil {
		return err
	}
	m.RowsHash -= hashes
	return t.deleteRows(prefix)
}

// deleteRows deletes rows from the cache and the database, with what is held in them. If a later event of
// the transaction needs one of them, it starts at zero, and is written after the deletion.
func (t *txn) deleteRows(prefix meter.Prefix) error {
	c, keys := &t.meters.rows, rowRange(prefix)
	isGone := func(row *cachedRow) bool { return bytes.HasPrefix(row.key, keys.Start) }
	for _, rows := range []map[string]*cachedRow{c.young, c.old} {
		maps.DeleteFunc(rows, func(_ string, row *cachedRow) bool { return isGone(row) })
	}
	c.changed = slices.DeleteFunc(c.changed, func(row changedRow) bool { return isGone(row.cachedRow) })
	c.deleted = append(c.deleted, keys.Start)
	t.meters.holds.Forget(prefix)
	return t.batch.DeleteRange(keys.Start, keys.End, nil)
}

// rowRange returns the range of the keys with a prefix.
func rowRange(prefix []byte) pebble.KeyRange {
	start := append([]byte{kindRow}, prefix...)
	end := slices.Clone(start)
	for end[len(end)-1] == 0xff { // this stops at the first byte at the latest
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return pebble.KeyRange{Start: start, End: end}
}
