package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/disk"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/livedb"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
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
	// tableIDs is the maximum range of event ids in one table of blocks, unless spans are joined. It's a power of two.
	tableIDs = 1 << 16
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
		if next := g.spanOf(idAt(start)).Last + 1; next > 0 {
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

// iterate calls read with a new iterator and closes the iterator. If the iterator has an error,
// iterate returns that error, because read may have seen only a part of the data.
func iterate[T any](db pebble.Reader, o *pebble.IterOptions, read func(*pebble.Iterator) (T, error)) (T, error) {
	var none T
	it, err := db.NewIter(o)
	if err != nil {
		return none, view.ReadError(err)
	}
	value, err := read(it)
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return none, view.ReadError(err)
	}
	if err != nil {
		return none, view.ReadError(err)
	}
	return value, nil
}

// generation is one Pebble database in the store's directory. When a snapshot replaces the state,
// it becomes the next generation.
type generation struct {
	number uint64
	dir    string
	db     *livedb.DB
	// blocks is what readers get of db, and owner keeps it up to date.
	blocks *view.DB
	owner  view.Owner
	rows   rowFilter
	files  *dedup.Files
	// flushed receives a signal after each flush.
	flushed chan struct{}
	// keyWaitAtFlush is what [Memory.KeyWait] was when the last flush began.
	keyWaitAtFlush atomic.Int64
	// cleanedFloor is the floor of the last complete call of cleanIndexes. Only that function uses it.
	cleanedFloor uint64
	// joined has the spans that [Store.joinSpans] has chosen, in order.
	joined atomic.Pointer[[]layout.IDRange]
	// trimmed receives a signal when events were removed or erased.
	trimmed chan struct{}
	// erasChanged receives a signal when an era has ended or was dropped.
	erasChanged chan struct{}
	// checkpoints counts the checkpoints that have links to the database's files.
	checkpoints atomic.Int64
	// damage is the first corruption that was found in a checkpoint of the database, or nil.
	damage atomic.Pointer[error]
	// refs counts the store itself, its background tasks, long reads, and the calls into db that await has
	// started, including calls that it no longer waits for.
	refs atomic.Int64
	// compactions tracks the calls that compact has started. db must stay open until they return.
	compactions sync.WaitGroup
	// isReplaced means that a snapshot has replaced this generation. Swap sets it before it drops the store's reference.
	isReplaced bool
}

func (s *Store) generationDir(number uint64) string {
	return s.fs.PathJoin(s.dir, generationName(number))
}

// openGeneration opens a generation, which must contain at least the position durable. It first
// reads the database without changing it, because Pebble removes the tables that a corrupted
// manifest no longer mentions.
func (s *Store) openGeneration(number uint64, durable RaftPosition) (*generation, summary, error) {
	dir := s.generationDir(number)
	sum, err := s.inspect(dir)
	if err != nil {
		return nil, summary{}, err
	}
	// The Raft log may be truncated up to durable, so it couldn't replay what is missing.
	if sum.applied.position.Index < durable.Index {
		return nil, summary{}, fmt.Errorf("%s: %w: holds the log up to index %d; it has held index %d",
			dir, oncelog.ErrCorrupt, sum.applied.position.Index, durable.Index)
	}
	gen := &generation{number: number, dir: dir, flushed: make(chan struct{}, 1), trimmed: make(chan struct{}, 1)}
	gen.erasChanged = make(chan struct{}, 1)
	gen.rows.missed = make(chan struct{}, 1)
	if gen.rows.Filter, err = offheap.NewFilter(s.opts.FilterBytes); err != nil {
		return nil, summary{}, err
	}
	gen.db = &livedb.DB{Failed: s.failed, Failure: s.checkFailed}
	o := s.writableOptions(gen)
	gen.files = dedup.NewFiles(o.FS, s.opts.keyFiles())
	o.FS = gen.files
	gen.db.DB, err = s.openPebble(dir, o)
	if err != nil {
		gen.rows.Free()
		return nil, summary{}, err
	}
	gen.refs.Store(1)
	gen.blocks, gen.owner = view.NewDB(gen.db, s.fs, dir, sum.horizon)
	gen.owner.SetFloor(sum.floor)
	return gen, sum, nil
}

// closeGeneration closes a generation that nothing uses any more.
func (s *Store) closeGeneration(gen *generation) error { return s.finish(gen.close) }

func (g *generation) close() error {
	g.compactions.Wait()
	g.rows.Free()
	g.files.CloseAll()
	return view.ReadError(g.db.Close())
}

