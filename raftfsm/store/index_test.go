package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

func openIndexed(t anyT, fs vfs.FS, fileIDs uint64, fields ...string) *Store {
	return openWithFiles(t, fs, fileIDs, Options{Index: fields})
}

// openWithFiles opens a small store with the index and the columns in o.
func openWithFiles(t anyT, fs vfs.FS, fileIDs uint64, o Options) *Store {
	return openWithFilesIn(t, fs, "store", fileIDs, o)
}

func openWithFilesIn(t anyT, fs vfs.FS, dir string, fileIDs uint64, o Options) *Store {
	return openWith(t, dir, Options{
		FS: fs, Index: o.Index, Columns: o.Columns, indexFileIDs: fileIDs,
		MemTableBytes: 1 << 20, FilterBytes: 64 << 10, CacheBytes: 1 << 20,
	})
}

func updateIndex(t anyT, s *Store) {
	require.NoError(t, s.indexer.Live().Update(t.Context(), view.Unpaced))
}

func updateTails(t anyT, s *Store) {
	require.NoError(t, s.indexer.Live().UpdateTails(t.Context(), view.Unpaced))
}

func requireIndexed(t *testing.T, s *Store, want uint64) {
	t.Helper()
	_, through, ok := s.Indexed()
	require.True(t, ok)
	require.Equal(t, want, through)
}

func indexPaths(s *Store) (paths []string) {
	names, _ := s.fs.List(s.dir + "/index")
	for _, name := range slices.Sorted(slices.Values(names)) {
		paths = append(paths, s.dir+"/index/"+name)
	}
	return paths
}

// contentOf returns nothing if the file is gone.
func contentOf(fs vfs.FS, path string) []byte {
	f, err := fs.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	content, _ := io.ReadAll(f)
	return content
}

// requireOnlyLiveEntries reads all intact buckets in the directory, whether the store uses them or not.
func requireOnlyLiveEntries(t anyT, s *Store) {
	live := ids(collect(t, s, oncelog.Query{}))
	for _, path := range indexPaths(s) {
		h, err := fieldindex.ReadHeader(s.fs, path)
		r := fieldindex.NewReader(bytes.NewReader(contentOf(s.fs, path)), &h)
		for bucket := 0; err == nil && bucket < fieldindex.Buckets; bucket++ {
			entries, _ := r.Bucket(bucket)
			for entry := range slices.Chunk(entries, fieldindex.EntryLen) {
				id := h.First + uint64(binary.BigEndian.Uint32(entry)%fieldindex.MaxFileIDs)
				if _, isLive := slices.BinarySearch(live, id); !isLive {
					require.Failf(t, "an entry is left", "%s has event %d", path, id)
				}
			}
		}
	}
}

// filterFold is a total: the events that meet the conditions, among those that a scan has read.
type filterFold struct {
	filter *eval.Filter
	read   int
	answer struct {
		ids             []uint64
		removed, erased uint64
	}
}

func (f *filterFold) Full() bool { return false }
func (f *filterFold) Add(e *eval.Event) {
	if f.read++; f.filter.Match(e) {
		f.answer.ids = append(f.answer.ids, e.ID)
	}
}

func total(t anyT, s *Store, q oncelog.Query) *filterFold {
	scan, err := s.NewParallelScan(t.Context(), q, view.Unpaced)
	require.NoError(t, err)
	return finishTotal(t, scan, q)
}

func finishTotal(t anyT, scan *ParallelScan, q oncelog.Query) *filterFold {
	filter, err := eval.NewFilter(q.Where, nil)
	require.NoError(t, err)
	f := &filterFold{filter: filter}
	worker := scan.NewWorker(f)
	defer worker.Close()
	for more := true; more; {
		more, err = worker.Step()
		require.NoError(t, err)
	}
	f.answer.removed, f.answer.erased = scan.Removed, scan.Erased()
	return f
}

