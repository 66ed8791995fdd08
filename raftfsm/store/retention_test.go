package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/livedb"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// TestReadersAreOvertaken removes events while readers are reading them. Each reader must get
// either all events that are kept, or an error that names the position after which none is missing.
func TestReadersAreOvertaken(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	const blocks = 3 * anchorInterval
	payload := fmt.Sprintf(`{"x":"%0*d"}`, 2000, 0)
	for i := range blocks {
		publish(t, s, event("a", fmt.Sprint(i), payload), event("b", fmt.Sprint(i), payload))
	}
	for _, q := range []oncelog.Query{
		{},
		{Topics: []string{"a"}},
		{Order: oncelog.ByIDDescending},
		{Topics: []string{"b"}, Order: oncelog.ByIDDescending},
		{Order: oncelog.ByTime},
		{Order: oncelog.ByTimeDescending},
		{Since: time.Unix(1, 0)},
		{Limit: 2 * blocks},
	} {
		s := roundTrip(t, s)
		var got []uint64
		var trimmed *oncelog.TrimmedError
		for r, err := range s.Events(t.Context(), q) {
			if errors.As(err, &trimmed) {
				break
			}
			require.NoError(t, err, "%+v", q)
			if got = append(got, r.ID); len(got) == 10 {
				removeAll(t, s, 100)
			}
		}
		require.Equal(t, uint64(2*anchorInterval*2-1), s.gen.blocks.Floor())
		if q.Order == oncelog.ByID {
			require.NotNil(t, trimmed, "%+v: %d events", q, len(got))
			require.Greater(t, trimmed.From, got[len(got)-1])
			require.Len(t, collect(t, s, oncelog.Query{After: trimmed.First - 1, Whole: 1}), 100)
		} else {
			require.Nil(t, trimmed)
			require.Subset(t, got, ids(collect(t, s, oncelog.Query{Topics: q.Topics})), "%+v", q)
		}
	}
}

// TestDescendingReadWhileBlocksAreDeleted deletes blocks whose events were removed before the read
// started. The read has already found these blocks in an index, and must still return all events
// that are kept.
func TestDescendingReadWhileBlocksAreDeleted(t *testing.T) {
	t.Parallel()
	for name, q := range map[string]oncelog.Query{
		"topics": {Topics: []string{"kept", "trimmed"}},
		"time":   {Since: time.Unix(1, 0)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			s.stopBackground() // the test deletes the blocks itself
			const old = anchorInterval - 1
			for i := range old {
				publish(t, s, event("trimmed", fmt.Sprint(i), `{}`))
			}
			first := event("kept", "first", `{}`) // in the block with the anchor
			first.Timestamp = time.Unix(0, 0)
			publish(t, s, first)
			for i := range 100 {
				publish(t, s, event("kept", fmt.Sprint(i), fmt.Sprintf(`{"x":"%0*d"}`, read.ChunkBytes/30, 0)))
			}
			publish(t, s, event("trimmed", "last", `{}`))
			trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
				if topic == "trimmed" {
					return Keep{Events: 1}
				}
				return Keep{}
			})
			require.NoError(t, err)
			apply(t, s, s.Applied().Index+1, entry{trims: trims})

			q.Order = oncelog.ByIDDescending
			want := ids(collect(t, s, q))
			require.GreaterOrEqual(t, len(want), 101)
			var got []uint64
			for r, err := range s.Events(t.Context(), q) {
				require.NoError(t, err)
				if got = append(got, r.ID); len(got) == 1 {
					require.NoError(t, stepsOf(s).DeleteBlocks(t.Context(), s.currentHorizon()))
					require.Equal(t, uint64(old+1), s.gen.blocks.Floor())
				}
			}
			require.Equal(t, want, got)
		})
	}
}

// removeAll removes all but the given number of events of two topics, and waits until the blocks
// are deleted.
func removeAll(t *testing.T, s *Store, events uint64) {
	t.Helper()
	trims, err := s.PlanTrims(t.Context(), 10, func(string) Keep { return Keep{Events: events / 2} })
	require.NoError(t, err)
	require.Len(t, trims, 2)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	want, err := reclaim.LastAnchor(s.gen.db, s.currentHorizon().First)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.gen.blocks.Floor() >= want }, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool {
		err := s.gen.blocks.VisitBlock(1, func(layout.Block) {})
		return errors.Is(err, view.ErrRemoved)
	}, time.Minute, time.Millisecond)
}

