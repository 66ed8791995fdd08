package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// retained is a model of a log with retention. It keeps all events, and the last removed id of each
// topic.
type retained struct {
	*model
	removed map[string]uint64
}

// kept returns the events that readers see.
func (m *retained) kept() []oncelog.Record {
	return slices.DeleteFunc(slices.Clone(m.events), func(r oncelog.Record) bool { return r.ID <= m.removed[r.Topic] })
}

// of returns the events of a topic, in order.
func of(events []oncelog.Record, topic string) []oncelog.Record {
	return slices.DeleteFunc(slices.Clone(events), func(r oncelog.Record) bool { return r.Topic != topic })
}

// drawMany appends many small batches, so that some blocks have anchors.
func (m *retained) drawMany(t *rapid.T) {
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "events"), 0))
	for range rapid.IntRange(1, 100).Draw(t, "batches") {
		var events []*oncelog.Event
		for range random.IntN(4) {
			e := event([]string{"a", "a", "b", "rare"}[random.IntN(4)], fmt.Sprint(random.IntN(4000)), fmt.Sprintf(`{"n":%d}`, random.IntN(3)))
			e.Timestamp = time.Unix(int64(random.IntN(100)), 0).UTC()
			events = append(events, e)
		}
		m.append(events)
	}
}

// trim plans trims with random limits, checks them, and appends them to the log.
func (m *retained) trim(t *rapid.T, s *Store) []Trim {
	before := m.kept()
	young := int64(rapid.IntRange(0, len(m.log)+1).Draw(t, "young from"))
	from, err := s.FirstSince(young)
	require.NoError(t, err)
	limits := make(map[string]Keep)
	trims, err := s.PlanTrims(t.Context(), 100, func(topic string) Keep {
		keep := Keep{
			Events: uint64(max(0, rapid.IntRange(-100, 200).Draw(t, "events"))),
			Bytes:  uint64(max(0, rapid.IntRange(-3000, 6000).Draw(t, "bytes"))),
		}
		if rapid.Bool().Draw(t, "by age") {
			keep.From = from
		}
		limits[topic] = keep
		return keep
	})
	require.NoError(t, err)
	require.True(t, slices.IsSortedFunc(trims, func(a, b Trim) int { return int(a.Topic) - int(b.Topic) }))
	for _, cut := range trims {
		m.removed[s.topics[cut.Topic].Name] = cut.Last
	}
	m.log = append(m.log, entry{trims: trims, processedAt: int64(len(m.log) + 1)})
	m.results = append(m.results, applied{Range: Range{First: m.Unique + 1}, Outcomes: []Outcome{}})
	after := m.kept()
	for topic, keep := range limits {
		checkKept(t, keep, young, of(before, topic), of(after, topic))
	}
	return trims
}

// checkKept checks that retention keeps as much as the limits require, and at most one block more.
func checkKept(t *rapid.T, keep Keep, young int64, before, after []oncelog.Record) {
	size := func(events []oncelog.Record) (n uint64) {
		for i := range events {
			n += uint64(len(AppendRecord(nil, &events[i].Event)))
		}
		return n
	}
	requireRecords(t, before[len(before)-len(after):], after) // the oldest events are removed
	for _, r := range before[:len(before)-len(after)] {
		byAge := keep.From > 0 && r.ProcessedAt.UnixNano() < young
		byNumber := keep.Events > 0 && uint64(len(after)) >= keep.Events
		bySize := keep.Bytes > 0 && size(after) >= keep.Bytes
		require.True(t, byAge || byNumber || bySize, "event %d was to be kept: %+v", r.ID, keep)
	}
	if len(after) == 0 {
		return
	}
	first := after[0].ProcessedAt
	rest := slices.DeleteFunc(slices.Clone(after), func(r oncelog.Record) bool { return r.ProcessedAt.Equal(first) })
	require.False(t, keep.From > 0 && first.UnixNano() < young, "event %d is too old", after[0].ID)
	require.False(t, keep.Events > 0 && uint64(len(rest)) >= keep.Events, "%d events are left without the first block: %+v", len(rest), keep)
	require.False(t, keep.Bytes > 0 && size(rest) >= keep.Bytes, "%d bytes are left without the first block: %+v", size(rest), keep)
}

// check compares everything that can be read.
func (m *retained) check(t *rapid.T, s *Store) {
	kept := m.kept()
	require.Equal(t, m.Counters, s.State().Counters)
	requireRecords(t, kept, collect(t, s, oncelog.Query{}))
	if len(m.events) > 0 {
		q := drawQuery(t, m.events)
		requireRecords(t, naive(kept, q), collect(t, s, q))
		m.checkGap(t, s, q)
	}
	for _, topic := range s.State().Topics {
		all, left := of(m.events, topic.Topic), of(kept, topic.Topic)
		want := statsOf(all)
		want.Retained, want.Bytes, want.FirstID = 0, 0, 0
		if len(left) > 0 {
			some := statsOf(left)
			want.Retained, want.Bytes, want.FirstID = some.Retained, some.Bytes, some.FirstID
		}
		require.Equal(t, want, topic)
	}
}

