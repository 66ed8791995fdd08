package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// erase applies an erasure as the next log entry, and returns its index.
func erase(t anyT, s *Store, expired bool, ids ...uint64) uint64 {
	t.Helper()
	events, err := s.PlanErasure(t.Context(), ids)
	require.NoError(t, err)
	e := s.Erased().Erase(events)
	e.Index, e.Expired = s.Applied().Index+1, expired
	require.NoError(t, s.Write(RaftPosition{Index: e.Index, Term: 1}, []Step{{Erasures: []PurgeRequest{e}}}, noMeta))
	return e.Index
}

func awaitPurged(t anyT, s *Store, index uint64) {
	t.Helper()
	require.Eventually(t, func() bool { return s.Purged() >= index }, time.Minute, time.Millisecond)
}

// filesWith returns the files below dir that contain a text.
func filesWith(t *testing.T, fs vfs.FS, dir, text string) (found []string) {
	t.Helper()
	visitFiles(t, fs, dir, func(path string, data []byte) {
		if bytes.Contains(data, []byte(text)) {
			found = append(found, path)
		}
	})
	return found
}

// visitFiles calls visit with each file below dir.
func visitFiles(t *testing.T, fs vfs.FS, dir string, visit func(path string, data []byte)) {
	t.Helper()
	names, err := fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if i, err := fs.Stat(path); err == nil && i.IsDir() {
			visitFiles(t, fs, path, visit)
		} else if f, err := fs.Open(path); err == nil { // else it was deleted in the meantime
			data, err := io.ReadAll(f)
			require.NoError(t, err)
			require.NoError(t, f.Close())
			visit(path, data)
		}
	}
}

// fillRandom publishes batches of ten events whose topics take turns, and returns the events. They
// are random, so the tables contain their texts uncompressed.
func fillRandom(t *testing.T, s *Store, batches int, topics ...string) (all []*oncelog.Event) {
	t.Helper()
	random := rand.New(rand.NewPCG(s.LastID(), 1))
	for range batches {
		for i := range 10 {
			e := event(topics[i%len(topics)], randomText(random, 20), randomText(random, 100))
			e.Source = randomText(random, 20)
			all = append(all, e)
		}
		publish(t, s, all[len(all)-10:]...)
	}
	_, err := s.Flush()
	require.NoError(t, err)
	return all
}

// tracesOf returns how many of an event's event_id, source and payload are in the store's files.
func tracesOf(t *testing.T, fs vfs.FS, e *oncelog.Event) (n int) {
	t.Helper()
	for _, text := range []string{e.EventID, e.Source, string(e.Payload)} {
		n += min(1, len(filesWith(t, fs, testDir, text[4:16])))
	}
	return n
}

func TestReadersSkipErasedEvents(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	all := fillRandom(t, s, 5, "a", "b")
	queries := []oncelog.Query{
		{Whole: 1},
		{Order: oncelog.ByIDDescending},
		{Order: oncelog.ByTime},
		{Order: oncelog.ByTimeDescending, Topics: []string{"a"}},
		{Topics: []string{"b"}, Whole: 1},
		{EventID: all[2].EventID},
		{Source: all[2].Source},
		{After: 2, Before: 4},
		{Search: []string{string(all[2].Payload[1:20])}},
	}
	gone := []uint64{1, 3, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 50}
	var want [][]oncelog.Record
	for _, q := range queries {
		found := collect(t, s, q)
		require.NotEmpty(t, found, "%+v", q)
		want = append(want, slices.DeleteFunc(found, func(r oncelog.Record) bool { return slices.Contains(gone, r.ID) }))
	}
	before := s.State()
	s.stopBackground() // so that the records are still there
	index := erase(t, s, false, gone...)
	erased := s.State()
	check := func() {
		for i, q := range queries {
			require.Equal(t, want[i], collect(t, s, q), "%+v", q)
		}
		for wantErased, q := range map[uint64]oncelog.Query{
			13: {EventID: all[3].EventID}, 7: {Topics: []string{"a"}}, 3: {After: 3, Before: 14}, 0: {Until: all[0].Timestamp},
		} {
			scan := newScan(t, s, q)
			got, err := scanIDs(scan)
			require.NoError(t, err)
			require.Equal(t, ids(collect(t, s, q)), got, "%+v", q)
			require.Equal(t, wantErased, scan.Erased(), "%+v", q)
		}
		require.Equal(t, erased, s.State())
		requireVerified(t, s)
	}
	check()
	require.Less(t, s.Purged(), index)
	s.startBackground()
	awaitPurged(t, s, index)
	check()

	require.Equal(t, before.Counters, erased.Counters)
	require.Equal(t, []uint64{37, 18, 19}, []uint64{erased.Retained, erased.Topics[0].Retained, erased.Topics[1].Retained})
	require.NotEqual(t, before.Digest, erased.Digest)
	other := *all[2]
	other.Payload = []byte(`"another"`)
	require.Equal(t, []Outcome{{ID: 3, Duplicate: true, Erased: true}, {ID: 3, Duplicate: true, Erased: true}}, publish(t, s, all[2], &other).Outcomes)
	trim(t, s, "a", Keep{From: 21})
	require.Equal(t, uint64(15+19), s.State().Retained, "an event that is erased and removed is missing once")
}

