package store

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
)

// Options configures a store. The zero value is a store on disk with the default settings.
type Options struct {
	// FS is the file system. Nil means the disk.
	FS vfs.FS
	// CacheBytes is the memory for table blocks that were read. The default is 16 MiB and the
	// minimum 1 MiB.
	CacheBytes int64
	// MemTableBytes is the size of one memtable, from 1 MiB to 1 GiB. The default is 16 MiB. Up to
	// three memtables exist at the same time. The cache uses the memory that they leave free.
	MemTableBytes int64
	// FilterBytes is the size of the filter that recognizes new rows of meters, which works well for up to a
	// million rows per MiB. After each Open, it's filled in the background while new rows arrive. The default is
	// 16 MiB and the minimum 64 KiB. A value below the default also shrinks the filter of the newest dedup keys.
	FilterBytes int64
	// KeyCacheBytes is the most memory for the filters and indexes of the tables with dedup keys, which need
	// about 1.5 bytes per key. With less, new events read more from the disk. By default, there is no limit.
	KeyCacheBytes int64
	// RowCacheBytes is the most memory for the rows of meters that are in use. The default is 128 MiB.
	// A MiB has room for 25,000 rows, and the cache only takes what its rows need. Balances and rows with
	// several functions can take as much again.
	RowCacheBytes int64
	// OpenTables is how many tables can be open at the same time. The default is 1,000 and the
	// minimum 128.
	OpenTables int
	// DiskReserve is how many bytes must stay free on the disk while a snapshot is received, the index
	// is built, or tables are rewritten that a checkpoint keeps.
	DiskReserve uint64
	// Index lists the fields by whose values queries find events without a scan, once [Store.RunIndex] has
	// covered them. Open removes the index of any other fields.
	Index []string
	// Columns lists the fields that totals read without the blocks, once [Store.RunIndex] has covered them. The
	// columns share their files with the index, so a change of either list rebuilds both.
	Columns []string
	// indexFileIDs is how many ids a file of the index covers. 0 means the constant of that name.
	indexFileIDs uint64
	// rewriteBytes replaces [reclaim.DefaultStepBytes], unless it's 0.
	rewriteBytes uint64
	// OnStall is called with true when writes start to wait for the disk, and with false when they
	// continue. It must not block.
	OnStall func(waiting bool)
	// OnSkipped is called by each Write with the latest new event that a meter couldn't measure, once for each meter
	// and reason. It gets the meter's number. It must neither block nor use the store.
	OnSkipped func(meter uint32, s oncelog.SkippedUsage)
	// Only tests set sizes. trustsKeys overrides [invariant.CompareKeys], for tests that watch the reads.
	sizes      keySizes
	trustsKeys bool
	// Logger receives the messages of the store and of Pebble. Nil discards them.
	Logger *slog.Logger
	// OnError is called with the first failure in the background: a failed flush or compaction, or
	// corrupted data. The node must then stop. OnError is called at most once, from any goroutine,
	// and must not block.
	OnError func(error)
}

// withDefaults returns o with the defaults filled in, or an error if a value is out of range.
func (o Options) withDefaults() (Options, error) {
	o.FS = cmp.Or(o.FS, vfs.Default)
	o.CacheBytes = cmp.Or(o.CacheBytes, 16<<20)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 16<<20)
	o.FilterBytes = cmp.Or(o.FilterBytes, 16<<20)
	o.KeyCacheBytes = cmp.Or(o.KeyCacheBytes, math.MaxInt64)
	o.OpenTables = cmp.Or(o.OpenTables, 1000)
	o.sizes = cmp.Or(o.sizes, defaultKeySizes(o.FilterBytes))
	o.indexFileIDs = cmp.Or(o.indexFileIDs, fieldindex.MaxFileIDs)
	o.rewriteBytes = cmp.Or(o.rewriteBytes, reclaim.DefaultStepBytes)
	o.RowCacheBytes = cmp.Or(o.RowCacheBytes, 128<<20)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.OnStall == nil {
		o.OnStall = func(bool) {}
	}
	if o.OnSkipped == nil {
		o.OnSkipped = func(uint32, oncelog.SkippedUsage) {}
	}
	if o.OnError == nil {
		o.OnError = func(error) {}
	}
	if o.CacheBytes < 1<<20 {
		return o, fmt.Errorf("%w: cache of %d bytes; at least 1 MiB is needed", errOption, o.CacheBytes)
	}
	if o.MemTableBytes < 1<<20 || o.MemTableBytes > 1<<30 {
		return o, fmt.Errorf("%w: memtable of %d bytes; 1 MiB to 1 GiB is allowed", errOption, o.MemTableBytes)
	}
	if o.FilterBytes < 64<<10 {
		return o, fmt.Errorf("%w: filter of %d bytes; at least 64 KiB is needed", errOption, o.FilterBytes)
	}
	if o.KeyCacheBytes < 0 {
		return o, fmt.Errorf("%w: key cache of %d bytes; it can't be negative", errOption, o.KeyCacheBytes)
	}
	if o.RowCacheBytes < 0 {
		return o, fmt.Errorf("%w: row cache of %d bytes; it can't be negative", errOption, o.RowCacheBytes)
	}
	return o, nil
}

var errOption = errors.New("bad option")

// pebbleFiles returns Pebble's share of the open tables. Each of them takes memory, so it has an upper limit.
func (o *Options) pebbleFiles() int { return min(max(o.OpenTables/2, 1), 4000) }

// keyFiles returns how many tables lookups of dedup keys may keep open. They open some more while they read.
func (o *Options) keyFiles() int { return max(o.OpenTables-o.pebbleFiles()-dedup.OverlappingReads, 0) }

// comparesKeys reports whether each lookup of a dedup key is repeated in Pebble.
func (o *Options) comparesKeys() bool { return invariant.CompareKeys && !o.trustsKeys }

// keySizes are the sizes that decide where a dedup key is found.
type keySizes struct {
	dedup.Sizes
	// These replace the constants of the same names.
	sublevels             int
	tableBytes, baseBytes int64
}

// tinyKeySizes make a few thousand keys pass through several levels, and fill all memory again and again.
func tinyKeySizes(filterBytes int64) keySizes {
	sizes := keySizes{Sizes: dedup.DefaultSizes(filterBytes), sublevels: 6, tableBytes: 32 << 10, baseBytes: 32 << 10}
	sizes.SegmentKeys, sizes.YoungKeys = 4, 300
	return sizes
}

func defaultKeySizes(filterBytes int64) keySizes {
	if invariant.TinyKeys {
		return tinyKeySizes(filterBytes)
	}
	return keySizes{Sizes: dedup.DefaultSizes(filterBytes), sublevels: sublevels, tableBytes: tableBytes, baseBytes: baseBytes}
}