// A reader with access to many topics, but not to all, only gets errors about removed events of its
// own topics.
func TestGapsOfOtherTopics(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	events := []*oncelog.Event{event("other", "1", `{}`)}
	for i := range read.ManyTopics + 1 {
		events = append(events, event(fmt.Sprintf("t%d", i), "1", `{}`))
	}
	publish(t, s, events...)
	publish(t, s, event("other", "2", `{}`), event("t7", "2", `{}`))
	trim := func(name string) {
		trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
			if topic == name {
				return Keep{Events: 1}
			}
			return Keep{}
		})
		require.NoError(t, err)
		require.Len(t, trims, 1)
		apply(t, s, s.Applied().Index+1, entry{trims: trims})
	}
	q := oncelog.Query{Allowed: oncelog.TopicPatterns{"t*"}, Whole: 1}
	trim("other")
	require.Len(t, collect(t, s, q), read.ManyTopics+2)
	trim("t7")
	for _, err := range s.Events(t.Context(), q) {
		require.ErrorIs(t, err, oncelog.ErrTrimmed)
	}
}

// A reader that asks for one event_id only gets errors about removed events with that event_id.
func TestGapsOfOtherEvents(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "removed", `{}`))
	publish(t, s, event("a", "kept", `{}`))
	trims, err := s.PlanTrims(t.Context(), 10, func(string) Keep { return Keep{Events: 1} })
	require.NoError(t, err)
	require.Len(t, trims, 1)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	for _, topics := range [][]string{nil, {"a"}} {
		require.Len(t, collect(t, s, oncelog.Query{Topics: topics, EventID: "kept", Whole: 1}), 1)
		require.Empty(t, collect(t, s, oncelog.Query{Topics: topics, EventID: "never stored", Whole: 1}))
		require.Empty(t, collect(t, s, oncelog.Query{Topics: topics, EventID: "removed", Whole: 2}))
		missing := false
		for _, err := range s.Events(t.Context(), oncelog.Query{Topics: topics, EventID: "removed", Whole: 1}) {
			require.ErrorIs(t, err, oncelog.ErrTrimmed)
			missing = true
		}
		require.True(t, missing)
	}
}

func TestRemovedEventsAreStillDuplicates(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for i := range 2 * anchorInterval {
		publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i), `{}`))
	}
	removeAll(t, s, 2)
	// The events are published in their original order, so that the store tries to read their
	// blocks.
	for i := range 2 * anchorInterval {
		got := publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i), `{"n":1}`)).Outcomes
		require.Equal(t, []Outcome{{ID: uint64(2*i + 1), Duplicate: true}, {ID: uint64(2*i + 2), Duplicate: true, Conflict: true}}, got)
	}
	require.Empty(t, collect(t, s, oncelog.Query{Topics: []string{"a"}, EventID: "7"}))
	require.Len(t, collect(t, s, oncelog.Query{Topics: []string{"a"}, EventID: fmt.Sprint(2*anchorInterval - 1)}), 1)
}

// TestDiskSpaceComesBack checks that the disk space of removed events is freed even if no new
// events arrive, and even if the same blocks contain another topic that is kept forever.
func TestDiskSpaceComesBack(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, keepOther := range someOf(t, []bool{false, true}) {
		fs := vfs.NewMem()
		s := openStore(t, fs)
		random := rand.New(rand.NewPCG(1, 1))
		const events = 8 * anchorInterval
		for i := range events {
			publish(t, s, event("a", fmt.Sprint(i), randomText(random, 30_000)), event("b", fmt.Sprint(i), `{}`))
		}
		_, err := s.Flush()
		require.NoError(t, err)
		before, err := s.Size()
		require.NoError(t, err)
		require.Greater(t, before, uint64(10<<20))
		trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
			if topic == "b" && keepOther {
				return Keep{}
			}
			return Keep{Events: 10}
		})
		require.NoError(t, err)
		apply(t, s, s.Applied().Index+1, entry{trims: trims})
		require.Eventually(t, func() bool {
			after, err := s.Size()
			return err == nil && after < before/2
		}, time.Minute, 10*time.Millisecond, "%d bytes before", before)
		if keepOther {
			require.Positive(t, shrunkBlocks(t, s))
			require.Len(t, collect(t, s, oncelog.Query{Topics: []string{"b"}}), events)
		}
		require.Len(t, collect(t, s, oncelog.Query{Topics: []string{"a"}}), 10)
		state := s.State()
		require.Equal(t, state, roundTrip(t, s).State())
		require.NoError(t, s.Close())
		verified, _, err := Verify(t.Context(), testDir, Options{FS: fs})
		require.NoError(t, err)
		require.Equal(t, state, verified)
	}
}

