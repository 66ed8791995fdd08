package dedup

import (
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// keysOnly is a database without events.
type keysOnly struct {
	db    *pebble.DB
	files *Files
}

func (k keysOnly) Pebble() (*pebble.DB, string, *Files)             { return k.db, "db", k.files }
func (keysOnly) DurableIndex() (uint64, error)                      { return 0, nil }
func (keysOnly) AppendBlock(dst []Entry, _ uint64) ([]Entry, error) { return dst, nil }

// newKeysOnly stores keys in tables of a size. Each id is the key's index plus 1.
func newKeysOnly(tb testing.TB, fs vfs.FS, keys []Key, tableBytes int64, blockBytes int) keysOnly {
	files := NewFiles(fs, 10)
	o := &pebble.Options{
		FS: files, FormatMajorVersion: pebble.FormatNewest, DisableAutomaticCompactions: true, DisableTableStats: true,
		DisableWAL: true,
	}
	o.Levels[0] = pebble.LevelOptions{
		FilterPolicy: bloom.FilterPolicy(FilterBits(0)), BlockSize: blockBytes, IndexBlockSize: 1 << 20,
		Compression: func() *sstable.CompressionProfile { return sstable.NoCompression },
	}
	o.TargetFileSizes[0] = tableBytes
	db, err := pebble.Open("db", o)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, db.Close()) })
	batch := db.NewBatch()
	for i, k := range keys {
		key, value := k.Encode(), make([]byte, ValueLen)
		Value{ID: uint64(i + 1)}.Put(value)
		require.NoError(tb, batch.Set(key[:], value, nil))
	}
	// In the tables of earlier releases, dedup keys have neighbors of other kinds.
	for _, kind := range []byte{Kind - 1, Kind + 1, Kind + 2} {
		require.NoError(tb, batch.Set([]byte{kind, 1}, make([]byte, blockBytes), nil))
	}
	require.NoError(tb, batch.Commit(pebble.NoSync))
	require.NoError(tb, db.Flush())
	return keysOnly{db, files}
}

func (k keysOnly) newFinder(tb testing.TB, cacheBytes int64) *Finder {
	k.files.NoteChange()
	f := NewFinder(Config{
		FS: k.files, CacheBytes: cacheBytes, Sizes: DefaultSizes(64 << 10),
		OnMemory:  func(used, _ int64) { require.LessOrEqual(tb, used, cacheBytes) },
		OnLookups: func(int, int, time.Duration) {},
	})
	tb.Cleanup(f.Clear)
	return &f
}

func (k keysOnly) lookUp(tb testing.TB, f *Finder, keys []Key) (entries []*Entry) {
	for _, key := range slices.SortedFunc(slices.Values(keys), Key.Compare) {
		entries = append(entries, &Entry{Key: key})
	}
	require.NoError(tb, f.LookUp(k, entries))
	return entries
}

func keysOf(count int, nth func(int) Key) (keys []Key) {
	for i := range count {
		keys = append(keys, nth(i))
	}
	return keys
}

func absentKey(i int) Key { return nthKey(i + 1e9) }

func TestAKeyIsFoundIfItsListedTableIsGone(t *testing.T) {
	t.Parallel()
	source := newKeysOnly(t, vfs.NewMem(), keysOf(10_000, nthKey), 64<<10, TableBlockBytes)
	f := source.newFinder(t, 1<<20)
	countStored := func(keys, step int) int {
		entries := source.lookUp(t, f, keysOf(keys, func(i int) Key { return nthKey(i * step) }))
		return len(slices.DeleteFunc(entries, func(e *Entry) bool { return e.ID == 0 }))
	}
	require.Equal(t, 1, countStored(1, 1))
	loaded := 0
	for _, table := range f.tables.all {
		table.path += ".deleted"
		if table.hasFilter() {
			loaded++
		}
	}
	require.Equal(t, 1, loaded)
	require.Greater(t, len(f.tables.all), 1, "the other tables aren't loaded")
	require.Equal(t, 100, countStored(150, 100))
}

