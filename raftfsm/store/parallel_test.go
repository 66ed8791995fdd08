package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// idFold collects the ids of its events. It's full after every 1,000, to make steps end often.
type idFold struct{ ids []uint64 }

func (f *idFold) Add(e *eval.Event) { f.ids = append(f.ids, e.ID) }
func (f *idFold) Full() bool        { return len(f.ids)%1000 == 999 }

func newScan(t *testing.T, s *Store, q oncelog.Query) *ParallelScan {
	t.Helper()
	scan, err := s.NewParallelScan(t.Context(), q, view.Unpaced)
	require.NoError(t, err)
	return scan
}

// withTables makes a scan read the tables itself, as if it were long.
func withTables(t *testing.T, scan *ParallelScan) *ParallelScan {
	t.Helper()
	require.NoError(t, read.Inspect(scan).BypassCache())
	require.NotEmpty(t, read.Inspect(scan).Tables())
	return scan
}

// scanIDs lets two workers take turns, and returns the sorted ids of all events that they have read.
func scanIDs(scan *ParallelScan) ([]uint64, error) {
	fold := &idFold{ids: []uint64{}}
	workers := []*ScanWorker{scan.NewWorker(fold), scan.NewWorker(fold)}
	defer workers[0].Close()
	defer workers[1].Close()
	for ; len(workers) > 0; workers = workers[1:] {
		if more, err := workers[0].Step(); err != nil {
			return nil, err
		} else if more {
			workers = append(workers, workers[0])
		}
	}
	slices.Sort(fold.ids)
	return fold.ids, nil
}

// trim applies a retention rule to one topic.
func trim(t anyT, s *Store, topic string, keep Keep) Trim {
	t.Helper()
	trims, err := s.PlanTrims(t.Context(), 10, func(name string) Keep { return map[string]Keep{topic: keep}[name] })
	require.NoError(t, err)
	require.Len(t, trims, 1)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	return trims[0]
}

func TestParallelScanSeesWhatEventsReturns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, name := range someOf(t, []string{"sorted", "random"}) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			fillMixed(t, s, read.PartEvents+9000, arrivals[name])
			trim(t, s, "even", Keep{From: 3000})
			for _, c := range []struct {
				q       oncelog.Query
				indexed bool
			}{
				{q: oncelog.Query{}},
				{q: oncelog.Query{After: 1234, Before: read.PartEvents + 2345, Source: "test-odd"}},
				{q: oncelog.Query{Topics: []string{"even", "absent"}}},
				{q: oncelog.Query{Allowed: oncelog.TopicPatterns{"o*", "rare"}}},
				{q: oncelog.Query{Allowed: oncelog.TopicPatterns{}}},
				{q: oncelog.Query{After: read.PartEvents + 9000}},
				{q: oncelog.Query{EventID: "4001"}, indexed: true},
				{q: oncelog.Query{EventID: "absent"}},
				{q: oncelog.Query{Topics: []string{"rare"}, After: 777}, indexed: true},
				{q: oncelog.Query{Topics: []string{"rare"}, Since: time.Unix(2000, 0)}, indexed: true},
				{q: oncelog.Query{Since: time.Unix(3200, 0), Until: time.Unix(3400, 0), After: 50}, indexed: true},
				{q: oncelog.Query{Topics: []string{"even"}, Until: time.Unix(400, 0)}, indexed: true},
			} {
				scan := newScan(t, s, c.q)
				require.Equal(t, c.indexed, read.Inspect(scan).SkipsBlocks(), "%+v", c.q)
				want := ids(collect(t, s, c.q))
				for _, scan := range []*ParallelScan{scan, withTables(t, newScan(t, s, c.q))} {
					got, err := scanIDs(scan)
					require.NoError(t, err)
					require.True(t, slices.Equal(want, got), "%+v with %d tables", c.q, len(read.Inspect(scan).Tables()))
				}
			}
		})
	}
}