// randomText returns a payload that is hard to compress.
func randomText(random *rand.Rand, length int) string {
	b := make([]byte, length)
	for i := range b {
		b[i] = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_"[random.IntN(64)]
	}
	return `"` + string(b) + `"`
}

// diskBytes returns the size of all files.
func diskBytes(t *testing.T, fs vfs.FS, dir string) (n int64) {
	t.Helper()
	names, err := fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		switch i, err := fs.Stat(path); {
		case err != nil: // deleted in the meantime
		case i.IsDir():
			n += diskBytes(t, fs, path)
		default:
			n += i.Size()
		}
	}
	return n
}

// A node is stopped after it has shrunk blocks, but before it has freed the old ones. Their space
// must be freed after the next start.
func TestAStopWhileBlocksAreShrunk(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 500 {
		publish(t, s, event("a", fmt.Sprint(i), randomText(random, 30_000)), event("b", fmt.Sprint(i), randomText(random, 5000)))
	}
	_, err := s.Flush()
	require.NoError(t, err)
	before := diskBytes(t, fs, testDir)
	trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
		if topic == "b" {
			return Keep{}
		}
		return Keep{Events: 10}
	})
	require.NoError(t, err)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	testenv.Eventually(t, func() bool { return shrunkBlocks(t, s) > 0 }, time.Minute, time.Microsecond)
	s.stopBackground() // before Close flushes the store
	require.NoError(t, s.Close())
	s = openStore(t, fs)
	testenv.Eventually(t, func() bool { return diskBytes(t, fs, testDir) < before*7/10 }, time.Minute, 10*time.Millisecond)
}

// While PlanTrims is processing other topics, a busy topic receives more events than its limit.
func TestABusyTopicIsTrimmed(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	n := 0
	more := func(events int) {
		for range events {
			n++
			publish(t, s, event("busy", fmt.Sprint(n), `{}`))
		}
	}
	publish(t, s, event("first", "1", `{}`))
	more(100)
	trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
		if topic == "first" {
			more(20)
			return Keep{}
		}
		return Keep{Events: 10}
	})
	require.NoError(t, err)
	more(20)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	require.Equal(t, uint64(1+10+20), s.State().Retained)
}

func TestFirstSinceWhileEventsCome(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	ctx, stop := context.WithCancel(t.Context())
	asked := make(chan error)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			_, err = s.FirstSince(math.MaxInt64)
		}
		asked <- err
	}()
	for i := range 3000 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
	}
	stop()
	require.NoError(t, <-asked)
}

// The First of an error must be right for all topics, including topics that were trimmed earlier.
func TestFirstAfterAnOvertakenReader(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	payload := fmt.Sprintf(`{"x":"%0*d"}`, 2000, 0)
	for i := range 200 {
		publish(t, s, event("a", fmt.Sprint(i), payload), event("b", fmt.Sprint(i), payload))
	}
	trim := func(name string, keep uint64) {
		trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
			if topic == name {
				return Keep{Events: keep}
			}
			return Keep{}
		})
		require.NoError(t, err)
		apply(t, s, s.Applied().Index+1, entry{trims: trims})
	}
	trim("a", 50)
	var trimmed *oncelog.TrimmedError
	n := 0
	for _, err := range s.Events(t.Context(), oncelog.Query{}) {
		if errors.As(err, &trimmed) {
			break
		}
		require.NoError(t, err)
		if n++; n == 5 {
			trim("b", 100)
		}
	}
	require.NotNil(t, trimmed)
	require.NotEmpty(t, collect(t, s, oncelog.Query{After: trimmed.First - 1, Whole: 1}), "from First on, none is missing")
}