func TestEachVerdictEqualsPebblesWithAnyMemory(t *testing.T) {
	t.Parallel()
	const most = math.MaxUint64
	for name, nth := range map[string]func(int) Key{
		"hashes":              nthKey,
		"many topics":         func(i int) Key { return Key{uint32(i / 3), nthKey(i).Hi, 0} },
		"topics of all sizes": func(i int) Key { return Key{uint32(bits.Len(uint(i))) << 28, nthKey(i).Hi, 0} },
		"the same event_ids":  func(i int) Key { return Key{uint32(250 + i%20), nthKey(i / 20).Hi, 0} },
		"equal first halves":  func(i int) Key { return Key{1, nthKey(i / 500).Hi, uint64(2 * i)} },
		"equal prefixes":      func(i int) Key { return Key{1, uint64(i/100)<<59 + uint64(i), most} },
		"extremes":            func(i int) Key { return Key{-uint32(i & 1), -uint64(i >> 1 & 1), uint64(i/4 - 100)} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stored := keysOf(2000, nth)
			source := newKeysOnly(t, vfs.NewMem(), stored, 40<<10, 200)
			pebbles, want := durableKeys{db: source.db}, map[Key]Value{}
			for _, k := range stored {
				for _, near := range []Key{k, {k.Topic, k.Hi, k.Lo + 1}, {k.Topic, k.Hi - 1, most}, {k.Topic + 1, k.Hi, k.Lo}} {
					var err error
					want[near], err = pebbles.find(near)
					require.NoError(t, err)
				}
				require.NotZero(t, want[k])
			}
			require.NoError(t, pebbles.close(nil))
			for _, cacheBytes := range []int64{1, 2 << 10, 5 << 10, 16 << 10, 1 << 20} {
				for _, e := range source.lookUp(t, source.newFinder(t, cacheBytes), slices.Collect(maps.Keys(want))) {
					if e.Value != want[e.Key] || e.askedPebble {
						t.Fatalf("with %d bytes: %+v, but Pebble has %+v", cacheBytes, *e, want[e.Key])
					}
				}
			}
		})
	}
}

// countingFS counts the reads of its files.
type countingFS struct {
	vfs.FS
	reads, announced atomic.Int64
	// waits is how often a read was the only announced one, which leaves the disk without work afterwards.
	waits atomic.Int64
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := c.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return countingFile{file, c}, nil
}

func (f countingFile) Prefetch(int64, int64) error {
	f.fs.announced.Add(1)
	return nil
}

func (f countingFile) ReadAt(p []byte, at int64) (int, error) {
	if f.fs.reads.Add(1) >= f.fs.announced.Load() {
		f.fs.waits.Add(1)
	}
	return f.File.ReadAt(p, at)
}

func TestANewKeyCostsFewReadsWithoutAFilter(t *testing.T) {
	t.Parallel()
	const stored, sought = 60_000, 500
	disk := &countingFS{FS: vfs.NewMem()}
	source := newKeysOnly(t, disk, keysOf(stored, nthKey), 1<<20, TableBlockBytes)
	for cacheBytes, reads := range map[int64]int{stored * 0.07: 1, 1: 2} {
		f := source.newFinder(t, cacheBytes)
		source.lookUp(t, f, keysOf(sought, absentKey))
		disk.reads.Store(0)
		for _, k := range keysOf(sought, absentKey) {
			require.Equal(t, Entry{Key: k}, *source.lookUp(t, f, []Key{k})[0])
		}
		require.InEpsilon(t, reads*sought, disk.reads.Load(), 0.02, "with %d bytes", cacheBytes)
	}
}

func TestALookupOnlyReadsItsOwnTables(t *testing.T) {
	t.Parallel()
	disk := &countingFS{FS: vfs.NewMem()}
	source := newKeysOnly(t, disk, keysOf(10_000, nthKey), TableBlockBytes, TableBlockBytes)
	for _, cacheBytes := range []int64{1, 1 << 20} {
		f := source.newFinder(t, cacheBytes)
		disk.reads.Store(0)
		source.lookUp(t, f, keysOf(1, nthKey))
		require.Greater(t, len(f.tables.all), 50)
		require.Less(t, disk.reads.Load(), int64(10))
	}
}

func TestTheDiskHasWorkUntilALookupEnds(t *testing.T) {
	t.Parallel()
	disk := &countingFS{FS: vfs.NewMem()}
	source := newKeysOnly(t, disk, keysOf(10_000, nthKey), 1<<20, TableBlockBytes)
	f, keys := source.newFinder(t, 4<<10), keysOf(10*OverlappingReads, nthKey)
	source.lookUp(t, f, keys)
	*disk = countingFS{FS: disk.FS}
	source.lookUp(t, f, keys)
	require.EqualValues(t, len(keys), disk.announced.Load())
	require.LessOrEqual(t, disk.waits.Load(), 1+disk.reads.Load()-disk.announced.Load())
}

// The tables are listed again after each flush and compaction. A billion keys take about 9,000.
func BenchmarkListingTables(b *testing.B) {
	keys := keysOf(9000, func(i int) Key { return Key{Hi: uint64(i)} }) // in order, like the tables of a level
	source := newKeysOnly(b, vfs.NewMem(), keys, 1, TableBlockBytes)
	f := source.newFinder(b, 1<<20)
	for b.Loop() {
		source.files.NoteChange()
		require.NoError(b, f.refresh(source))
	}
	b.ReportMetric(float64(len(f.tables.all)), "tables")
}