func TestParallelScanSeesOneState(t *testing.T) {
	t.Parallel()
	const events = 2 * reclaim.ShrinkSpan
	fill := func(t *testing.T) *Store {
		s := openStore(t, vfs.NewMem())
		for id := 0; id < events; {
			var batch []*oncelog.Event
			for ; len(batch) < 256; id += 2 {
				batch = append(batch, event("small", fmt.Sprint(id), `{}`), event("large", fmt.Sprint(id), `{"a":"`+strings.Repeat("x", 99)+`"}`))
			}
			publish(t, s, batch...)
		}
		return s
	}
	count := func(t *testing.T, scan *ParallelScan) int {
		got, err := scanIDs(scan)
		require.NoError(t, err)
		return len(got)
	}

	t.Run("events are stored and trimmed", func(t *testing.T) {
		t.Parallel()
		s := fill(t)
		scan := newScan(t, s, oncelog.Query{})
		publish(t, s, event("small", "late", `{}`))
		cut := trim(t, s, "small", Keep{From: 1000})
		require.Equal(t, events, count(t, scan))
		require.Zero(t, scan.Removed)

		require.Equal(t, events+1-int(cut.Events), count(t, newScan(t, s, oncelog.Query{})))
		require.Equal(t, cut.Events, newScan(t, s, oncelog.Query{After: cut.Last - 1, Since: time.Unix(1<<32, 0)}).Removed)
		require.Zero(t, newScan(t, s, oncelog.Query{After: cut.Last}).Removed)
		require.Zero(t, newScan(t, s, oncelog.Query{Topics: []string{"large"}}).Removed)
		_, err := s.NewParallelScan(t.Context(), oncelog.Query{Whole: 1}, view.Unpaced)
		require.ErrorIs(t, err, oncelog.ErrTrimmed)
	})
	t.Run("blocks are shrunk", func(t *testing.T) {
		t.Parallel()
		s := fill(t)
		all, small := newScan(t, s, oncelog.Query{}), newScan(t, s, oncelog.Query{Topics: []string{"small"}})
		direct := withTables(t, newScan(t, s, oncelog.Query{}))
		trim(t, s, "large", Keep{Events: 1})
		require.Eventually(t, func() bool { return s.rewrites.Count() > 0 }, time.Minute, time.Millisecond)
		_, err := scanIDs(all)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.Equal(t, events/2, count(t, small))
		// The old tables may still exist.
		if got, err := scanIDs(direct); !errors.Is(err, oncelog.ErrUnavailable) {
			require.NoError(t, err)
			require.Len(t, got, events)
		}
		later := withTables(t, newScan(t, s, oncelog.Query{}))
		require.Equal(t, events-int(later.Removed), count(t, later))
	})
	t.Run("blocks are deleted", func(t *testing.T) {
		t.Parallel()
		s := fill(t)
		scan := newScan(t, s, oncelog.Query{})
		removeAll(t, s, 2)
		_, err := scanIDs(scan)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
	})
	t.Run("blocks are deleted while an index is read", func(t *testing.T) {
		t.Parallel()
		s := fill(t)
		scan, err := s.NewParallelScan(t.Context(), oncelog.Query{Since: time.Unix(1, 0)}, func(_ context.Context, step func() error) error {
			removeAll(t, s, 2)
			publish(t, s, event("small", "late", `{}`))
			return step()
		})
		require.NoError(t, err)
		require.Equal(t, s.RemovedEvents(), scan.Removed)
		require.Equal(t, events+1-int(scan.Removed), count(t, scan), "the new state includes the late event")
	})
}