func TestDamagedTrimmedStoreIsFound(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for i := range 3 * anchorInterval {
		publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i), `{}`))
	}
	removeAll(t, s, 100)
	stream := streamOf(t, s)
	receive := func() error {
		_, err := openStore(t, vfs.NewMem()).Receive(t.Context(), bytes.NewReader(stream))
		return err
	}
	require.NoError(t, receive())
	first := s.gen.blocks.Floor()
	require.Greater(t, first, uint64(1))
	value, closer, err := s.gen.db.Get(layout.AnchorKey(first))
	require.NoError(t, err)
	other := bytes.Clone(value)
	require.NoError(t, closer.Close())
	other[7] ^= 1
	require.NoError(t, s.gen.db.Set(layout.AnchorKey(first), other, pebble.NoSync))
	require.NoError(t, s.gen.db.Flush())
	stream = streamOf(t, s)
	require.ErrorContains(t, receive(), "do not have the digest of the anchor after them")
	require.NoError(t, s.gen.db.Delete(layout.AnchorKey(first), pebble.NoSync))
	require.NoError(t, s.gen.db.Flush())
	stream = streamOf(t, s)
	require.ErrorContains(t, receive(), fmt.Sprintf("anchor before event %d", first))
}

// TestPlanEndsWithItsContext checks that a node can stop while it's planning trims.
func TestPlanEndsWithItsContext(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "1", `{}`))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.PlanTrims(ctx, 1, func(string) Keep { return Keep{Events: 1} })
	require.ErrorIs(t, err, context.Canceled)
}

func TestAShortRangeOfShrunkBlocksIsCorruption(t *testing.T) {
	t.Parallel()
	db, err := pebble.Open("db", &pebble.Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	require.NoError(t, db.Set(reclaim.ShrunkKey(), make([]byte, 15), pebble.NoSync))
	r := reclaim.New(reclaim.Config{DB: &livedb.DB{DB: db}, Spans: new(reclaim.Spans)}, 0)
	require.ErrorIs(t, r.Inspect(nil).MergeShrunk(t.Context()), oncelog.ErrCorrupt)
	require.NoError(t, db.Close())
}

// checkedContext is a context that ends after it was checked a number of times.
type checkedContext struct {
	context.Context
	checks int
}

func endAfterChecks(t *testing.T, checks int) *checkedContext {
	return &checkedContext{context.WithoutCancel(t.Context()), checks}
}

func (c *checkedContext) Err() error {
	c.checks--
	if c.checks < 0 {
		return context.Canceled
	}
	return nil
}

func TestMergingShrunkBlocksCanBeStopped(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	setMeta(t, s, RaftPosition{Index: 1, Term: 1}, "any", nil) // the merge flushes, and a flushed store needs an applied state
	const spans = 5
	writeSpans(t, s, spans)
	writeSpans(t, s, spans)
	all := binary.BigEndian.AppendUint64(make([]byte, 8), spans*reclaim.SpanIDs)
	require.NoError(t, s.gen.db.Set(reclaim.ShrunkKey(), all, pebble.NoSync))
	require.ErrorIs(t, stepsOf(s).MergeShrunk(endAfterChecks(t, 2)), context.Canceled)
	require.Len(t, tablesOfBlocks(t, s, -1), 2*spans-2)
	require.NoError(t, stepsOf(s).MergeShrunk(t.Context()))
	require.Len(t, tablesOfBlocks(t, s, -1), spans, "the next start merges the rest")
}

// A compaction of a range chooses its lowest level first, and misses an old version that then moves below it.
func TestShrunkBlocksAreMergedWithOldVersionsThatMoveDown(t *testing.T) {
	t.Parallel()
	var beforeTable atomic.Pointer[func() error]
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.HasSuffix(op.Path, ".sst") {
			return nil
		}
		if once := beforeTable.Swap(nil); once != nil {
			return (*once)()
		}
		return nil
	}))
	sizes := defaultKeySizes(64 << 10)
	sizes.baseBytes = 64 << 10
	s, err := Open(testDir, Options{FS: fs, FilterBytes: 64 << 10, sizes: sizes})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	s.stopBackground()
	setMeta(t, s, RaftPosition{Index: 1, Term: 1}, "any", nil) // a flushed store needs an applied state
	set := func(key []byte, value string) { require.NoError(t, s.gen.db.Set(key, []byte(value), pebble.NoSync)) }
	moveDown := func(id uint64) error { return s.gen.compact(t.Context(), layout.BlockKey(id), layout.BlockKey(id+1)) }

	// With this much in the last level, there is another one between it and L0.
	set(layout.BlockKey(2*reclaim.SpanIDs), randomText(rand.New(rand.NewPCG(1, 1)), 256<<10))
	require.NoError(t, moveDown(2*reclaim.SpanIDs))
	const shrunk, neighbor = 1, 100
	set(layout.BlockKey(shrunk), "removed")
	set(layout.BlockKey(neighbor), "kept")
	require.NoError(t, s.gen.db.Flush())
	set(layout.BlockKey(shrunk), "")
	set(reclaim.ShrunkKey(), string(binary.BigEndian.AppendUint64(make([]byte, 8), shrunk+1)))
	moveTwice := func() error { return errors.Join(moveDown(neighbor), moveDown(neighbor)) }
	beforeTable.Store(&moveTwice) // while the new version is flushed

	require.NoError(t, stepsOf(s).MergeShrunk(t.Context()))
	require.Nil(t, beforeTable.Load())
	levels, err := s.gen.db.SSTables()
	require.NoError(t, err)
	keys := pebble.KeyRange{Start: layout.BlockKey(shrunk), End: layout.BlockKey(shrunk + 1)}
	require.True(t, reclaim.IsMerged(levels, keys, reclaim.LastSeqNum(levels)), "a table still has the old version")
}