// inspect reads the summary of a database without changing it.
func (s *Store) inspect(dir string) (summary, error) {
	db, err := s.openPebble(dir, s.readOnlyOptions())
	if err != nil {
		return summary{}, err
	}
	sum, err := loadSummary(db)
	if err = errors.Join(err, db.Close()); err != nil {
		return summary{}, fmt.Errorf("%s: %w", dir, err)
	}
	return sum, nil
}

// retain is borrow for a read that may take long, and so must not block a Swap. The caller must drop the
// generation.
func (s *Store) retain() (*generation, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	gen.refs.Add(1)
	s.genMu.RUnlock()
	return gen, nil
}

// borrow returns the live generation with genMu locked for reading. The caller must unlock genMu.
func (s *Store) borrow() (*generation, error) {
	s.genMu.RLock()
	if s.gen == nil {
		s.genMu.RUnlock()
		return nil, fmt.Errorf("store %s: %w", s.dir, oncelog.ErrClosed)
	}
	return s.gen, nil
}

// unref drops a reference to gen. When the last reference is dropped, it closes the database. If that
// was the live one, the store has been closed, so unref also frees the store's resources.
func (s *Store) unref(gen *generation) error {
	if gen.refs.Add(-1) > 0 {
		return nil
	}
	if gen.isReplaced {
		s.removeGeneration(gen)
		return nil
	}
	return s.finish(func() error { return errors.Join(gen.close(), s.release()) })
}

// drop is unref for code whose caller may no longer wait for it.
func (s *Store) drop(gen *generation) {
	if err := s.unref(gen); err != nil {
		s.log.Warn("close after a failure", "error", err)
	}
}

// A store's directory contains files and directories with these names.
const (
	lockName         = "LOCK"
	currentName      = "CURRENT"
	currentTemp      = "CURRENT.tmp"
	indexName        = "index"
	generationPrefix = "gen-"
	checkpointPrefix = "checkpoint-"
	incomingPrefix   = "incoming-"
	// Earlier versions remove a [Partial], because its name begins like that of any incoming snapshot.
	partialPrefix = incomingPrefix + "copy-"
)

func generationName(number uint64) string { return fmt.Sprintf("%s%06d", generationPrefix, number) }

// transientDir returns the path of a new temporary directory, whose content will be purged up to a
// log index. Open removes the ones that a crash left behind.
func (s *Store) transientDir(prefix string, purged uint64) string {
	dir := s.fs.PathJoin(s.dir, fmt.Sprintf("%s%d", prefix, s.serial.Add(1)))
	s.copies.add(dir, purged)
	return dir
}

// Free returns how many bytes are free on the store's disk.
func (s *Store) Free() (uint64, error) {
	usage, err := s.fs.GetDiskUsage(s.dir)
	return usage.AvailBytes, err
}

// Checksum returns the CRC-32C of the joined parts.
func Checksum(parts ...[]byte) uint32 { return layout.Checksum(parts...) }

// writeFile creates a file from r and syncs it. It doesn't sync the directory.
func writeFile(vs vfs.FS, path string, r io.Reader) (err error) {
	f, err := vs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := io.Copy(f, r); err != nil {
		return err
	}
	return f.Sync()
}

// unwritableFS is the file system of a store that is only read. It can also lock a file on a disk
// that is mounted read-only, or a file that belongs to another user: if the file can't be written,
// opening it is enough.
type unwritableFS struct{ vfs.FS }

// Lock implements [vfs.FS].
func (u unwritableFS) Lock(name string) (io.Closer, error) {
	lock, err := u.FS.Lock(name)
	if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		return u.Open(name)
	}
	return lock, err
}

// Unwrap implements [vfs.FS].
func (u unwritableFS) Unwrap() vfs.FS { return u.FS }

// markerFS is the file system that Pebble uses. It syncs a directory before a marker file is
// created in it.
//
// Pebble creates a new manifest, then a marker that names the manifest, and only then syncs the
// directory. A power loss could keep the marker but lose the manifest, and the database would no
// longer open. Markers are rarely created, so the extra sync costs little.
type markerFS struct{ vfs.FS }

// Create implements [vfs.FS].
func (m markerFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(m.PathBase(name), "marker.") {
		if err := disk.SyncDir(m.FS, m.PathDir(name)); err != nil {
			return nil, err
		}
	}
	return m.FS.Create(name, category)
}

// Unwrap implements [vfs.FS].
func (m markerFS) Unwrap() vfs.FS { return m.FS }

// compact merges the tables that have keys from start to end. If ctx ends, it only stops waiting: Pebble panics
// if a manual compaction is canceled after it was chosen but before it starts.
func (g *generation) compact(ctx context.Context, start, end []byte) error {
	done := make(chan error, 1)
	g.compactions.Go(func() { done <- g.db.Compact(context.WithoutCancel(ctx), start, end, false) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
