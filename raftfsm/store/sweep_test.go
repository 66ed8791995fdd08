package store

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
)

func requireSweep(t *testing.T, s *Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := s.Sweep(ctx)
	require.NoError(t, err)
}

// removedInFiles returns the ids of the removed events whose payloads are still in a file. all has each event of the log.
func removedInFiles(t *testing.T, s *Store, fs vfs.FS, all []*oncelog.Event) (found []uint64) {
	t.Helper()
	var files strings.Builder
	visitFiles(t, fs, testDir, func(_ string, data []byte) { files.Write(data) })
	kept := ids(collect(t, s, oncelog.Query{}))
	for i, e := range all {
		id := uint64(i + 1)
		if !slices.Contains(kept, id) && strings.Contains(files.String(), string(e.Payload[4:16])) {
			found = append(found, id)
		}
	}
	return found
}

func TestASweepPurgesWhatWasRemovedSinceTheLastOne(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	all := slices.Concat(fillAndTrim(t, s), fillRandom(t, s, 200, "a", "a", "a", "a", "a", "a", "a", "a", "b", "c"))
	for _, remove := range []func(){
		func() {}, // the first sweep has no marks
		func() { trim(t, s, "b", Keep{From: 1011}) },
		func() { trim(t, s, "c", Keep{From: 1501}) },
		func() {
			trim(t, s, "b", Keep{From: 2001})
			trim(t, s, "c", Keep{From: 1511})
		},
	} {
		remove()
		state, kept := s.State(), collect(t, s, oncelog.Query{})
		require.NotEmpty(t, removedInFiles(t, s, fs, all))
		requireSweep(t, s)
		require.Empty(t, removedInFiles(t, s, fs, all))
		require.Equal(t, state, s.State())
		require.Equal(t, kept, collect(t, s, oncelog.Query{}))
		require.Zero(t, s.Purging(), "a sweep isn't an erasure")
		requireVerified(t, s)
	}
	require.Equal(t, []Outcome{{ID: 984, Duplicate: true}}, publish(t, s, all[983]).Outcomes)

	trim(t, s, "a", Keep{From: 2501}) // this much makes the store delete and shrink blocks
	requireSweep(t, s)
	require.Empty(t, removedInFiles(t, s, fs, all))
	requireVerified(t, s)
}

func TestASweptValueLeavesTheColumns(t *testing.T) {
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	addUsage(t, s, 2500, func(id int) string { return map[int]string{7: "alice", 2400: "bob"}[id] })
	updateIndex(t, s)
	trim(t, s, "usage", Keep{From: 101}) // too little for the store to clean its indexes anyway
	require.NotEmpty(t, indexFilesWith(s, "alice"))
	requireSweep(t, s)
	require.Empty(t, indexFilesWith(s, "alice"))
	require.NotEmpty(t, indexFilesWith(s, "bob"), "the other files stay")
	updateIndex(t, s)
	require.Empty(t, indexFilesWith(s, "alice"))
}

func TestASweepWithoutNewRemovalsWritesNothing(t *testing.T) {
	t.Parallel()
	c, fs := newCrasher()
	s := openStore(t, fs)
	fillRandom(t, s, 40, "a", "a", "a", "b")
	require.Empty(t, c.during(func() { requireSweep(t, s) }), "nothing was ever removed")
	trim(t, s, "b", Keep{From: 11})
	requireSweep(t, s)
	require.NoError(t, s.Close())

	s = openStore(t, fs)
	s.stopBackground() // so a sweep would never end
	requireSweep(t, s)
}

func TestASweepOnlyVisitsTheBlocksAfterItsMarks(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 10, "a", "b", "c")
	trim(t, s, "b", Keep{From: 31})
	requireSweep(t, s)
	s.stopBackground()
	trim(t, s, "b", Keep{From: 51})
	trim(t, s, "c", Keep{From: 11})
	w := stepsOf(s)
	marks, err := w.ReadMarks()
	require.NoError(t, err)
	_, err = w.FindBlocks(marks, 0)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 31, 41}, *w.IDs)
}

func TestTheWindowsOfASweepLeaveOutNoBlock(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	blocks := []uint64{1, reclaim.SweepWindow - 1, reclaim.SweepWindow, reclaim.SweepWindow + 1, 2 * reclaim.SweepWindow, 1000 * reclaim.SweepWindow}
	for i, block := range blocks {
		require.NoError(t, s.gen.db.Set(layout.TopicKey(uint32(i%2), block), nil, pebble.NoSync))
	}
	h := *s.currentHorizon()
	h.Last = 1000 * reclaim.SweepWindow
	h.Removed = []uint64{h.Last, h.Last}
	w := s.gen.reclaimer.Inspect(&h)
	var windows [][]uint64
	for from := uint64(0); from <= h.Last; {
		var err error
		from, err = w.FindBlocks([]uint64{0, 0}, from)
		require.NoError(t, err)
		windows = append(windows, slices.Clone(*w.IDs))
	}
	require.Equal(t, [][]uint64{blocks[:2], blocks[2:4], blocks[4:5], blocks[5:]}, windows)
}

