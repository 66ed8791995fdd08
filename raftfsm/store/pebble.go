package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/disk"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// formatVersion is the newest on-disk format of Pebble v2.1. Followers receive the files unchanged,
// so only raise it when every node of a cluster runs a Pebble that can read the new format.
const formatVersion = pebble.FormatValueSeparation

const (
	// memTables is how many memtables may exist before writes wait for a flush: one that is being
	// filled, one that is being written, and one that is waiting.
	memTables = 3
	// indexBlockBytes is large enough to keep a table's index in one block. A second level would
	// add another read to each lookup.
	indexBlockBytes = 256 << 10
	// sublevels is Pebble's threshold for compacting L0, which starts at half as many sublevels.
	// With a higher threshold, a dedup key is rewritten less often, but looking up an old duplicate
	// checks more filters. So does looking up a new event, until the filter of young keys covers L0.
	sublevels = 48
	// stopSublevels is the number of sublevels at which writes wait for compactions.
	stopSublevels = 96
	// tableBytes is the size of a table. With larger tables, each compaction rewrites more dedup
	// keys that could have stayed where they are.
	tableBytes = 4 << 20
	// baseBytes is the size of the first level below L0. With a smaller size, dedup keys are
	// rewritten once more on their way down. With a larger size, each compaction into this level
	// takes longer.
	baseBytes = 64 << 20
	// manifestBytes limits the manifest, unless that lists more tables than changes. A start
	// reads the manifest twice, and by default, it would grow to 128 MiB.
	manifestBytes = 128 << 10
)

// newCache returns the cache for table blocks. Pebble takes the memory of the memtables from the
// cache, so their size is added. Otherwise a small cache couldn't hold anything, and each Get
// would read a whole filter from disk.
func newCache(o Options) *pebble.Cache {
	return pebble.NewCache(o.CacheBytes + memTables*o.MemTableBytes)
}

const (
	// readOnlyCache is the cache size of a database that is opened to read it once.
	readOnlyCache = 4 << 20
	// readOnlyFiles is how many tables such a database keeps open, in addition to [Options.OpenTables]. It's the
	// least that Pebble allows, and enough, because verifying reads one table after the other.
	readOnlyFiles = 64
)

// writableOptions returns the options of a live generation.
func (s *Store) writableOptions(gen *generation) *pebble.Options {
	o := s.readOnlyOptions()
	o.ReadOnly = false
	o.Cache = s.cache
	o.MaxOpenFiles = s.opts.pebbleFiles()
	o.Experimental.FileCacheShards = 0 // one for each core
	o.MemTableSize = uint64(s.opts.MemTableBytes)
	o.MemTableStopWritesThreshold = memTables
	o.MaxManifestFileSize = manifestBytes
	o.FormatMajorVersion = formatVersion
	o.CompactionConcurrencyRange = func() (int, int) { return 1, 2 }
	o.EventListener = &pebble.EventListener{
		BackgroundError: s.noteBackgroundError,
		DataCorruption:  func(i pebble.DataCorruptionInfo) { s.fail(view.Corruption(i)) },
		FlushBegin: func(i pebble.FlushInfo) {
			gen.db.NoteFlushBegin(i)
			gen.keyWaitAtFlush.Store(s.memory.keyWaits.total.Load())
		},
		FlushEnd: func(pebble.FlushInfo) { gen.noteFlush() },
		// CompactionEnd would be too early: Pebble calls it before it shows the new tables.
		TableDeleted: func(pebble.TableDeleteInfo) { gen.files.NoteChange() },
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			s.opts.OnStall(true)
			s.log.Warn("writes wait for the disk", "reason", i.Reason)
		},
		WriteStallEnd: func() {
			s.opts.OnStall(false)
			s.log.Info("writes continue")
		},
	}
	o.L0CompactionThreshold = s.opts.sizes.sublevels
	o.L0StopWritesThreshold = stopSublevels
	o.LBaseMaxBytes = s.opts.sizes.baseBytes
	o.Experimental.SpanPolicyFunc = gen.spanPolicy
	// Otherwise, a range deletion could leave its values in the file of a virtual table, at any time
	// after a purge has looked for such tables.
	o.Experimental.EnableDeleteOnlyCompactionExcises = func() bool { return false }
	// spanPolicy turns compression on. Pebble would ignore that if this were its own profile instead of a copy.
	uncompressed := *sstable.NoCompression
	for i := range o.Levels {
		o.Levels[i] = pebble.LevelOptions{
			BlockSize:      dedup.TableBlockBytes,
			IndexBlockSize: indexBlockBytes,
			Compression:    func() *sstable.CompressionProfile { return &uncompressed },
			FilterPolicy:   bloom.FilterPolicy(dedup.FilterBits(i)),
		}
		o.TargetFileSizes[i] = s.opts.sizes.tableBytes
	}
	return o
}

