package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// allowRuns raises the store's version. The next commit stores it.
func allowRuns(s *Store) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	s.applied.raiseTo(version.Eras)
}

// openWithRuns opens a store that writes runs, but only when the test calls reclaimOnce.
func openWithRuns(t *testing.T, fs vfs.FS) *Store {
	s := openStore(t, fs)
	s.stopBackground()
	allowRuns(s)
	return s
}

// stepsOf returns the single steps of deleteRemoved.
func stepsOf(s *Store) reclaim.Steps { return s.gen.reclaimer.Inspect(s.currentHorizon()) }

// reclaimOnce does a round of the work of deleteRemoved.
func reclaimOnce(t anyT, s *Store) {
	require.NoError(t, stepsOf(s).MergeShrunk(t.Context()))
	require.NoError(t, stepsOf(s).DeleteBlocks(t.Context(), s.currentHorizon()))
	require.NoError(t, stepsOf(s).Clean(t.Context(), s.currentHorizon()))
}

func runsOf(t require.TestingT, s *Store) []layout.IDRange {
	runs, err := view.Iterate(s.gen.db, layout.KeysOf(kindBlock), func(it *pebble.Iterator) (runs []layout.IDRange, err error) {
		for ok := it.First(); ok; ok = it.Next() {
			b, err := layout.CurrentBlock(it)
			require.NoError(t, err)
			if b.IsRun() {
				runs = append(runs, layout.IDRange{First: b.First, Last: b.Last()})
			}
		}
		return runs, nil
	})
	require.NoError(t, err)
	return runs
}

// addBlocks adds blocks of one event each.
func addBlocks(t anyT, s *Store, topic string, blocks int) {
	entries := make([]entry, blocks)
	for i := range entries {
		id := s.LastID() + 1 + uint64(i)
		entries[i] = entry{records: records(event(topic, fmt.Sprint(id), `{"n":1}`)), processedAt: int64(id)}
	}
	apply(t, s, s.Applied().Index+1, entries...)
}

func removeTopic(t anyT, s *Store, topic string) { trim(t, s, topic, Keep{From: s.LastID() + 1}) }

// addLongRun adds a run as if that many events of the topic "logs" had been stored and removed. They have no keys, so
// the store can't be verified.
func addLongRun(t *testing.T, s *Store, ids uint64) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	r := layout.Run{First: s.applied.Unique + 1, IDs: ids, Blocks: ids, Before: s.applied.chain, After: layout.Chain{1}}
	require.NoError(t, s.gen.db.Set(layout.BlockKey(r.First), r.Encode(), pebble.NoSync))
	s.applied.chain = r.After
	s.applied.blocks += ids
	s.applied.Unique += ids
	s.applied.Received += ids
	logs := &s.topics[s.topicIDs["logs"]]
	logs.Count += ids
	logs.Removed.Events += ids
	forgetNewest(s)
}

// forgetNewest empties the list of the newest blocks, with a block that doesn't fit into it.
func forgetNewest(s *Store) { s.gen.owner.NoteWritten([]*view.NewestBlock{{Size: view.NewestBytes}}) }

// readAllWays returns the sorted ids of the topic "kept", as each kind of reader finds them.
func readAllWays(t *testing.T, s *Store) (found [][]uint64) {
	for _, q := range []oncelog.Query{
		{Source: "test-kept"},
		{Topics: []string{"kept"}},
		{Source: "test-kept", Since: time.Unix(1, 0)},
		{Source: "test-kept", Where: []string{"n=1"}},
	} {
		scanned := total(t, s, q).answer.ids
		found = append(found, slices.Sorted(slices.Values(scanned)))
		for _, q.Order = range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending} {
			found = append(found, slices.Sorted(slices.Values(ids(collect(t, s, q)))))
		}
	}
	return found
}

func requireKept(t *testing.T, s *Store, want ...uint64) {
	t.Helper()
	for way, found := range readAllWays(t, s) {
		require.Equal(t, want, found, "reader %d", way)
	}
}

func TestEmptiedBlocksBecomeRunsOnceTheVersionAllowsIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	addBlocks(t, s, "logs", 99)
	addBlocks(t, s, "kept", 1)
	addBlocks(t, s, "logs", reclaim.ShrinkSpan) // so that the next round doesn't come across all emptied blocks anyway
	removeTopic(t, s, "logs")
	reclaimOnce(t, s)
	require.Empty(t, runsOf(t, s))

	allowRuns(s)
	for range 2 {
		addBlocks(t, s, "logs", 100)
		removeTopic(t, s, "logs")
		before := s.State()
		reclaimOnce(t, s)
		require.Equal(t, []layout.IDRange{{First: anchorInterval, Last: 99}, {First: 101, Last: s.LastID()}}, runsOf(t, s))
		require.Equal(t, before, roundTrip(t, s).State())
	}
	requireKept(t, s, 100)
	require.Equal(t, Outcome{ID: 500, Duplicate: true}, publish(t, s, event("logs", "500", `{"n":1}`)).Outcomes[0])
}