// A long scan reads tables directly, so it may find a block as it was before the purge.
func TestALongScanSkipsErasedEvents(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	const events = read.CachedIDs + 1000
	for s.LastID() < events {
		batch := make([]*oncelog.Event, min(5000, events-s.LastID()))
		for i := range batch {
			batch[i] = event("a", fmt.Sprint(s.LastID(), ".", i), `1`)
		}
		publish(t, s, batch...)
	}
	s.stopBackground()
	gone := []uint64{1, 70_000, events}
	index := erase(t, s, false, gone...)
	_, err := s.Flush()
	require.NoError(t, err)
	check := func(scan *ParallelScan) {
		require.NotEmpty(t, read.Inspect(scan).Tables())
		got, err := scanIDs(scan)
		require.NoError(t, err)
		require.Len(t, got, events-len(gone))
		require.False(t, slices.ContainsFunc(got, s.Erased().Has))
		require.Equal(t, uint64(len(gone)), scan.Erased())
	}
	check(newScan(t, s, oncelog.Query{}))
	begun := newScan(t, s, oncelog.Query{})
	s.startBackground()
	awaitPurged(t, s, index)
	check(begun)
	check(newScan(t, s, oncelog.Query{}))
}

// A scan must not return totals of a state that never existed.
func TestAPurgeOvertakesAScan(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 2, "a", "b")
	selected, other := newScan(t, s, oncelog.Query{}), newScan(t, s, oncelog.Query{Topics: []string{"b"}})
	awaitPurged(t, s, erase(t, s, false, 1))
	_, err := scanIDs(selected)
	require.ErrorIs(t, err, oncelog.ErrUnavailable)
	got, err := scanIDs(other)
	require.NoError(t, err)
	require.Len(t, got, 10)
}

func TestAPurgeWaitsForOldFiles(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	all := fillRandom(t, s, 20, "a")
	reason := randomText(rand.New(rand.NewPCG(1, 2)), 30)
	for _, value := range [][]byte{[]byte(reason), nil} {
		setMeta(t, s, RaftPosition{Index: s.Applied().Index + 1, Term: 1}, "failing/1", value)
		_, err := s.Flush()
		require.NoError(t, err)
	}
	require.NotEmpty(t, filesWith(t, fs, testDir, reason))
	require.Equal(t, 3, tracesOf(t, fs, all[41]))
	old, err := s.Checkpoint()
	require.NoError(t, err)
	reading, err := s.gen.db.NewIter(nil)
	require.NoError(t, err)

	index := erase(t, s, false, 42)
	require.Never(t, func() bool { return s.Purged() >= index }, 300*time.Millisecond, time.Millisecond, "an iterator keeps the old tables")
	require.NoError(t, reading.Close())
	awaitPurged(t, s, index)
	require.Less(t, s.AllPurged(), index, "the checkpoint has the event")
	fresh, err := s.Checkpoint()
	require.NoError(t, err)
	require.GreaterOrEqual(t, fresh.Purged(), index)
	require.NoError(t, old.Close())
	require.GreaterOrEqual(t, s.AllPurged(), index)
	require.Zero(t, tracesOf(t, fs, all[41]))
	require.Empty(t, filesWith(t, fs, testDir, reason))
	require.Equal(t, 3, tracesOf(t, fs, all[42]))
	require.NoError(t, fresh.Close())
}