// noteBackgroundError fails the store, unless Pebble has only canceled a flush that overlaps an Excise. It then
// repeats that flush, and its waiters keep waiting.
func (s *Store) noteBackgroundError(err error) {
	if !errors.Is(err, pebble.ErrCancelledCompaction) {
		s.fail(view.ReadError(err))
	}
}

// spanPolicy separates the event blocks from all other keys, because Pebble ends a table where a
// span ends. Blocks are written in key order, so their tables can move down the levels without
// being rewritten. That only works if they don't share a table with the dedup keys, whose order is
// random.
//
// spanPolicy also divides the event blocks by their ids. Otherwise, blocks that were shrunk would
// share a table with the newest blocks, and moving that table would rewrite all blocks in between.
//
// The dedup keys get their own tables too, without compression: they are mostly hashes. Reading or purging other
// keys then never involves their large filters and indexes.
func (g *generation) spanPolicy(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	policy.PreferFastCompression = true
	switch {
	case start[0] < kindBlock:
		end = []byte{kindBlock}
	case start[0] == kindBlock:
		end = layout.KeyAfter(kindBlock)
		// next wraps around to 0 in the last span.
		if next := g.spans.At(start).Last + 1; next > 0 {
			end = layout.BlockKey(next)
		}
	case start[0] <= kindDedup:
		policy.PreferFastCompression = false
		// Each purge compacts the metadata. In a shared table, that would pull in the dedup keys of whole levels.
		end = layout.KeyAfter(kindDedup)
	}
	return policy, end, nil
}

// readOnlyOptions returns the options of a database that is only read. Its errors are returned to
// the caller that reads it, and don't fail the store.
func (s *Store) readOnlyOptions() *pebble.Options {
	o := &pebble.Options{
		FS:               markerFS{disk.BufferedFS{FS: s.fs}},
		ReadOnly:         true,
		ErrorIfNotExists: true,
		DisableWAL:       true,
		CacheSize:        readOnlyCache,
		MaxOpenFiles:     readOnlyFiles,
		Logger:           pebbleLogger{s},
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) { s.log.Warn("pebble", "error", err) },
			DataCorruption:  func(i pebble.DataCorruptionInfo) { s.log.Warn("pebble", "error", view.Corruption(i)) },
		},
		Filters: map[string]pebble.FilterPolicy{bloomFilter().Name(): bloomFilter()},
	}
	// Each shard closes its tables in the background, and on a busy machine, it can fall up to 100 behind.
	o.Experimental.FileCacheShards = 1
	return o
}

// bloomFilter reads the filter of any level.
func bloomFilter() pebble.FilterPolicy { return bloom.FilterPolicy(dedup.FilterBits(dedup.LastLevel)) }

// openPebble opens a database. An error that doesn't come from the operating system means that the
// files are corrupted.
func (s *Store) openPebble(dir string, o *pebble.Options) (*pebble.DB, error) {
	db, err := await(s, func() (*pebble.DB, error) { return pebble.Open(dir, o) }, s.closeLate)
	if err == nil {
		return db, nil
	}
	var path *fs.PathError
	var errno syscall.Errno
	system := errors.As(err, &path) || errors.As(err, &errno)
	// A missing file is corruption too, although the system reports it. If the store has failed, err may be
	// that failure, which says nothing about these files.
	if s.checkFailed() != nil || system && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return nil, fmt.Errorf("%s: %w: %w", dir, oncelog.ErrCorrupt, err)
}

// closeLate closes a database that opened after await stopped waiting for it.
func (s *Store) closeLate(db *pebble.DB) {
	if err := s.closeDB(db); err != nil {
		s.log.Warn("pebble", "error", err)
	}
}

// pebbleLogger logs Pebble's messages.
type pebbleLogger struct{ store *Store }

// Infof logs at debug level, because Pebble writes many messages.
func (l pebbleLogger) Infof(format string, args ...any) {
	if l.store.log.Enabled(context.Background(), slog.LevelDebug) {
		l.store.log.Debug("pebble", "detail", fmt.Sprintf(format, args...))
	}
}

// Errorf logs a warning. The store learns of fatal errors in other ways too.
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.store.log.Warn("pebble", "detail", fmt.Sprintf(format, args...))
}

// Fatalf fails the store and never returns. Pebble calls it when it can't tell whether its manifest
// was written, and expects the process to end. If Pebble continued, it would delete tables that the
// manifest on disk may still need. Fatalf blocks this goroutine instead of ending the process, so
// that the node can report the failure and stop.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.store.fail(fmt.Errorf("pebble: "+format, args...))
	select {}
}

// closeDB closes a database that was open for writing.
func (s *Store) closeDB(db *pebble.DB) error {
	return s.finish(func() error { return view.ReadError(db.Close()) })
}
