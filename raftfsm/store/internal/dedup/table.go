package dedup

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	sstblock "github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// keyTable is one of Pebble's tables that may have dedup keys. With its filter in memory, it rules out most
// keys without a read. With its index in memory, it finds any key by reading one block.
type keyTable struct {
	// filter is empty unless it's loaded.
	filter tableFilter
	// memory has the filter, followed by the index. It's nil unless the table is loaded.
	memory offheap.Memory
	// idleAt is the value of [keyTables.lookups] from which the table is idle, and gets no memory.
	idleAt int64
	// allowed is what the table may load. err is why that has failed since the tables were last listed.
	allowed tableParts
	err     error
	// The sizes are estimates until the table is first loaded.
	filterBytes, indexBytes int64

	path     string
	index    colblk.IndexBlockDecoder
	checksum sstblock.ChecksumType
}

// tableParts is what a table keeps in memory.
type tableParts uint8

const (
	noParts tableParts = iota
	onlyIndex
	indexAndFilter
)

var (
	errTableLayout = errors.New("only Pebble can read a table with this layout")
	errNotLoaded   = errors.New("the table's index isn't in memory")
)

// tableOptions are enough to read a table's layout.
var tableOptions = pebble.DefaultOptions().MakeReaderOptions()

// keySchema describes the columns of a table's blocks. It's Pebble's default.
var keySchema = colblk.DefaultKeySchema(tableOptions.Comparer, 16)

// allow sets what the table may keep in memory. The next lookup that needs the table loads it.
func (t *keyTable) allow(parts tableParts) {
	if parts != t.allowed {
		t.unload()
		t.allowed = parts
	}
}

func (t *keyTable) needsLoading() bool {
	return t.memory == nil && t.allowed != noParts && t.err == nil
}

func (t *keyTable) hasFilter() bool { return t.filter.lines != nil }

// load reads the allowed parts into memory.
func (t *keyTable) load(fs vfs.FS) error {
	file, err := fs.Open(t.path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	filterAt, indexAt, err := t.readLayout(file)
	if err != nil {
		return err
	}
	r := blockReaders.Get().(*blockReader)
	defer blockReaders.Put(r)
	index, err := r.read(file, indexAt, t.checksum)
	if err != nil {
		return err
	}
	// Pebble never compresses a filter. The index follows it in memory, and must be aligned.
	t.filterBytes = int64(filterAt.Length+sstblock.TrailerLen+7) &^ 7
	t.indexBytes = int64(len(index))
	var start int64
	if t.allowed == indexAndFilter {
		start = t.filterBytes
	}
	if t.memory, err = offheap.New(int(start + t.indexBytes)); err != nil {
		return err
	}
	copy(t.memory[start:], index)
	t.index.Init(t.memory[start:])
	if t.allowed == onlyIndex {
		return nil
	}
	if err := t.loadFilter(file, filterAt); err != nil {
		t.unload()
		return err
	}
	return nil
}

// readLayout returns where the filter and the index are, and sets the kind of checksum.
func (t *keyTable) readLayout(file vfs.File) (filter, index sstblock.Handle, err error) {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return filter, index, err
	}
	// The reader owns nothing but the file, which the caller closes.
	reader, err := sstable.NewReader(context.Background(), readable, tableOptions)
	if err != nil {
		return filter, index, err
	}
	layout, err := reader.Layout()
	if err != nil {
		return filter, index, err
	}
	filter, hasFilter := layout.FilterByName(FilterName)
	if !hasFilter || len(layout.Index) != 1 || len(layout.ValueBlock) > 0 || !layout.Format.BlockColumnar() {
		return filter, index, errTableLayout
	}
	t.checksum = reader.BlockReader().ChecksumType()
	return filter, layout.Index[0], nil
}

func (t *keyTable) loadFilter(file vfs.File, at sstblock.Handle) error {
	compression, err := readTableBlock(t.memory, file, at, t.checksum)
	if err != nil {
		return err
	}
	filter, ok := parseTableFilter(t.memory[:at.Length])
	if !ok || compression != sstblock.NoCompressionIndicator {
		return errTableLayout
	}
	t.filter = filter
	return nil
}