// requireRecords does the same as require.Equal, but is fast if the records are equal.
func requireRecords(t *rapid.T, want, got []oncelog.Record) {
	if !slices.EqualFunc(want, got, func(a, b oncelog.Record) bool {
		return a.ID == b.ID && a.Key() == b.Key() && string(a.Payload) == string(b.Payload) && a.Timestamp.Equal(b.Timestamp) && a.ProcessedAt.Equal(b.ProcessedAt)
	}) {
		require.Equal(t, want, got)
	}
}

// checkGap runs a query that must not miss any event.
func (m *retained) checkGap(t *rapid.T, s *Store, q oncelog.Query) {
	q.Whole = q.After + 1
	missing := slices.ContainsFunc(m.events, func(r oncelog.Record) bool {
		return r.ID > q.After && r.ID <= m.removed[r.Topic] && (q.EventID == "" || q.EventID == r.EventID) &&
			(len(q.Topics) == 0 || slices.Contains(q.Topics, r.Topic)) && (q.Allowed == nil || q.Allowed.Match(r.Topic))
	})
	for _, err := range s.Events(t.Context(), q) {
		if !missing {
			require.NoError(t, err)
			continue
		}
		var trimmed *oncelog.TrimmedError
		require.ErrorAs(t, err, &trimmed, "%+v", q)
		require.Equal(t, q.After+1, trimmed.From)
		q.After = trimmed.First - 1
		for _, err := range s.Events(t.Context(), q) {
			require.NoError(t, err, "from First on, nothing is missing")
		}
		return
	}
	require.False(t, missing, "%+v", q)
}

// TestRetentionModel compares a store with the model while random events are removed, through
// flushes, restarts, power losses and snapshots.
func TestRetentionModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	deleted, shrunk, runs := 0, 0, 0
	run := func(t *rapid.T) {
		m := &retained{newModel(), make(map[string]uint64)}
		fs := vfs.NewCrashableMem()
		s := openModelStore(t, fs)
		defer func() { require.NoError(t, s.Close()) }()
		var old []Trim
		t.Repeat(map[string]func(*rapid.T){
			"apply": func(t *rapid.T) { m.drawMany(t); m.replay(t, s) },
			"trim": func(t *rapid.T) {
				old = append(old, m.trim(t, s)...)
				m.replay(t, s)
			},
			"trim again": func(t *rapid.T) { // like a leader that is behind
				if len(old) > 0 {
					m.log = append(m.log, entry{trims: rapid.SliceOfN(rapid.SampledFrom(old), 1, 3).Draw(t, "old trims")})
					m.results = append(m.results, applied{Range: Range{First: m.Unique + 1}, Outcomes: []Outcome{}})
					m.replay(t, s)
				}
			},
			"write runs": func(t *rapid.T) {
				m.append(nil)
				allowRuns(s)
				m.replay(t, s)
				s.stopBackground()
				reclaimOnce(t, s)
				s.startBackground()
			},
			"flush":   func(t *rapid.T) { _, err := s.Flush(); require.NoError(t, err) },
			"restart": func(t *rapid.T) { require.NoError(t, s.Close()); s = openModelStore(t, fs) },
			"lose power": func(t *rapid.T) {
				after := fs.CrashClone(vfs.CrashCloneCfg{
					UnsyncedDataPercent: rapid.SampledFrom([]int{0, 50, 100}).Draw(t, "unsynced"),
					RNG:                 rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)),
				})
				require.NoError(t, s.Close())
				fs, s = after, openModelStore(t, after)
				m.replay(t, s)
			},
			"snapshot": func(t *rapid.T) {
				c, err := s.Checkpoint()
				require.NoError(t, err)
				incoming, err := s.Receive(t.Context(), c.Reader())
				require.NoError(t, err)
				require.NoError(t, c.Close())
				require.NoError(t, s.Swap(incoming))
			},
			"check": func(t *rapid.T) { m.check(t, s) },
		})
		m.check(t, s)
		if s.gen.blocks.Floor() > 1 {
			deleted++
		}
		shrunk += shrunkBlocks(t, s)
		runs += len(runsOf(t, s))

		alone := openModelStore(t, vfs.NewMem())
		defer func() { require.NoError(t, alone.Close()) }()
		if s.UsesEras() {
			allowRuns(alone)
		}
		for i, e := range m.log {
			require.Equal(t, []applied{m.results[i]}, apply(t, alone, uint64(i+1), e))
		}
		require.Equal(t, s.State(), alone.State(), "the digest does not depend on how entries are grouped")
	}
	// In twenty runs, as with -short, retention may remove too little to delete or shrink any
	// block. In that case, there are more runs.
	for round := 0; round == 0 || round < 20 && (deleted == 0 || shrunk == 0 || runs == 0); round++ {
		rapid.Check(t, run)
	}
	require.Positive(t, deleted, "some runs have deleted blocks")
	require.Positive(t, shrunk, "some runs have shrunk blocks")
	require.Positive(t, runs, "some emptied blocks were replaced")
}

// shrunkBlocks returns how many blocks were rewritten without their removed events.
func shrunkBlocks(t require.TestingT, s *Store) (n int) {
	_, err := view.Iterate(s.gen.db, layout.KeysOf(kindBlock), func(it *pebble.Iterator) (struct{}, error) {
		for ok := it.First(); ok; ok = it.Next() {
			b, err := layout.CurrentBlock(it)
			require.NoError(t, err)
			if b.IsRewritten() {
				n++
			}
		}
		return struct{}{}, it.Error()
	})
	require.NoError(t, err)
	return n
}
