package store

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// readCounter counts the bytes that are read from tables, and the tables that are open.
type readCounter struct {
	vfs.FS
	bytes, open atomic.Int64
}

type countedTable struct {
	vfs.File
	counter *readCounter
}

func (c *readCounter) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	c.open.Add(1)
	return countedTable{f, c}, nil
}

func (f countedTable) ReadAt(p []byte, at int64) (int, error) {
	f.counter.bytes.Add(int64(len(p)))
	return f.File.ReadAt(p, at)
}

func (f countedTable) Close() error {
	f.counter.open.Add(-1)
	return f.File.Close()
}

// numberedEvents returns count events, whose numbers are step apart.
func numberedEvents(first, count, step int) (events []*oncelog.Event) {
	for i := range count {
		events = append(events, event("a", fmt.Sprint(first+i*step), `{}`))
	}
	return events
}

// openUncompared opens a store with small tables, which only reads what it would read outside of tests.
func openUncompared(t *testing.T, fs vfs.FS, budget int64, changes ...func(*Options)) (*Store, error) {
	sizes := defaultKeySizes(64 << 10)
	sizes.tableBytes = 128 << 10
	o := Options{FS: fs, CacheBytes: 1 << 20, KeyCacheBytes: budget, sizes: sizes, trustsKeys: true}
	for _, change := range changes {
		change(&o)
	}
	s, err := Open(testDir, o)
	if err == nil {
		t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

// diskWithKeys returns a disk whose store has the events from number 0 on, all in the last level.
func diskWithKeys(t *testing.T, keys int) *vfs.MemFS {
	disk := vfs.NewCrashableMem()
	s, err := openUncompared(t, disk, 0)
	require.NoError(t, err)
	for half := range 2 {
		publish(t, s, numberedEvents(half*keys/2, keys/2, 1)...)
		require.NoError(t, s.gen.compact(t.Context(), []byte{0}, []byte{0xff}))
	}
	require.NoError(t, s.Close())
	return disk
}

// rewriteAsEarlierRelease gives a store the tables of 0.6.0, whose dedup keys were compressed, and shared a table
// with the keys after them.
func rewriteAsEarlierRelease(t *testing.T, disk vfs.FS) {
	o := &pebble.Options{FS: disk, DisableWAL: true, Logger: pebbleLogger{newStore("", Options{Logger: slog.New(slog.DiscardHandler)})}}
	always := *sstable.FastestCompression
	always.MinReductionPercent = 0
	for i := range o.Levels {
		o.Levels[i] = pebble.LevelOptions{
			IndexBlockSize: indexBlockBytes, FilterPolicy: bloomFilter(),
			Compression: func() *sstable.CompressionProfile { return &always },
		}
	}
	db, err := pebble.Open(disk.PathJoin(testDir, generationName(1)), o)
	require.NoError(t, err)
	// Deleting two keys that don't exist makes the compaction rewrite all tables between them.
	first, last := []byte{kindDedup}, []byte{0xff}
	require.NoError(t, errors.Join(db.Delete(first, pebble.NoSync), db.Delete(last, pebble.NoSync)))
	require.NoError(t, db.Compact(t.Context(), first, last, false))
	require.NoError(t, db.Close())
}

func TestLookupsReadLittleRightAfterAStart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const stored = 40_000
	today := diskWithKeys(t, stored)
	earlier := today.CrashClone(vfs.CrashCloneCfg{})
	rewriteAsEarlierRelease(t, earlier)
	requireFewReads(t, &readCounter{FS: today}, stored)
	requireFewReads(t, &readCounter{FS: earlier}, stored)
}

func requireFewReads(t *testing.T, disk *readCounter, stored int) {
	const batch = 2 * shortageWindow
	s, err := openUncompared(t, disk, 0)
	require.NoError(t, err)
	require.EqualValues(t, 200, publish(t, s, numberedEvents(-200, 200, 1)...).Count)
	require.Less(t, disk.bytes.Swap(0)/int64(stored), int64(10), "the start has read the keys themselves")

	require.EqualValues(t, batch, publish(t, s, numberedEvents(stored, batch, 1)...).Count)
	require.Less(t, disk.bytes.Swap(0)/batch, int64(dedup.TableBlockBytes/30), "bytes per new event")
	require.Zero(t, publish(t, s, numberedEvents(0, 400, stored/400)...).Count)
	require.Less(t, disk.bytes.Swap(0)/400, int64(dedup.TableBlockBytes*5/4), "bytes per old duplicate")

	memory := s.Memory()
	require.False(t, memory.KeyCacheIsShort)
	require.Zero(t, memory.KeyWait)
	require.InDelta(t, 1.35, float64(memory.KeysUsed)/float64(stored), 0.1, "bytes per key")
	require.NoError(t, s.Close())
	require.Zero(t, s.Memory().KeysUsed)
	require.Zero(t, disk.open.Load())
}

func TestTooLittleMemoryForKeysCostsOneBlockAndIsReported(t *testing.T) {
	t.Parallel()
	const stored, batch, half = 40_000, shortageWindow, 27_000
	disk := &readCounter{FS: diskWithKeys(t, stored)}
	s, err := openUncompared(t, disk, half)
	require.NoError(t, err)
	require.EqualValues(t, batch, publish(t, s, numberedEvents(stored, batch, 1)...).Count)
	require.Less(t, disk.bytes.Load()/batch, int64(dedup.TableBlockBytes*3/4))
	memory := s.Memory()
	require.True(t, memory.KeyCacheIsShort)
	require.LessOrEqual(t, memory.KeysUsed, int64(half))
	require.InEpsilon(t, 2*half, memory.KeysWanted, 0.15)
}

func TestAnIdleTopicLeavesItsMemoryToTheOthers(t *testing.T) {
	t.Parallel()
	const stored, budget, idle = 20_000, 20_000, 2 * shortageWindow
	s, err := openUncompared(t, diskWithKeys(t, stored), budget, func(o *Options) { o.sizes.IdleLookups = idle })
	require.NoError(t, err)
	publishTo := func(topic string, first, count int) {
		events := numberedEvents(first, count, 1)
		for _, e := range events {
			e.Topic = topic
		}
		publish(t, s, events...)
	}
	publish(t, s, numberedEvents(stored, shortageWindow, 1)...)
	require.True(t, s.Memory().KeyCacheIsShort)
	publishTo("b", 0, shortageWindow)
	require.NoError(t, s.gen.compact(t.Context(), []byte{0}, []byte{0xff}))
	publish(t, s, numberedEvents(0, 200, 1)...)
	publishTo("c", 0, idle)
	s.memory.keys = shortage{}
	publishTo("b", shortageWindow, shortageWindow)
	require.False(t, s.Memory().KeyCacheIsShort)
	require.Greater(t, s.Memory().KeysWanted, int64(budget))
}

func TestWaitsForKeysAreLongOnceTheyTakeHalfOfTheTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const stored, read = 2000, 100 * time.Millisecond
		var delay atomic.Int64
		disk := errorfs.Wrap(diskWithKeys(t, stored), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt {
				time.Sleep(time.Duration(delay.Load()))
			}
			return nil
		}))
		s, err := openUncompared(t, disk, 500)
		require.NoError(t, err)
		publish(t, s, numberedEvents(stored, shortageWindow, 1)...)
		_, err = s.Flush() // so that nothing reads in the background
		require.NoError(t, err)
		synctest.Wait()
		s.gen.keyWaitAtFlush.Store(int64(time.Hour)) // and no flush follows
		delay.Store(int64(read))
		publishFor := func(total, every time.Duration) {
			for range total / every {
				next := time.After(every)
				publish(t, s, numberedEvents(int(s.LastID()), 1, 1)...)
				<-next
			}
		}
		publishFor(3*time.Minute, 3*read)
		require.InEpsilon(t, time.Minute, s.Memory().KeyWait, 0.1)
		require.True(t, s.Memory().KeyCacheIsShort)
		require.False(t, s.Memory().KeyWaitIsLong)

		publishFor(time.Minute, read*3/2)
		require.True(t, s.Memory().KeyWaitIsLong)

		delay.Store(0)
		time.Sleep(shortageSeconds * time.Second)
		publish(t, s, numberedEvents(int(s.LastID()), shortageWindow, 1)...)
		require.True(t, s.Memory().KeyCacheIsShort)
		require.False(t, s.Memory().KeyWaitIsLong)
	})
}

