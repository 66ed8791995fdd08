package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	sstblock "github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/disk"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// verifyTables checks that a lookup finds each key that a scan finds. Only a lookup trusts a table's bounds,
// filter and index. If one of them hid a dedup key, a retry of its event would be stored again.
func verifyTables(ctx context.Context, fs vfs.FS, dir string, db *pebble.DB) error {
	levels, err := db.SSTables()
	if err != nil {
		return view.ReadError(err)
	}
	tables := slices.Concat(levels...)
	var buffers sstblock.BufferPool
	buffers.Init(8) // for the filter, an index and a block for each of two iterators, and compressed forms
	defer buffers.Release()
	for i, t := range tables {
		if err := ReportProgress(ctx, stepTables, uint64(i), uint64(len(tables))); err != nil {
			return err
		}
		path := fs.PathJoin(dir, t.BackingSSTNum.String()+".sst")
		a := tableAudit{info: t, buffers: &buffers}
		if err := a.run(ctx, fs, path); err != nil {
			return fmt.Errorf("%s: %w", path, view.ReadError(err))
		}
	}
	return nil
}

// openTableToVerify opens a table that will be read from its start to its end.
func openTableToVerify(ctx context.Context, fs vfs.FS, path string) (*sstable.Reader, error) {
	file, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(&disk.BufferedFile{File: file})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	table, err := sstable.NewReader(ctx, readable, view.TableOptions)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return table, nil
}

// tableAudit checks one table.
type tableAudit struct {
	info    pebble.SSTableInfo
	buffers *sstblock.BufferPool
	table   *sstable.Reader
	// filter is nil if the table has none.
	filter []byte
	// scan steps through the keys, and scanned counts the bytes of the table blocks that it has loaded.
	scan    sstable.Iterator
	scanned pebble.InternalIteratorStats
	// seeker finds keys through the index.
	seeker sstable.Iterator
}

func (a *tableAudit) run(ctx context.Context, fs vfs.FS, path string) (err error) {
	if a.table, err = openTableToVerify(ctx, fs, path); err != nil {
		return err
	}
	defer func() { _ = a.table.Close() }()
	if _, err := a.table.ReadPropertiesBlock(ctx, a.buffers); err != nil {
		return err
	}
	layout, err := a.table.Layout()
	if err != nil {
		return err
	}
	if at, ok := layout.FilterByName(dedup.FilterName); ok {
		filter, err := a.table.BlockReader().Read(ctx, sstblock.ReadEnv{BufferPool: a.buffers}, nil, at, blockkind.Filter,
			func(*sstblock.Metadata, []byte) error { return nil })
		if err != nil {
			return err
		}
		defer filter.Release()
		a.filter = filter.BlockData()
	}
	// The tables of blocks are most of the store, and their readers notice a gap in the ids. For them, it's enough
	// that the parts that no scan reads have matched their checksums.
	if view.HasOnlyBlocks(&a.info) {
		return nil
	}
	if a.scan, err = a.newIter(ctx, &a.scanned); err != nil {
		return err
	}
	defer func() { _ = a.scan.Close() }()
	if a.seeker, err = a.newIter(ctx, nil); err != nil {
		return err
	}
	defer func() { _ = a.seeker.Close() }()
	return a.checkKeys()
}

func (a *tableAudit) newIter(ctx context.Context, stats *pebble.InternalIteratorStats) (sstable.Iterator, error) {
	return a.table.NewPointIter(ctx, sstable.IterOptions{
		FilterBlockSizeLimit: sstable.NeverUseFilterBlock,
		Env:                  sstable.ReadEnv{Block: sstblock.ReadEnv{BufferPool: a.buffers, Stats: stats}},
		ReaderProvider:       sstable.MakeTrivialReaderProvider(a.table),
	})
}

func (a *tableAudit) checkKeys() error {
	policy := bloomFilter()
	var previous []byte
	var loaded uint64
	for kv := a.scan.First(); kv != nil; kv = a.scan.Next() {
		key := kv.K.UserKey
		if bytes.Compare(key, previous) < 0 {
			return fmt.Errorf("%w: the key %x is out of order", oncelog.ErrCorrupt, key)
		}
		if a.filter != nil && !policy.MayContain(pebble.TableFilter, a.filter, key) {
			return fmt.Errorf("%w: its filter lacks the key %x", oncelog.ErrCorrupt, key)
		}
		// A new table block begins. If the index leads to both ends of each one, it leads to all keys in between.
		if a.scanned.BlockBytes != loaded {
			loaded = a.scanned.BlockBytes
			if err := errors.Join(a.seek(previous), a.seek(key)); err != nil {
				return err
			}
		}
		previous = append(previous[:0], key...)
	}
	if err := a.scan.Error(); err != nil {
		return err
	}
	return a.seek(previous)
}

// seek checks that the table's bounds and its index lead to a key, unless the key is nil.
func (a *tableAudit) seek(key []byte) error {
	if key == nil {
		return nil
	}
	isOutside := bytes.Compare(key, a.info.Smallest.UserKey) < 0 || bytes.Compare(key, a.info.Largest.UserKey) > 0
	// A virtual table is only a part of its file.
	if isOutside && !a.info.Virtual {
		return fmt.Errorf("%w: its bounds in the manifest exclude the key %x", oncelog.ErrCorrupt, key)
	}
	if kv := a.seeker.SeekGE(key, 0); kv != nil && bytes.Equal(kv.K.UserKey, key) {
		return nil
	}
	if err := a.seeker.Error(); err != nil {
		return err
	}
	return fmt.Errorf("%w: its index doesn't lead to the key %x", oncelog.ErrCorrupt, key)
}