func TestASnapshotBringsItsPurges(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	leader, follower := openStore(t, vfs.NewMem()), openStore(t, fs)
	all := fillRandom(t, leader, 3, "a")
	leader.stopBackground()
	index := erase(t, leader, false, 7)
	c, err := leader.Checkpoint()
	require.NoError(t, err)
	stream := c.Reader()
	incoming, err := follower.Receive(t.Context(), stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	require.NoError(t, c.Close())
	require.Equal(t, 3, tracesOf(t, fs, all[6]))
	require.NoError(t, follower.Swap(incoming))
	// The old generation is deleted in the background, which can take longer than the purge.
	require.Eventually(t, func() bool { return follower.AllPurged() == index }, time.Minute, time.Millisecond)
	require.Zero(t, tracesOf(t, fs, all[6]))
	require.Equal(t, leader.State(), follower.State())
}

// fillAndTrim leaves the remains of removed events in all places: those up to 630 are in deleted
// blocks of a virtual table, and those of the topic b up to 1000 share their blocks with kept
// events.
func fillAndTrim(t *testing.T, s *Store) []*oncelog.Event {
	t.Helper()
	all := slices.Concat(fillRandom(t, s, 70, "b"), fillRandom(t, s, 40, "a", "a", "a", "b"))
	require.NoError(t, s.gen.compact(t.Context(), layout.BlockKey(0), layout.KeyAfter(kindBlock)))
	trim(t, s, "b", Keep{From: 1001})
	require.Eventually(t, func() bool {
		levels, err := s.gen.db.SSTables()
		return err == nil && slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Virtual })
	}, time.Minute, time.Millisecond)
	return all
}

func TestRemovedEventsArePurged(t *testing.T) {
	t.Parallel()
	for _, expired := range []bool{false, true} {
		t.Run(fmt.Sprint("expired ", expired), func(t *testing.T) {
			t.Parallel()
			fs := vfs.NewMem()
			s := openStore(t, fs)
			all := fillAndTrim(t, s)
			kept, gone := collect(t, s, oncelog.Query{}), []uint64{5, 984}
			require.Equal(t, 3, tracesOf(t, fs, all[983]))
			if expired {
				awaitPurged(t, s, erase(t, s, true))
			} else {
				awaitPurged(t, s, erase(t, s, false, gone...))
			}
			for _, id := range gone {
				require.Zero(t, tracesOf(t, fs, all[id-1]), "event %d", id)
			}
			require.Zero(t, s.Erased().Len())
			require.Equal(t, kept, collect(t, s, oncelog.Query{}))
			requireVerified(t, s)
		})
	}
}

// After a power loss before any write of a purge, the store has all other events. It only claims to
// be purged if it is, and it completes the purge otherwise.
func TestCrashAtEachStepOfAPurge(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	c, fs := newCrasher()
	s := openStore(t, fs)
	all := fillAndTrim(t, s)
	gone, before := []uint64{5, 801, 984, 1100}, s.State()
	var index uint64
	crashes := c.during(func() {
		index = erase(t, s, false, gone...)
		awaitPurged(t, s, index)
	})
	want, kept := s.State(), collect(t, s, oncelog.Query{})
	crashes = append(crashes, crash{"after the purge", c.disk.CrashClone(vfs.CrashCloneCfg{})})
	require.NoError(t, s.Close())

	replayed := 0
	for _, crash := range crashes {
		s, err := Open(testDir, Options{FS: crash.disk, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
		require.NoError(t, err, crash.op)
		if strings.HasPrefix(crash.op, "after") {
			require.Equal(t, index, s.Purged(), "a complete purge isn't repeated")
		}
		if s.Applied().Index < index {
			require.Equal(t, before, s.State(), crash.op)
			require.Len(t, collect(t, s, oncelog.Query{}), len(kept)+2, crash.op)
			erase(t, s, false, gone...)
			replayed++
		}
		awaitPurged(t, s, index)
		require.Equal(t, want, s.State(), crash.op)
		require.Equal(t, kept, collect(t, s, oncelog.Query{}), crash.op)
		for _, id := range gone {
			require.Empty(t, filesWith(t, crash.disk, testDir, string(all[id-1].Payload[4:16])), "event %d, %s", id, crash.op)
		}
		require.NoError(t, verifyCheckpoint(t, s, false), crash.op)
		require.NoError(t, s.Close())
	}
	require.Positive(t, replayed)
	t.Logf("%d power losses, %d of them before the erasure was on disk", len(crashes), replayed)
}

func TestVerifyFindsAnEventThatWasOverwritten(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 1, "a")
	awaitPurged(t, s, erase(t, s, false, 2))
	require.NoError(t, s.gen.db.Delete(binary.BigEndian.AppendUint64([]byte{kindErased}, 2), pebble.NoSync))
	_, err := verifyDatabase(s.gen.db, false)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "event 2 is overwritten, but wasn't erased")
}