func (t *keyTable) unload() {
	memory := t.memory
	t.memory = nil
	t.filter = tableFilter{}
	t.index = colblk.IndexBlockDecoder{}
	memory.Free()
}

// prefetch asks the operating system to start reading the block of a key. The table must be loaded.
func (t *keyTable) prefetch(file vfs.File, k Key) {
	key := k.Encode()
	var index colblk.IndexIter
	index.InitWithDecoder(tableOptions.Comparer, &t.index, sstblock.NoTransforms)
	if !index.SeekGE(key[:]) {
		return
	}
	// This is only a hint, so errors are left to find.
	at, _ := index.BlockHandleWithProperties()
	_ = file.Prefetch(int64(at.Offset), int64(at.Length+sstblock.TrailerLen))
}

// find returns what the table has under a key. The table must be loaded. Several goroutines may call find at the
// same time.
func (t *keyTable) find(file vfs.File, k Key) (Value, error) {
	r := blockReaders.Get().(*blockReader)
	defer blockReaders.Put(r)
	key := k.Encode()
	var index colblk.IndexIter
	index.InitWithDecoder(tableOptions.Comparer, &t.index, sstblock.NoTransforms)
	// A key beyond the end of its block is rare. Like Pebble, this then tries the next block, so it finds every
	// key that the store's verification finds.
	for ok := index.SeekGE(key[:]); ok; ok = index.Next() {
		at, err := index.BlockHandleWithProperties()
		if err != nil {
			return Value{}, err
		}
		if err := r.open(file, at.Handle, t.checksum); err != nil {
			return Value{}, err
		}
		entry := r.it.SeekGE(key[:], 0)
		if entry == nil {
			continue
		}
		if bytes.Equal(entry.K.UserKey, key[:]) {
			return ParseValue(entry.InPlaceValue())
		}
		break
	}
	return Value{}, nil
}

// blockReader has the memory for reading and searching one block of a table.
type blockReader struct {
	raw, plain []byte
	decoder    colblk.DataBlockDecoder
	it         colblk.DataBlockIter
}

var blockReaders = sync.Pool{New: func() any { return new(blockReader) }}

// read returns a block's content, which is valid until the next call.
func (r *blockReader) read(file vfs.File, at sstblock.Handle, checksum sstblock.ChecksumType) ([]byte, error) {
	r.raw = slices.Grow(r.raw[:0], int(at.Length+sstblock.TrailerLen))[:at.Length]
	compression, err := readTableBlock(r.raw, file, at, checksum)
	if err != nil || compression == sstblock.NoCompressionIndicator {
		return r.raw, err
	}
	size, err := sstblock.DecompressedLen(compression, r.raw)
	if err != nil {
		return nil, err
	}
	r.plain = slices.Grow(r.plain[:0], size)[:size]
	return r.plain, sstblock.DecompressInto(compression, r.raw, r.plain)
}

// open reads a block of keys, and points the iterator at it.
func (r *blockReader) open(file vfs.File, at sstblock.Handle, checksum sstblock.ChecksumType) error {
	data, err := r.read(file, at, checksum)
	if err != nil {
		return err
	}
	r.decoder.Init(&keySchema, data)
	r.it.InitOnce(&keySchema, tableOptions.Comparer, nil)
	return r.it.Init(&r.decoder, sstblock.NoTransforms)
}

// readTableBlock reads a block and its trailer into dst, which must have the capacity, and verifies them.
func readTableBlock(
	dst []byte, file vfs.File, at sstblock.Handle, checksum sstblock.ChecksumType,
) (sstblock.CompressionIndicator, error) {
	dst = dst[:at.Length+sstblock.TrailerLen]
	if _, err := file.ReadAt(dst, int64(at.Offset)); err != nil {
		return 0, err
	}
	return sstblock.CompressionIndicator(dst[at.Length]), sstblock.ValidateChecksum(checksum, dst, at)
}
