package dedup

import (
	"bytes"
	"cmp"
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
// keys without a read. With its index in memory, it finds any key by reading one block. Without either, it
// reads the index first.
type keyTable struct {
	// filter is empty unless it's loaded.
	filter tableFilter
	// memory has the filter.
	memory offheap.Memory
	// index is nil unless it's loaded. It's in Go's heap, because whole pages would waste much of what it saves.
	index *blockIndex
	// idleAt is the value of [keyTables.lookups] from which the table is idle, and gets no memory.
	idleAt int64
	// allowed is what the table may load. err is why that has failed since the tables were last listed.
	allowed tableParts
	err     error
	// The sizes are estimates until the table is first loaded.
	filterBytes, indexBytes int64

	path string
	// layout is nil until the table is first loaded.
	layout *tableLayout
}

// tableLayout describes a table's file.
type tableLayout struct {
	filter, index sstblock.Handle
	checksum      sstblock.ChecksumType
}

// tableParts is what a table keeps in memory.
type tableParts uint8

const (
	noParts tableParts = iota
	onlyIndex
	indexAndFilter
)

var errTableLayout = errors.New("only Pebble can read a table with this layout")

// tableOptions are enough to read a table's layout.
var tableOptions = pebble.DefaultOptions().MakeReaderOptions()

// keySchema describes the columns of a table's blocks. It's Pebble's default.
var keySchema = colblk.DefaultKeySchema(tableOptions.Comparer, 16)

// allow sets what the table may keep in memory. The next lookup that needs the table loads it.
func (t *keyTable) allow(parts tableParts) {
	t.allowed = parts
	if parts < indexAndFilter && t.hasFilter() {
		t.memory.Free()
		t.memory, t.filter = nil, tableFilter{}
	}
	if parts < onlyIndex {
		t.index = nil
	}
}

func (t *keyTable) unload() { t.allow(noParts) }

func (t *keyTable) needsLoading() bool {
	return (t.layout == nil || t.needsIndex() || t.needsFilter()) && t.err == nil
}

func (t *keyTable) needsIndex() bool  { return t.index == nil && t.allowed >= onlyIndex }
func (t *keyTable) needsFilter() bool { return !t.hasFilter() && t.allowed == indexAndFilter }
func (t *keyTable) hasFilter() bool   { return t.filter.lines != nil }

func (t *keyTable) usedBytes() int64 {
	if t.index == nil {
		return 0
	}
	return t.indexBytes + int64(len(t.memory))
}

// load reads the layout and the allowed parts, unless they are in memory.
func (t *keyTable) load(fs vfs.FS) error {
	file, err := fs.Open(t.path, vfs.RandomReadsOption)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	if t.layout == nil {
		if t.layout, err = readLayout(file); err != nil {
			return err
		}
		t.filterBytes = int64(t.layout.filter.Length + sstblock.TrailerLen) // Pebble never compresses a filter
	}
	if t.needsIndex() {
		if t.index, err = t.readIndex(file); err != nil {
			return err
		}
		t.indexBytes = t.index.bytes()
	}
	if t.needsFilter() {
		return t.loadFilter(file)
	}
	return nil
}

func readLayout(file vfs.File) (*tableLayout, error) {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return nil, err
	}
	// The reader owns nothing but the file, which the caller closes.
	reader, err := sstable.NewReader(context.Background(), readable, tableOptions)
	if err != nil {
		return nil, err
	}
	layout, err := reader.Layout()
	if err != nil {
		return nil, err
	}
	filter, hasFilter := layout.FilterByName(FilterName)
	if !hasFilter || len(layout.Index) != 1 || len(layout.ValueBlock) > 0 || !layout.Format.BlockColumnar() {
		return nil, errTableLayout
	}
	return &tableLayout{filter: filter, index: layout.Index[0], checksum: reader.BlockReader().ChecksumType()}, nil
}

func (t *keyTable) readIndex(file vfs.File) (*blockIndex, error) {
	r := blockReaders.Get().(*blockReader)
	defer blockReaders.Put(r)
	data, err := r.read(file, t.layout.index, t.layout.checksum)
	if err != nil {
		return nil, err
	}
	return newBlockIndex(data)
}

func (t *keyTable) loadFilter(file vfs.File) error {
	memory, err := offheap.New(int(t.filterBytes))
	if err != nil {
		return err
	}
	compression, err := readTableBlock(memory, file, t.layout.filter, t.layout.checksum)
	filter, ok := parseTableFilter(memory[:t.layout.filter.Length])
	if err != nil || !ok || compression != sstblock.NoCompressionIndicator {
		memory.Free()
		return cmp.Or(err, errTableLayout)
	}
	t.memory, t.filter = memory, filter
	return nil
}

// find returns what the table has under a key. Several goroutines may call find at the same time.
func (t *keyTable) find(file vfs.File, index *blockIndex, k Key) (Value, error) {
	r := blockReaders.Get().(*blockReader)
	defer blockReaders.Put(r)
	key := k.Encode()
	// A key beyond the end of a block is rare. Like Pebble, this then tries the next block, so it finds every
	// key that the store's verification finds. The index relies on that too.
	for block := index.search(k); block < index.blocks(); block++ {
		if err := r.open(file, index.handle(block), t.layout.checksum); err != nil {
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
