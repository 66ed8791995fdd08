package view

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	sstblock "github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/oncelog/oncelog/raftfsm/store/internal/disk"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A long scan reads Pebble's table files itself, into one buffer, as a compaction does. Through the
// database, each table block would be allocated and put into the cache. That takes a large part of
// the scan's time, and evicts the blocks that publishing needs.
//
// This needs no consistent view of the files, because a block never changes, except that it may lose
// removed and erased events, which the scan skips anyway. So any copy in any file will do. It's
// only a shortcut: if a file is gone, lacks the block or is corrupted, the scan asks the database,
// which has the block or reports the problem.

// Table is a file with blocks.
type Table struct {
	// first is the id of its first event.
	first uint64
	Path  string
	files Files
}

// Tables returns the tables with blocks that begin from lo to hi, sorted by their first id.
func (db *DB) Tables(lo, hi uint64) (tables []Table, err error) {
	levels, err := db.pebble.SSTables(pebble.WithKeyRangeFilter(layout.BlockKey(lo), layout.BlockKey(hi+1)))
	for _, level := range levels {
		for _, t := range level {
			// A table that retention has cut is virtual: it has no file of its own, only a backing one.
			if first, err := layout.ParseBlockKey(t.Smallest.UserKey); err == nil {
				path := db.files.PathJoin(db.dir, t.BackingSSTNum.String()+".sst")
				tables = append(tables, Table{first, path, db.files})
			}
		}
	}
	slices.SortFunc(tables, func(a, b Table) int { return cmp.Compare(a.first, b.first) })
	return tables, ReadError(err)
}

// TableReader reads blocks from tables, in ascending order.
type TableReader struct {
	// tables contains the tables after the current one.
	tables []Table
	file   disk.BufferedFile
	// reader and it are nil if the current table can't be read, or has ended.
	reader *sstable.Reader
	it     sstable.Iterator
	// All tables share the buffers, or a scan would leave garbage in proportion to its length.
	buffers    sstblock.BufferPool
	hasBuffers bool
	// last is the id of the last event in the iterator's block, or 0.
	last uint64
}

// NewTableReader returns a reader for the result of [DB.Tables]. The caller must close it.
func NewTableReader(tables []Table) TableReader { return TableReader{tables: tables} }

// Find sets b to the block that contains an event, and reports whether it has found that block. b is valid
// until the next call. isFirst means that the event begins its block, which is then cheaper to find.
func (r *TableReader) Find(b *layout.Block, id uint64, isFirst bool) bool {
	if len(r.tables) > 0 && r.tables[0].first <= id {
		// The worker may have jumped over whole tables, which needn't be opened.
		next := sort.Search(len(r.tables), func(i int) bool { return r.tables[i].first > id })
		r.closeTable()
		r.open(r.tables[next-1])
		r.tables = r.tables[next:]
	}
	for r.it != nil {
		previous := r.last
		found := r.advance(b, id, isFirst)
		if found && b.Has(id) {
			return true
		}
		// The table lacks the block. If the iterator hasn't advanced, another round could repeat the same
		// seek forever.
		if !found || b.First > id || r.last == previous {
			break
		}
	}
	r.closeTable()
	return false
}

// advance moves the iterator toward the block with an event, and sets b to the block that it's at then.
func (r *TableReader) advance(b *layout.Block, id uint64, isFirst bool) (ok bool) {
	var key, value []byte // they stay empty at the end of the table, or after an error
	// Stepping to a nearby block is cheaper than a seek. Keys are first ids, so a seek for any other event
	// has to look backward.
	if r.last != 0 && id > r.last && id-r.last <= NearIDs {
		if kv := r.it.Next(); kv != nil {
			key, value = kv.K.UserKey, kv.InPlaceValue()
		}
	} else if isFirst {
		if kv := r.it.SeekGE(layout.BlockKey(id), 0); kv != nil {
			key, value = kv.K.UserKey, kv.InPlaceValue()
		}
	} else if kv := r.it.SeekLT(layout.BlockKey(id+1), 0); kv != nil {
		key, value = kv.K.UserKey, kv.InPlaceValue()
	}
	first, err := layout.ParseBlockKey(key)
	if err != nil {
		return false
	}
	if err := b.Decode(first, value); err != nil {
		return false
	}
	r.last = b.Last()
	return true
}

func (r *TableReader) open(t Table) {
	file, err := t.files.Open(t.Path)
	if err != nil {
		return
	}
	r.file.Reset(file)
	readable, err := sstable.NewSimpleReadable(&r.file)
	if err != nil {
		_ = file.Close()
		return
	}
	r.reader, err = sstable.NewReader(context.Background(), readable, TableOptions)
	if err != nil {
		_ = file.Close()
		return
	}
	if !r.hasBuffers {
		r.buffers.Init(4) // for the index, a block, and their compressed forms
		r.hasBuffers = true
	}
	it, err := r.reader.NewPointIter(context.Background(), sstable.IterOptions{
		FilterBlockSizeLimit: sstable.NeverUseFilterBlock,
		Env:                  sstable.ReadEnv{Block: sstblock.ReadEnv{BufferPool: &r.buffers}},
		ReaderProvider:       sstable.MakeTrivialReaderProvider(r.reader),
	})
	if err != nil {
		return
	}
	r.it = it
}

// TableOptions are enough to read a table without its filter.
var TableOptions = pebble.DefaultOptions().MakeReaderOptions()

// Close closes the current table, and frees the buffers.
func (r *TableReader) Close() {
	r.closeTable()
	r.buffers.Release()
}

// closeTable ignores errors, because each block was checked when it was read.
func (r *TableReader) closeTable() {
	if r.it != nil {
		_ = r.it.Close()
	}
	if r.reader != nil {
		_ = r.reader.Close()
	}
	r.reader = nil
	r.it = nil
	r.last = 0
}

// HasOnlyBlocks reports whether all keys of a table belong to blocks.
func HasOnlyBlocks(t *pebble.SSTableInfo) bool {
	return t.Smallest.UserKey[0] == layout.KindBlock && t.Largest.UserKey[0] == layout.KindBlock
}