func TestRunsOfMoreThan32Bits(t *testing.T) {
	t.Parallel()
	s := openWithRuns(t, vfs.NewMem())
	addBlocks(t, s, "kept", 1)
	addBlocks(t, s, "logs", reclaim.ShrinkSpan/64)
	removeTopic(t, s, "logs")
	reclaimOnce(t, s)
	addLongRun(t, s, 1<<33+reclaim.ShrinkSpan-2-s.LastID())
	addBlocks(t, s, "between", 1) // the last id of a range that is shrunk together
	between := s.LastID()
	addLongRun(t, s, 1<<33)
	addBlocks(t, s, "logs", reclaim.RangeBlocks)
	addBlocks(t, s, "kept", 1)
	removeTopic(t, s, "logs")
	removeTopic(t, s, "between")
	reclaimOnce(t, s)
	require.Equal(t, []layout.IDRange{{First: 2, Last: 257}, {First: 258, Last: s.LastID() - 1}}, runsOf(t, s))

	visits := s.gen.blocks.Visits()
	requireKept(t, s, 1, s.LastID())
	scan := newScan(t, s, oncelog.Query{})
	read.Inspect(scan).ReadAllBlocks()
	require.Equal(t, []uint64{1, s.LastID()}, finishTotal(t, scan, oncelog.Query{}).answer.ids)
	require.Less(t, s.gen.blocks.Visits()-visits, int64(1000))

	for r, err := range s.EventsAt(t.Context(), []uint64{between}) {
		t.Errorf("the event was removed, but EventsAt yields %d, %v", r.ID, err)
	}
	erase(t, s, true, between)
	require.NoError(t, stepsOf(s).PurgeQueued(t.Context()))
	last, err := s.chainAfter(s.LastID())
	require.NoError(t, err)
	require.Equal(t, s.applied.chain, last)
}

func TestRareEventsShareTheirTables(t *testing.T) {
	t.Parallel()
	s := openWithRuns(t, vfs.NewMem())
	var kept []uint64
	for range 5 * reclaim.JoinedTables {
		addBlocks(t, s, "kept", 1)
		kept = append(kept, s.LastID())
		addBlocks(t, s, "logs", 5)
		removeTopic(t, s, "logs")
		reclaimOnce(t, s)
		require.LessOrEqual(t, len(tablesOfBlocks(t, s, -1)), reclaim.JoinedTables)
		addLongRun(t, s, reclaim.SpanIDs)
	}
	stepsOf(s).Joined.Store(nil) // as after a start
	s.startBackground()
	awaitPurged(t, s, erase(t, s, false, kept[0]))
	require.LessOrEqual(t, len(tablesOfBlocks(t, s, -1)), reclaim.JoinedTables+1)
	requireKept(t, s, kept[1:]...)
}

func TestReadersRaceWithRuns(t *testing.T) {
	t.Parallel()
	s := openWithRuns(t, vfs.NewMem())
	s.gen.reclaimer.StepBytes = 2 << 10
	var kept []uint64
	random := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		addBlocks(t, s, "kept", 1)
		kept = append(kept, s.LastID())
		addBlocks(t, s, "logs", 1+random.IntN(100))
	}
	forgetNewest(s)
	overtaken := newScan(t, s, oncelog.Query{})
	unaffected := newScan(t, s, oncelog.Query{Topics: []string{"kept"}})
	removeTopic(t, s, "logs")
	want, err := s.chainAfter(kept[9])
	require.NoError(t, err)
	var cleaning sync.WaitGroup
	defer cleaning.Wait()
	cleaning.Go(func() { assert.NoError(t, stepsOf(s).Clean(t.Context(), s.currentHorizon())) })
	for len(runsOf(t, s)) < len(kept) && !t.Failed() {
		requireKept(t, s, kept...)
		got, err := s.chainAfter(kept[9])
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err = scanIDs(overtaken)
	require.ErrorIs(t, err, view.ErrOvertaken)
	require.Equal(t, kept, finishTotal(t, unaffected, oncelog.Query{}).answer.ids)
}

func TestAPurgeReachesAbsorbedBlocks(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openWithRuns(t, fs)
	addBlocks(t, s, "kept", 1)
	addBlocks(t, s, "logs", 5)
	removeTopic(t, s, "logs")
	reclaimOnce(t, s)
	addLongRun(t, s, reclaim.SpanIDs)
	secret := fillRandom(t, s, 1, "logs")[0]
	removeTopic(t, s, "logs")
	require.NoError(t, s.gen.compact(t.Context(), layout.BlockKey(0), layout.KeyAfter(kindBlock)))
	shrinkAll(t, s)
	require.Positive(t, tracesOf(t, fs, secret))
	erase(t, s, true)
	require.NoError(t, stepsOf(s).PurgeQueued(t.Context()))
	require.Zero(t, tracesOf(t, fs, secret))
}