// publishCalls publishes batches of 50 events. The event with the id n has the timestamp n, and belongs to
// the customer (n+shift)%100. Every 30th is in the topic "rare".
func publishCalls(t *testing.T, s *Store, events, shift uint64) {
	for id, last := s.LastID()+1, s.LastID()+events; id <= last; {
		var batch []*oncelog.Event
		for ; len(batch) < 50 && id <= last; id++ {
			e := event("call", fmt.Sprint(id), fmt.Sprintf(`{"customer":%d,"plan":"free"}`, (id+shift)%100))
			if e.Timestamp = time.Unix(int64(id), 0); id%30 == 7 {
				e.Topic = "rare"
			}
			batch = append(batch, e)
		}
		publish(t, s, batch...)
	}
}

var customer7 = oncelog.Query{Where: []string{"customer=7"}}

// indexedCalls returns a store whose 1,000 events are in four files.
func indexedCalls(t *testing.T, fs vfs.FS) *Store {
	s := openIndexed(t, fs, 256, "customer")
	publishCalls(t, s, 1000, 0)
	updateIndex(t, s)
	requireIndexed(t, s, 1000)
	return s
}

func TestATrimOfOldBlocksLeavesAnIndexedTotalAlone(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 1024, "customer")
	fillLone(t, s, 8000)
	recent := event("call", "recent", `{"customer":7}`)
	recent.Timestamp = loneTime(8001)
	publish(t, s, recent)
	updateIndex(t, s)
	q := oncelog.Query{Where: customer7.Where, Since: recent.Timestamp}
	scan := newScan(t, s, q)
	for _, topic := range []string{"most", "some", "rare"} {
		trim(t, s, topic, Keep{From: 6000})
	}
	isDeleted := func() bool { return s.gen.blocks.VisitBlock(1, func(layout.Block) {}) != nil }
	require.Eventually(t, isDeleted, time.Minute, time.Millisecond)
	require.NoError(t, s.indexer.Live().Clean())
	require.Equal(t, []uint64{8001}, finishTotal(t, scan, q).answer.ids)
}

func TestTheIndexSkipsOtherCustomers(t *testing.T) {
	t.Parallel()
	s := indexedCalls(t, vfs.NewMem())
	require.Equal(t, 10, total(t, s, customer7).read)

	publishCalls(t, s, 100, 0)
	require.Equal(t, 10+100, total(t, s, customer7).read, "the new events are scanned")
	updateIndex(t, s)
	require.Equal(t, 11, total(t, s, customer7).read)
	require.Len(t, indexPaths(s), 5)
}

func TestASearchThroughManyFilesHasSteps(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 2, "customer")
	publishCalls(t, s, 3*2*read.StepLookups, 0)
	updateIndex(t, s)
	q := oncelog.Query{Where: []string{"customer=nobody"}}
	reached, err := s.Read(t.Context(), q, func() bool { return true }, nil)
	require.NoError(t, err)
	require.InDelta(t, 2*read.StepLookups, reached, 50)

	worker := newScan(t, s, q).NewWorker(new(idFold))
	defer worker.Close()
	more, err := worker.Step()
	require.NoError(t, err)
	require.True(t, more)
}

func TestADamagedIndexIsRebuilt(t *testing.T) {
	t.Parallel()
	s := indexedCalls(t, vfs.NewMem())
	want, path := total(t, s, customer7), indexPaths(s)[1]
	content := contentOf(s.fs, path)
	clear(content[fieldindex.HeaderLen:])
	require.NoError(t, writeFile(s.fs, path, bytes.NewReader(content)))
	require.Equal(t, want.answer, total(t, s, customer7).answer)
	requireIndexed(t, s, 256)
	updateIndex(t, s)
	require.Equal(t, want.read, total(t, s, customer7).read)

	require.NoError(t, s.fs.RemoveAll("store/index"))
	require.Equal(t, want.answer, total(t, s, customer7).answer)
	updateIndex(t, s)
	require.Len(t, indexPaths(s), 4)
}