func TestACrashLeavesFewSlowLookupsToRepeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := openUncompared(t, diskWithKeys(t, 100), 0)
		require.NoError(t, err)
		unflushedAfter := func(commits int, wait time.Duration) uint64 {
			for range commits {
				publish(t, s, numberedEvents(int(s.LastID()), 1, 1)...)
				synctest.Wait() // a flush that has begun ends
				s.memory.keyWaits.add(wait)
			}
			durable, _, err := s.DurableMeta("")
			require.NoError(t, err)
			return s.Applied().Index - durable.Index
		}
		require.EqualValues(t, 50, unflushedAfter(50, time.Millisecond), "quick reads cause no flush")
		require.EqualValues(t, 10, unflushedAfter(50, 100*time.Millisecond))

		_, err = s.Flush()
		require.NoError(t, err)
		require.EqualValues(t, 15, unflushedAfter(15, 100*time.Millisecond), "any flush restarts the count")
	})
}

func TestAShortageIsReportedForAWhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s shortage
		for range shortageWindow {
			s.addReads(1)
			s.addLookups(1)
		}
		s.addLookups(shortageWindow) // such as a batch of retries
		require.True(t, s.isCurrent())
		time.Sleep(shortageSeconds * time.Second)
		require.False(t, s.isCurrent())
	})
}