// Earlier versions didn't notice retries, so their Raft logs may contain erased events.
func TestAStoreOfAnEarlierVersionCountsAsRetried(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 1, "a")
	erase(t, s, false, 1)
	fillRandom(t, s, 1, "a")
	sum, err := loadSummary(s.gen.db)
	require.NoError(t, err)
	require.Zero(t, sum.retried)

	require.NoError(t, s.gen.db.Delete(retriedKey(), pebble.NoSync))
	sum, err = loadSummary(s.gen.db)
	require.NoError(t, err)
	require.Equal(t, s.Applied().Index, sum.retried)
}

func TestErasedEventsThatRetentionRemovesLeaveNoGap(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 2, "a")
	erase(t, s, false, 9, 10)
	trim(t, s, "a", Keep{From: 11})
	require.Len(t, collect(t, s, oncelog.Query{After: 8, Whole: 9}), 10)
	_, err := s.Read(t.Context(), oncelog.Query{After: 7, Whole: 8}, nil, nil)
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
}

// No compaction of a range takes a table that only touches it, so a purge must not wait for that.
func TestATableThatEndsWhereARangeStartsNeedsNoMerge(t *testing.T) {
	t.Parallel()
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableAutomaticCompactions: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	keys := pebble.KeyRange{Start: []byte("b"), End: []byte("c")}
	isMergedAfterFlush := func() bool {
		require.NoError(t, db.Flush())
		levels, err := db.SSTables()
		require.NoError(t, err)
		return reclaim.IsMerged(levels, keys, reclaim.LastSeqNum(levels))
	}
	require.NoError(t, db.Set(keys.Start, []byte("old"), nil))
	require.True(t, isMergedAfterFlush())
	require.NoError(t, db.DeleteRange([]byte("a"), keys.Start, nil))
	require.True(t, isMergedAfterFlush(), "the deletion's table ends before the key")
	require.NoError(t, db.Set(keys.Start, []byte("new"), nil))
	require.False(t, isMergedAfterFlush(), "two tables end with the key")
}

// Looking up duplicates relies on each dedup key being written only once.
func TestAPurgeNeverRewritesADedupKey(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	fillRandom(t, s, 5, "a", "b")
	ofFirstTopic := pebble.KeyRange{Start: []byte{kindDedup}, End: []byte{kindDedup, 0, 0, 0, 1}}
	require.NoError(t, s.gen.db.Excise(t.Context(), ofFirstTopic))
	p := stepsOf(s)
	require.ErrorIs(t, p.RewriteVirtualTables(t.Context()), oncelog.ErrCorrupt)
}

// countListings returns a purge, and how often it has listed the tables.
func countListings(s *Store) (reclaim.Steps, *int) {
	p, listings := stepsOf(s), 0
	*p.ListTables = func(o ...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error) {
		listings++
		return s.gen.db.SSTables(o...)
	}
	return p, &listings
}

// writeSpans writes a block at the start of each of the first spans, and returns their ranges.
func writeSpans(t *testing.T, s *Store, spans uint64) (ranges []pebble.KeyRange) {
	t.Helper()
	for span := range spans {
		keys := pebble.KeyRange{Start: layout.BlockKey(span*reclaim.SpanIDs + 1), End: layout.BlockKey(span*reclaim.SpanIDs + 2)}
		require.NoError(t, s.gen.db.Set(keys.Start, []byte("events"), pebble.NoSync))
		ranges = append(ranges, keys)
	}
	require.NoError(t, s.gen.db.Flush())
	return ranges
}