func TestTheIndexFollowsItsSetting(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fields []string
		kept   int
	}{{[]string{"payload.customer"}, 4}, {[]string{"customer", "plan"}, 0}, {nil, 0}} {
		fs := vfs.NewMem()
		require.NoError(t, indexedCalls(t, fs).Close())
		s := openIndexed(t, fs, 256, c.fields...)
		require.Len(t, indexPaths(s), c.kept)
		if x := s.indexer.Live(); c.kept > 0 {
			before := x.Files()
			updateIndex(t, s)
			require.ElementsMatch(t, before, x.Files())
			requireIndexed(t, s, 1000)
		}
	}
}

// An earlier version, or a person who copies directories, can put an index next to any state of any log.
func TestTheIndexOfAnotherStateIsNotUsed(t *testing.T) {
	t.Parallel()
	same := func(t *testing.T, s *Store) { publishCalls(t, s, 1000, 0) }
	for name, fill := range map[string]func(*testing.T, *Store){
		"other events":       func(t *testing.T, s *Store) { publishCalls(t, s, 1000, 1) },
		"another last block": func(t *testing.T, s *Store) { publishCalls(t, s, 950, 0); publishCalls(t, s, 50, 50) },
		"fewer events":       func(t *testing.T, s *Store) { publishCalls(t, s, 800, 0) },
		"erased":             func(t *testing.T, s *Store) { same(t, s); awaitPurged(t, s, erase(t, s, false, 307)) },
		"removed and purged": func(t *testing.T, s *Store) {
			same(t, s)
			trim(t, s, "rare", Keep{From: 400})
			awaitPurged(t, s, erase(t, s, true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, pair := range [][2]func(*testing.T, *Store){{same, fill}, {fill, same}} {
				fs := vfs.NewMem()
				from, to := openIndexed(t, vfs.NewMem(), 256, "customer"), openIndexed(t, fs, 0)
				pair[0](t, from)
				pair[1](t, to)
				updateIndex(t, from)
				want := total(t, to, customer7).answer
				require.NoError(t, to.Close())
				_, err := vfs.Clone(from.fs, fs, "store/index", "store/index")
				require.NoError(t, err)

				to = openIndexed(t, fs, 256, "customer")
				requireOnlyLiveEntries(t, to)
				require.Equal(t, want, total(t, to, customer7).answer)
				updateIndex(t, to)
				require.Equal(t, want, total(t, to, customer7).answer)
				requireIndexed(t, to, to.LastID())
			}
		})
	}
}

// After a restore, a file can have values of other events with the same ids, and one of them may be erased now.
func TestAPurgeDeletesTheFilesOfAnotherHistory(t *testing.T) {
	t.Parallel()
	s, other := indexedCalls(t, vfs.NewMem()), openIndexed(t, vfs.NewMem(), 0)
	publishCalls(t, other, 600, 0)
	publishCalls(t, other, 400, 1)
	before := indexPaths(s)
	incoming, err := s.Receive(t.Context(), bytes.NewReader(streamOf(t, other)))
	require.NoError(t, err)
	require.NoError(t, s.Swap(incoming))
	require.Equal(t, before, indexPaths(s), "nothing has verified them yet")

	awaitPurged(t, s, erase(t, s, false, 1))
	require.Equal(t, before[1:2], indexPaths(s), "only the second file has the same live events in both histories")
}

func TestAPurgeAtEachStepOfABuild(t *testing.T) {
	t.Parallel()
	for _, erased := range []uint64{907, 1007} { // one that the previous file has, and a new one
		for at, steps := 1, 1; at <= steps; at++ {
			s := indexedCalls(t, vfs.NewMem())
			publishCalls(t, s, 20, 0)
			steps = 0
			require.NoError(t, s.indexer.Live().Update(t.Context(), func(_ context.Context, step func() error) error {
				if steps++; steps == at {
					awaitPurged(t, s, erase(t, s, false, erased))
				}
				return step()
			}))
			steps = max(steps, 2) // a build that the purge has overtaken skips its last step
			requireOnlyLiveEntries(t, s)
			require.GreaterOrEqual(t, len(indexPaths(s)), 3, "the other files stay")
			updateIndex(t, s)
			requireIndexed(t, s, 1020)
			requireOnlyLiveEntries(t, s)
		}
	}
}

func TestATotalIgnoresFilesOfALaterState(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 256, "customer")
	publishCalls(t, s, 1000, 0)
	scan := newScan(t, s, customer7)
	trim(t, s, "rare", Keep{From: 400})
	updateIndex(t, s)
	require.Len(t, finishTotal(t, scan, customer7).answer.ids, 10)
}