// The first rule has rewritten the blocks, and the second one removes events during each long total.
func TestATotalOnlyFailsIfItsEventsAreGone(t *testing.T) {
	t.Parallel()
	const blocks = 20
	for name, c := range map[string]struct {
		rewrite func(*testing.T, *Store)
		isGone  bool
	}{
		"the events are only removed": {rewrite: func(*testing.T, *Store) {}},
		"their blocks are shrunk":     {rewrite: shrinkAll, isGone: true},
		"their records are purged": {isGone: true, rewrite: func(t *testing.T, s *Store) {
			erase(t, s, true)
			require.NoError(t, stepsOf(s).PurgeQueued(t.Context()))
		}},
		"a snapshot lacks them": {isGone: true, rewrite: func(t *testing.T, s *Store) {
			sender := roundTrip(t, s)
			sender.stopBackground()
			shrinkAll(t, sender)
			incoming, err := s.Receive(t.Context(), bytes.NewReader(streamOf(t, sender)))
			require.NoError(t, err)
			require.NoError(t, s.Swap(incoming))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			s.stopBackground()
			fillRandom(t, s, blocks, "short", "long", "forever")
			trim(t, s, "short", Keep{Events: 1})
			shrinkAll(t, s)
			want := ids(collect(t, s, oncelog.Query{}))
			all, forever := newScan(t, s, oncelog.Query{}), newScan(t, s, oncelog.Query{Topics: []string{"forever"}})
			trim(t, s, "long", Keep{From: 50})
			c.rewrite(t, s)

			got, err := scanIDs(forever)
			require.NoError(t, err)
			require.Len(t, got, 3*blocks)
			got, err = scanIDs(all)
			if c.isGone {
				require.ErrorIs(t, err, oncelog.ErrUnavailable)
				return
			}
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

// shrinkAll drops the records of all removed events. The store's background tasks must be stopped.
func shrinkAll(t *testing.T, s *Store) {
	t.Helper()
	_, err := stepsOf(s).ShrinkSome(t.Context(), s.currentHorizon(), 0, s.LastID()+1)
	require.NoError(t, err)
}

func TestATotalThatSeesAnErasureSeesEarlierEvents(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillLone(t, s, 5500)
	change := sync.OnceFunc(func() {
		publish(t, s, event("most", "late", `{}`), event("rare", "late", `{}`))
		erase(t, s, false, 1001)
	})
	q := oncelog.Query{Topics: []string{"rare"}}
	scan, err := s.NewParallelScan(t.Context(), q, func(_ context.Context, step func() error) error {
		change()
		return step()
	})
	require.NoError(t, err)
	got, err := scanIDs(scan)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2001, 3001, 4001, 5001, 5502}, got)
}

// A scan is correct even if it finds no block in the tables. So this test has to notice if a new
// version of Pebble names or lays out its files differently.
func TestTableReader(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	const events = 5000
	fillMixed(t, s, events, arrivals["sorted"])
	_, err = s.Flush()
	require.NoError(t, err)
	require.NoError(t, s.gen.db.Compact(t.Context(), []byte{layout.KindBlock}, layout.KeyAfter(layout.KindBlock), false))
	tables := read.Inspect(withTables(t, newScan(t, s, oncelog.Query{}))).Tables()
	require.Len(t, tables, 1)

	r := view.NewTableReader(tables)
	for id := uint64(1); id <= events; {
		var b layout.Block
		found := r.Find(&b, id, false)
		require.True(t, found && b.Has(id), "event %d", id)
		id = b.Last() + 1 + id%(2*view.NearIDs)
	}
	r.Close()

	gone := withTables(t, newScan(t, s, oncelog.Query{}))
	read.Inspect(gone).Tables()[0].Path = dir + "/gone.sst"
	got, err := scanIDs(gone)
	require.NoError(t, err)
	require.Len(t, got, events)

	// Damage in a copy shows that nothing wrong is read. The database's file is intact.
	content, err := os.ReadFile(tables[0].Path)
	require.NoError(t, err)
	for _, at := range []int{100, len(content) / 2, len(content) - 2000, len(content) - 500, len(content) - 20} {
		damaged := slices.Clone(content)
		clear(damaged[at : at+16])
		scan := withTables(t, newScan(t, s, oncelog.Query{}))
		read.Inspect(scan).Tables()[0].Path = dir + "/damaged.sst"
		require.NoError(t, os.WriteFile(read.Inspect(scan).Tables()[0].Path, damaged, 0o600))
		again, err := scanIDs(scan)
		require.NoError(t, err)
		require.True(t, slices.Equal(got, again), "damage at byte %d", at)
	}
}