func TestVerifyChecksRuns(t *testing.T) {
	t.Parallel()
	s := openWithRuns(t, vfs.NewMem())
	addBlocks(t, s, "kept", 1)
	addBlocks(t, s, "logs", 2*anchorInterval)
	addBlocks(t, s, "kept", 1)
	removeTopic(t, s, "logs")
	reclaimOnce(t, s)
	requireVerified(t, s)
	good, err := view.GetIfAny(s.gen.db, layout.BlockKey(2))
	require.NoError(t, err)
	for i := 8; i < layout.RunLen; i++ { // only Pebble's checksum covers processed_at
		bad := slices.Clone(good)
		bad[i] ^= 1
		require.NoError(t, s.gen.db.Set(layout.BlockKey(2), bad, pebble.NoSync))
		_, err := verifyDatabase(s.gen.db, true)
		require.ErrorIs(t, err, oncelog.ErrCorrupt, "byte %d", i)
	}
}

func TestRunsNeedNoFilesOfTheIndex(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{{Index: []string{"n"}}, {Index: []string{"n"}, Columns: []string{"n"}}} {
		fs := vfs.NewMem()
		s := openWithFiles(t, fs, 16, o)
		allowRuns(s)
		addBlocks(t, s, "kept", 1)
		addBlocks(t, s, "logs", 200)
		addBlocks(t, s, "kept", 1)
		updateIndex(t, s)
		overtaken := newScan(t, s, oncelog.Query{Where: []string{"n=1"}, After: 32, Before: 160})
		removeTopic(t, s, "logs")
		require.Eventually(t, func() bool {
			updateIndex(t, s)
			return len(indexPaths(s)) == 2 && s.Coverage().Uncovered == 0
		}, time.Minute, time.Millisecond)
		_, err := scanIDs(overtaken)
		require.ErrorIs(t, err, view.ErrOvertaken)

		require.NoError(t, s.Close())
		s = openWithFiles(t, fs, 16, o)
		updateIndex(t, s)
		require.Len(t, indexPaths(s), 2)
		requireIndexed(t, s, 202)
		require.EqualValues(t, 1, s.Coverage().Since)
		requireKept(t, s, 1, 202)
	}
}

func TestCrashAtEachStepOfWritingRuns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, fs := newCrasher()
	s := openStore(t, fs)
	s.stopBackground()
	addBlocks(t, s, "kept", 1)
	addBlocks(t, s, "logs", 70)
	removeTopic(t, s, "logs")
	reclaimOnce(t, s)
	allowRuns(s)
	addBlocks(t, s, "logs", reclaim.RangeBlocks)
	addBlocks(t, s, "kept", 1)
	removeTopic(t, s, "logs")
	_, err := s.Flush()
	require.NoError(t, err)

	seen := make(map[string]bool)
	for _, crash := range c.during(func() { reclaimOnce(t, s) }) {
		state, _, err := Verify(t.Context(), testDir, Options{FS: crash.disk})
		require.NoError(t, err, crash.op)
		require.Equal(t, s.State(), state, crash.op)
		after := openWithRuns(t, crash.disk)
		seen[fmt.Sprint(runsOf(t, after))] = true
		reclaimOnce(t, after)
		require.Equal(t, []layout.IDRange{{First: 2, Last: s.LastID() - 1}}, runsOf(t, after), crash.op)
		require.NoError(t, after.Close())
	}
	require.Greater(t, len(seen), 1, "the crashes came at different steps")
}

// The leader may plan a step across a run that this node hasn't written yet.
func TestABackfillSkipsRemovedBlocksWithOrWithoutRuns(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	allowRuns(s)
	for _, topic := range []string{"kept", "kept", "new"} {
		addBlocks(t, s, topic, 2)
		addBlocks(t, s, "logs", 100)
	}
	removeTopic(t, s, "logs")
	want := ids(collect(t, s, oncelog.Query{}))
	for range 2 {
		var found []uint64
		visits := 0
		require.NoError(t, s.reads.VisitBlocks(s.gen.blocks, 1, s.LastID(), func(b layout.Block) (enough bool) {
			visits++
			for i, r := range b.Events() {
				if string(r.Topic()) != "logs" {
					found = append(found, b.First+uint64(i))
				}
			}
			return false
		}))
		require.Equal(t, want, found)
		require.LessOrEqual(t, visits, 3*(2+read.FewBlocks))
		reclaimOnce(t, s)
	}
}