func TestRetentionFreesTheIndex(t *testing.T) {
	t.Parallel()
	s := indexedCalls(t, vfs.NewMem())
	trim(t, s, "rare", Keep{From: 600})
	trim(t, s, "call", Keep{From: 600})
	require.Eventually(t, func() bool { return len(indexPaths(s)) == 1 }, time.Minute, time.Millisecond)
	updateIndex(t, s)
	require.Len(t, indexPaths(s), 2)
	requireIndexed(t, s, 1000)
	requireOnlyLiveEntries(t, s)
}

func TestTheIndexLeavesTheDiskReserve(t *testing.T) {
	t.Parallel()
	s, err := Open("store", Options{FS: smallDisk{vfs.NewMem(), 1 << 20}, DiskReserve: 2 << 20, Index: []string{"customer"}})
	require.NoError(t, err)
	publishCalls(t, s, 100, 0)
	require.ErrorIs(t, s.indexer.Live().Update(t.Context(), view.Unpaced), fieldindex.ErrNoSpace)
	require.Equal(t, []uint64{7}, ids(collect(t, s, customer7)))
	require.NoError(t, s.Close())
}

func TestAQuietTopicThatExpiresCostsOneFile(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 256, "customer")
	publish(t, s, event("quiet", "1", `{}`))
	publishCalls(t, s, 999, 0)
	updateIndex(t, s)
	trim(t, s, "quiet", Keep{From: 2})
	awaitPurged(t, s, erase(t, s, true))
	require.Len(t, indexPaths(s), 3)
}

// withFaults returns a file system that passes each operation to the function in hook, unless that is nil.
func withFaults(hook *atomic.Pointer[func(errorfs.Op) error]) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if f := hook.Load(); f != nil && strings.HasPrefix(op.Path, "store/index") {
			return (*f)(op)
		}
		return nil
	}))
}

func TestTheIndexOutlastsAShortageOfFiles(t *testing.T) {
	t.Parallel()
	var hook atomic.Pointer[func(errorfs.Op) error]
	s := indexedCalls(t, withFaults(&hook))
	hook.Store(new(func(errorfs.Op) error { return syscall.EMFILE }))
	require.Len(t, collect(t, s, customer7), 10)
	requireIndexed(t, s, 1000)
}

func TestANewLayoutOfTheIndexNeedsANewVersion(t *testing.T) {
	t.Parallel()
	s := indexedCalls(t, vfs.NewMem())
	content := contentOf(s.fs, indexPaths(s)[1])
	require.Equal(t, "2 e0128791877c8a40", fmt.Sprintf("%d %x", fieldindex.Version, xxhash.Sum64(content)))
}

// Each start repeats the search, and the index isn't updated until it ends.
func TestTheSearchForAbsentFieldsOnlyReadsRecentEvents(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 16, "new", "misspelled")
	fillLone(t, s, 2000)
	publish(t, s, event("a", "1", `{"new":1}`))
	require.Less(t, visitsOf(s, func() { require.NoError(t, s.indexer.SearchAbsent(t.Context(), view.Unpaced)) }), 500)
	require.Equal(t, []string{"misspelled"}, s.AbsentFields())
}