func TestAPurgeDoesNotListTheTablesForEachRange(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	writeSpans(t, s, 20)
	ranges := writeSpans(t, s, 20)
	p, listings := countListings(s)
	require.NoError(t, p.Merge(t.Context(), ranges...))
	require.Len(t, tablesOfBlocks(t, s, -1), 20)
	require.Less(t, *listings, 5)
}

func TestALongWaitForOldFilesRarelyListsTheTables(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	require.NoError(t, writeFile(s.fs, s.fs.PathJoin(s.gen.dir, "999999.sst"), strings.NewReader("old")))
	p, listings := countListings(s)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, p.AwaitOldFiles(ctx), context.DeadlineExceeded)
	})
	require.Less(t, *listings, 200)
}

func TestAPurgeLeavesTheTablesOfDedupKeysAlone(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for range 3 {
		fillRandom(t, s, 2, "a")
	}
	dedupTables := func() (numbers []uint64) {
		levels, err := s.gen.db.SSTables(pebble.WithKeyRangeFilter([]byte{kindDedup}, layout.KeyAfter(kindDedup)))
		require.NoError(t, err)
		for _, table := range slices.Concat(levels...) {
			numbers = append(numbers, uint64(table.FileNum))
		}
		return numbers
	}
	before := dedupTables()
	require.NotEmpty(t, before)
	awaitPurged(t, s, erase(t, s, false, 1, 60))
	require.ElementsMatch(t, before, dedupTables())
}

// stuckCompactions is a disk on which compactions wait until resume is closed.
type stuckCompactions struct {
	vfs.FS
	resume chan struct{}
}

func (d stuckCompactions) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" {
		<-d.resume
	}
	return d.FS.Create(name, category)
}

func TestAPurgeStopsFlushingBeforePublishersMustWait(t *testing.T) {
	t.Parallel()
	disk := stuckCompactions{vfs.NewMem(), make(chan struct{})}
	defer close(disk.resume)
	s := openStore(t, disk)
	s.stopBackground()
	p := stepsOf(s)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that merge returns instead of waiting
	for i := range sublevels + 10 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
		require.ErrorIs(t, p.Merge(ctx), context.Canceled)
	}
	require.EqualValues(t, sublevels, s.gen.db.Metrics().Levels[0].Sublevels)

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, p.AwaitCompactions(ctx), "the wait ends even if compactions never catch up")
	})
}

// A step that ends within a span makes the next step rewrite the same table.
func TestAStepOfAPurgeEndsBetweenTwoSpans(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	p := stepsOf(s)
	const blocksPerSpan = 4 // and ten of them fill a step
	payload := fmt.Sprintf(`"%0*d"`, int(s.opts.MemTableBytes/20), 0)
	records := []layout.Record{AppendRecord(nil, event("a", "1", payload))}
	value := make([]byte, layout.BlockLen(records))
	layout.PutBlock(value, 0, records)
	for i := range uint64(4 * blocksPerSpan) {
		id := 1 + i*reclaim.SpanIDs/blocksPerSpan
		require.NoError(t, s.gen.db.Set(layout.BlockKey(id), value, pebble.NoSync))
		*p.IDs = append(*p.IDs, id)
	}
	_, end, err := p.BlankSome(1)
	require.NoError(t, err)
	require.EqualValues(t, 2*reclaim.SpanIDs+1, p.Next(end))
}

// A search asks for each event of the log whether it's erased.
func BenchmarkErasedSetHas(b *testing.B) {
	var events []ErasedEvent
	for i := range uint64(200_000) {
		events = append(events, ErasedEvent{ID: 1000 * i})
	}
	set := view.ErasedSet{}.With(events)
	for id := uint64(0); b.Loop(); id++ {
		set.Has(id % 200_000_000)
	}
}

func TestAPurgeReportsHowFarItHasCome(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 5, "a")
	reading, err := s.gen.db.NewIter(nil) // keeps the purge from ending
	require.NoError(t, err)
	index := erase(t, s, false, 3, 25)
	require.Eventually(t, func() bool { return s.Purging() == 30 }, time.Minute, time.Millisecond)
	require.NoError(t, reading.Close())
	awaitPurged(t, s, index)
	require.Zero(t, s.Purging())
}