func TestOnlyTheBlocksThatWereShrunkAreMerged(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	fillRandom(t, s, 3, "a", "b")
	trim(t, s, "a", Keep{From: 31})
	_, err := stepsOf(s).ShrinkSome(t.Context(), s.currentHorizon(), 0, 1000*reclaim.SpanIDs)
	require.NoError(t, err)
	end, err := getKey(s.gen.db, reclaim.ShrunkKey(), func(v []byte) (uint64, error) { return binary.BigEndian.Uint64(v[8:]), nil })
	require.NoError(t, err)
	require.EqualValues(t, 31, end)
}

// The first trim of a large topic reads millions of index entries.
func TestPlanEndsWithinATopic(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillRandom(t, s, 10, "a")
	_, err := s.PlanTrims(endAfterChecks(t, 3), 1, func(string) Keep { return Keep{Events: 1} })
	require.ErrorIs(t, err, context.Canceled)
}

// stopsWhenIdle is a context that ends as soon as someone waits for it, and counts the checks until then.
type stopsWhenIdle struct {
	context.Context
	checks int
}

func (c *stopsWhenIdle) Err() error {
	c.checks++
	return nil
}

func (*stopsWhenIdle) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func TestAStartOnlyCleansTheIndexesIfThatIsDue(t *testing.T) {
	t.Parallel()
	for name, topics := range map[string][]string{
		"blocks are deleted":              {"a"},
		"too little is removed to shrink": {"a", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			s.stopBackground()
			const blocks = 4 * anchorInterval
			fillRandom(t, s, blocks, topics...)
			trim(t, s, "a", Keep{From: 10*blocks/2 + 1})
			// Each index entry that is read costs one check of the context.
			entriesReadAtStart := func() int {
				ctx := &stopsWhenIdle{Context: context.WithoutCancel(t.Context())}
				require.NoError(t, s.gen.reclaimer.KeepDeleting(ctx))
				return ctx.checks
			}
			require.NoError(t, stepsOf(s).DeleteBlocks(t.Context(), s.currentHorizon()))
			require.ErrorIs(t, s.gen.reclaimer.KeepDeleting(endAfterChecks(t, 5)), context.Canceled)
			require.Greater(t, entriesReadAtStart(), 2*blocks, "the first cleaning was interrupted")
			require.Less(t, entriesReadAtStart(), 10)
			requireVerified(t, s)

			publish(t, s, event("a", "next", `{}`)) // so that the checkpoint flushes
			s = roundTrip(t, s)
			s.stopBackground()
			require.Less(t, entriesReadAtStart(), 10, "after a snapshot")
		})
	}
}