func TestTooLittleMemoryForRowsIsReported(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	customers := make([]string, 2*shortageWindow)
	for i := range customers {
		customers[i] = fmt.Sprint("c", i)
	}
	for size, isShort := range map[int64]bool{0: false, 64 << 10: true} {
		disk := vfs.NewMem()
		s := openWithRowCache(t, disk, size)
		play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
		play(t, s, spending("usage", "a", 0, customers...))
		require.NoError(t, s.Close())
		s = openWithRowCache(t, disk, size) // a cache that is only cold isn't short
		play(t, s, spending("usage", "b", 0, customers...))
		require.Equal(t, isShort, s.Memory().RowCacheIsShort)
		require.False(t, s.Memory().FilterIsShort)

		require.Eventually(t, s.gen.rows.complete.Load, time.Minute, time.Millisecond)
		for i := range 4 * s.gen.rows.Bytes() {
			s.gen.rows.Add(filterKey(i).Hash())
		}
		play(t, s, changing(MeterChange{Create: newMeter(t, 2)}))
		play(t, s, spending("usage", "c", 0, customers...))
		require.True(t, s.Memory().FilterIsShort)
		require.NoError(t, s.Close())
	}
}

// A bit flips in a table's blocks, filter, index or footer.
func TestADamagedTableNeverMakesAKeyLookNew(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	for parts, budget := range []int64{1, 200, 0} {
		requireDamageIsNoticed(t, budget, parts)
	}
}

func requireDamageIsNoticed(t *testing.T, budget int64, parts int) {
	const stored = 300
	intact, retries := diskWithKeys(t, stored), records(numberedEvents(0, stored, 1)...)
	s, err := openUncompared(t, intact.CrashClone(vfs.CrashCloneCfg{}), budget)
	require.NoError(t, err)
	publish(t, s, numberedEvents(0, 1, 1)...)
	require.Equal(t, parts, s.keys.Inspect().Tables[0].Parts)
	path := s.keys.Inspect().Tables[0].Path
	file, err := intact.Stat(path)
	require.NoError(t, err)
	noticed := 0
	// The steps are small near the end, where the small parts are.
	var backs []int64
	for back := int64(1); back <= file.Size(); back += 10 + back/10 {
		backs = append(backs, back)
	}
	some := someOf(t, backs)
	for i, back := range slices.Concat(some, backs) {
		if i >= len(some) && noticed > 0 { // A sample can miss all bytes that a lookup reads.
			break
		}
		disk := intact.CrashClone(vfs.CrashCloneCfg{})
		s, err := openUncompared(t, disk, budget)
		require.NoError(t, err)
		if back%2 == 0 { // the damage comes after the table was loaded
			publish(t, s, numberedEvents(0, 1, 1)...)
		}
		flip(t, disk, path, file.Size()-back)
		step := Step{Records: retries, IDs: new(Range), Outcomes: new([]Outcome)}
		if err := s.Write(RaftPosition{Index: 4, Term: 1}, []Step{step}, noMeta); err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			require.ErrorIs(t, s.checkFailed(), oncelog.ErrCorrupt, "the node must stop")
			noticed++
		}
		require.EqualValues(t, stored, s.LastID(), "%d bytes before the end", back)
		_ = s.Close()
	}
	require.Positive(t, noticed)
}

func TestLookupsKeepNeitherTooManyNorDeletedTablesOpen(t *testing.T) {
	t.Parallel()
	// Of these, Pebble gets 66, and overlapping reads get 64.
	s, err := openUncompared(t, diskWithKeys(t, 10_000), 0, func(o *Options) { o.OpenTables = 132 })
	require.NoError(t, err)
	open := s.gen.files.CountOpen
	require.EqualValues(t, 50, publish(t, s, numberedEvents(0, 150, 100)...).Count)
	require.Greater(t, len(s.keys.Inspect().Tables), 2)
	require.Equal(t, 2, open())
	// No lookup follows, as after a purge on an idle node.
	require.NoError(t, s.gen.compact(t.Context(), []byte{0}, []byte{0xff}))
	require.NoError(t, stepsOf(s).AwaitOldFiles(t.Context()))
	require.Zero(t, open())
}