// Version 0.13.0 didn't check that it had freed the old versions of the blocks that it shrank.
func TestTheFirstSweepFindsTheOldVersionsOfShrunkBlocks(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	s.stopBackground()
	all := fillRandom(t, s, 10, "a", "b")
	trim(t, s, "b", Keep{From: 51})
	_, err := stepsOf(s).ShrinkSome(t.Context(), s.currentHorizon(), 0, 101)
	require.NoError(t, err)
	require.NoError(t, s.gen.db.Delete(reclaim.ShrunkKey(), pebble.NoSync))
	require.NoError(t, s.gen.db.SetNumber(reclaim.CleanedKey(), s.currentHorizon().RemovedBytes))
	s.startBackground()
	require.NotEmpty(t, removedInFiles(t, s, fs, all))
	requireSweep(t, s)
	require.Empty(t, removedInFiles(t, s, fs, all))
}

func TestACheckpointKnowsWhatWasSwept(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 10, "a", "b")
	trim(t, s, "b", Keep{From: 11})
	sweptInCheckpoint := func() uint64 {
		c, err := s.Checkpoint()
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		return c.Swept()
	}
	require.Zero(t, sweptInCheckpoint())
	requireSweep(t, s)
	require.EqualValues(t, 5, sweptInCheckpoint())
}

func TestASweepContinuesAfterItsCallerHasLeft(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 10, "a", "b")
	trim(t, s, "b", Keep{From: 11})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	removed, err := s.Sweep(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Eventually(t, func() bool { return stepsOf(s).Swept.Load() == removed }, time.Minute, time.Millisecond)
}

func TestAnErasureDoesNotWaitForTheEndOfASweep(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	fillRandom(t, s, 10, "a", "b")
	trim(t, s, "b", Keep{From: 11})
	index := erase(t, s, false, 99)
	_, err := s.requestSweep(s.RemovedEvents())
	require.NoError(t, err)
	require.NoError(t, stepsOf(s).SweepIfDue(t.Context()))
	require.Equal(t, index, s.Purged())
	requireVerified(t, s)
}

func TestASlowSweepRestsUnlessOtherWorkIsWaiting(t *testing.T) {
	t.Parallel()
	const step = time.Second
	for name, c := range map[string]struct {
		interrupt func(*testing.T, *Store)
		took      time.Duration
	}{
		"nothing waits":   {func(*testing.T, *Store) {}, step + reclaim.RestFactor*step},
		"a small trim":    {func(t *testing.T, s *Store) { trim(t, s, "b", Keep{From: 21}) }, step + reclaim.RestFactor*step},
		"a large trim":    {func(t *testing.T, s *Store) { trim(t, s, "a", Keep{From: 201}) }, 2 * step},
		"an erasure":      {func(t *testing.T, s *Store) { erase(t, s, false, 399) }, 2 * step},
		"an urgent sweep": {requireSweep, 2 * step},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				s := openStore(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && isSlow.Swap(false) {
						time.Sleep(step)
					}
					return nil
				})))
				fillRandom(t, s, 40, "a", "a", "a", "b")
				trim(t, s, "b", Keep{From: 11})
				time.Sleep(time.Minute)
				isSlow.Store(true)
				begun := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 2*step)
				defer cancel()
				removed, err := s.SweepSlowly(ctx)
				require.ErrorIs(t, err, context.DeadlineExceeded)

				c.interrupt(t, s)
				require.Eventually(t, func() bool { return stepsOf(s).Swept.Load() >= removed }, time.Minute, time.Millisecond)
				require.WithinDuration(t, begun.Add(c.took), time.Now(), step*3/4)
			})
		})
	}
}

// After a power loss before any write of a sweep, the store has all kept events, and the next sweep completes the work.
func TestCrashAtEachStepOfASweep(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for _, isFirst := range []bool{true, false} {
		t.Run(fmt.Sprint("first ", isFirst), func(t *testing.T) {
			t.Parallel()
			c, fs := newCrasher()
			s := openStore(t, fs)
			all := fillRandom(t, s, 40, "a", "a", "a", "b")
			if !isFirst {
				trim(t, s, "b", Keep{From: 11})
				requireSweep(t, s)
			}
			before, keptBefore := s.State(), collect(t, s, oncelog.Query{})
			trim(t, s, "b", Keep{From: 101}) // only in a memtable so far
			want, kept := s.State(), collect(t, s, oncelog.Query{})
			crashes := c.during(func() { requireSweep(t, s) })
			require.NotEmpty(t, crashes)
			require.NoError(t, s.Close())

			for _, crash := range someOf(t, crashes) {
				s := openStore(t, crash.disk)
				if s.Applied() != want.Applied {
					require.Equal(t, before, s.State(), crash.op)
					require.Equal(t, keptBefore, collect(t, s, oncelog.Query{}), crash.op)
					trim(t, s, "b", Keep{From: 101})
				}
				requireSweep(t, s)
				require.Equal(t, want, s.State(), crash.op)
				require.Equal(t, kept, collect(t, s, oncelog.Query{}), crash.op)
				require.Empty(t, removedInFiles(t, s, crash.disk, all), crash.op)
				require.NoError(t, verifyCheckpoint(t, s, false), crash.op)
				require.NoError(t, s.Close())
			}
		})
	}
}
