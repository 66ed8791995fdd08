package store

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// model is the behavior that the store guarantees, implemented with maps and slices. It keeps the
// whole log, so that the log can be replayed after a crash.
type model struct {
	log     []entry
	results []applied
	ids     map[oncelog.Key]uint64
	events  []oncelog.Record
	Counters
}

func newModel() *model {
	return &model{ids: make(map[oncelog.Key]uint64), events: []oncelog.Record{}}
}

// append adds a batch to the log and records its expected result.
func (m *model) append(events []*oncelog.Event) {
	e := entry{records: records(events...), processedAt: int64(len(m.log) + 1)}
	result := applied{Range: Range{First: m.Unique + 1}, Outcomes: []Outcome{}}
	for _, event := range events {
		m.Received++
		if id, ok := m.ids[event.Key()]; ok {
			o := Outcome{ID: id, Duplicate: true, Conflict: string(m.events[id-1].Payload) != string(event.Payload)}
			m.Duplicates++
			if o.Conflict {
				m.Conflicts++
			}
			result.Outcomes = append(result.Outcomes, o)
			continue
		}
		m.Unique++
		result.Count++
		m.ids[event.Key()] = m.Unique
		m.events = append(m.events, oncelog.Record{ID: m.Unique, Event: *event, ProcessedAt: time.Unix(0, e.processedAt).UTC()})
		result.Outcomes = append(result.Outcomes, Outcome{ID: m.Unique})
	}
	m.log, m.results = append(m.log, e), append(m.results, result)
}

// replay applies the entries that the store doesn't have yet, in transactions of random sizes, and
// checks every result.
func (m *model) replay(t *rapid.T, s *Store) {
	for at := int(s.Applied().Index); at < len(m.log); {
		n := rapid.IntRange(1, len(m.log)-at).Draw(t, "entries of a transaction")
		require.Equal(t, m.results[at:at+n], apply(t, s, uint64(at+1), m.log[at:at+n]...))
		at += n
	}
}

// check compares everything that can be read.
func (m *model) check(t *rapid.T, s *Store) {
	state := s.State()
	require.Equal(t, RaftPosition{Index: uint64(len(m.log)), Term: min(1, uint64(len(m.log)))}, state.Applied)
	require.Equal(t, m.Counters, state.Counters)
	require.Equal(t, m.events, collect(t, s, oncelog.Query{}))
	var counted uint64
	for _, topic := range state.Topics {
		of := slices.DeleteFunc(slices.Clone(m.events), func(r oncelog.Record) bool { return r.Topic != topic.Topic })
		require.Equal(t, statsOf(of), topic)
		counted += topic.Count
	}
	require.Equal(t, m.Unique, counted)
	_, err := verifyDatabase(s.gen.db, false)
	require.NoError(t, err)
}

// statsOf returns the statistics of a topic with the given events, none of which was removed.
func statsOf(events []oncelog.Record) oncelog.TopicStats {
	s := oncelog.TopicStats{
		Topic: events[0].Topic, Count: uint64(len(events)), Retained: uint64(len(events)),
		FirstID: events[0].ID, LastID: events[len(events)-1].ID,
	}
	for i := range events {
		s.Bytes += uint64(len(AppendRecord(nil, &events[i].Event)))
	}
	return s
}

// drawEvents draws a batch with only a few different keys, so that duplicates and conflicts are
// frequent.
func drawEvents(t *rapid.T) []*oncelog.Event {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *oncelog.Event {
		return event(
			rapid.SampledFrom([]string{"a", "b", "c", "topic"}).Draw(t, "topic"),
			fmt.Sprint(rapid.IntRange(0, 60).Draw(t, "id")),
			rapid.SampledFrom([]string{`{}`, `{"n":1}`, `{"n":2}`}).Draw(t, "payload"))
	}), 0, 12).Draw(t, "batch")
}

func openModelStore(t *rapid.T, fs vfs.FS) *Store {
	s, err := Open(testDir, Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
	require.NoError(t, err)
	return s
}

// TestModel compares a store with the model through batches, flushes, restarts and power losses. A
// second store applies each entry in its own transaction, and must have the same digest.
func TestModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := newModel()
		fs := vfs.NewCrashableMem()
		s := openModelStore(t, fs)
		defer func() { require.NoError(t, s.Close()) }()
		var durable RaftPosition
		t.Repeat(map[string]func(*rapid.T){
			"apply": func(t *rapid.T) {
				for range rapid.IntRange(1, 4).Draw(t, "batches") {
					m.append(drawEvents(t))
				}
				m.replay(t, s)
			},
			"flush": func(t *rapid.T) {
				var err error
				durable, err = s.Flush()
				require.NoError(t, err)
				require.Equal(t, s.Applied(), durable)
			},
			"restart": func(t *rapid.T) {
				require.NoError(t, s.Close())
				s = openModelStore(t, fs)
				require.Equal(t, uint64(len(m.log)), s.Applied().Index)
				durable = s.Applied()
			},
			"lose power": func(t *rapid.T) {
				after := fs.CrashClone(vfs.CrashCloneCfg{
					UnsyncedDataPercent: rapid.SampledFrom([]int{0, 50, 100}).Draw(t, "unsynced"),
					RNG:                 rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)),
				})
				require.NoError(t, s.Close())
				fs, s = after, openModelStore(t, after)
				require.GreaterOrEqual(t, s.Applied().Index, durable.Index, "nothing durable is lost")
				m.replay(t, s)
			},
			"": func(t *rapid.T) { m.check(t, s) },
		})

		alone := openModelStore(t, vfs.NewMem())
		defer func() { require.NoError(t, alone.Close()) }()
		for i, e := range m.log {
			require.Equal(t, []applied{m.results[i]}, apply(t, alone, uint64(i+1), e))
		}
		require.Equal(t, s.State(), alone.State(), "the digest does not depend on how entries are grouped")
	})
}

// TestUnflushedKeysAreFoundThroughFlushes immediately repeats each batch and an older one, while
// memtables are filled, flushed and compacted. At the end, it repeats all batches.
func TestUnflushedKeysAreFoundThroughFlushes(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	sizes := defaultKeySizes(64 << 10)
	sizes.SegmentKeys = 256
	s, err := Open(testDir, Options{FS: vfs.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10, sizes: sizes})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	const batches, size = 400, 100
	batch := func(b int) []*oncelog.Event {
		events := make([]*oncelog.Event, size)
		for i := range events {
			events[i] = event("a", fmt.Sprintf("%d-%d", b, i), fmt.Sprintf(`{"n":"%0200d"}`, b))
		}
		return events
	}
	again := func(b int) {
		for i, o := range publish(t, s, batch(b)...).Outcomes {
			require.Equal(t, Outcome{ID: uint64(b*size + i + 1), Duplicate: true}, o)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for b := range batches {
		require.Equal(t, uint64(size), publish(t, s, batch(b)...).Count)
		again(b)
		again(random.IntN(b + 1))
	}
	require.Positive(t, s.gen.db.Metrics().Flush.Count, "the memtables were flushed meanwhile")
	// At most 1 MiB per memtable, at least 300 bytes per event, and 256 keys per segment.
	require.LessOrEqual(t, s.keys.Inspect().Segments, dedup.KeptSegments+1+memTables<<20/300/256+1)
	for b := range batches {
		again(b)
	}
	p, err := s.Flush()
	require.NoError(t, err)
	require.Equal(t, s.Applied(), p)
	again(0)
	require.Equal(t, dedup.KeptSegments+1, s.keys.Inspect().Segments, "the other flushed keys were dropped")
}

func TestReadsAgainstTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	m := newModel()
	s := openStore(t, vfs.NewMem())
	random := rand.New(rand.NewPCG(3, 4))
	for b := range 60 {
		var events []*oncelog.Event
		for range random.IntN(30) {
			e := event([]string{"a", "b", "rare"}[min(random.IntN(40)/19, 2)], fmt.Sprint(random.IntN(2000)), fmt.Sprintf(`{"n":"%0*d"}`, random.IntN(9000), b))
			if b >= 20 && random.IntN(10) == 0 {
				e.Topic = "late"
			}
			e.Timestamp = time.Unix(int64(random.IntN(100)), 0).UTC()
			e.Source = []string{"x", "y"}[random.IntN(2)]
			events = append(events, e)
		}
		m.append(events)
		require.Equal(t, m.results[b], publish(t, s, events...))
		if b == 30 {
			_, err := s.Flush()
			require.NoError(t, err)
		}
	}
	last := len(m.events)
	asked, answered := 0, 0
	run := func(t *rapid.T) {
		for range 20 {
			q := drawQuery(t, m.events)
			want := naive(m.events, q)
			require.Equal(t, want, collect(t, s, q), "%+v", q)
			if q.Order == oncelog.ByID {
				require.Equal(t, want, inParts(t, s, q), "in parts: %+v", q)
			}
			if asked++; len(want) > 0 {
				answered++
			}
		}
	}
	// A smaller sample could miss the share below by chance.
	for asked < 1000 {
		rapid.Check(t, run)
	}
	require.Greater(t, answered, asked/3, "most queries select something")
	for _, q := range []oncelog.Query{{After: 1<<64 - 1}, {Before: 1}, {After: uint64(last)}, {Before: 1<<64 - 1, After: 1<<64 - 2}} {
		require.Empty(t, collect(t, s, q))
	}
}

// inParts returns all events that a query selects, with a new read after each part of the log.
func inParts(t *rapid.T, s *Store, q oncelog.Query) []oncelog.Record {
	all, limit, end := []oncelog.Record{}, q.Limit, max(q.After, min(s.LastID(), q.Before-1))
	for {
		reached, err := s.Read(t.Context(), q, func() bool { return true }, func(r oncelog.Record) (more bool) {
			require.Greater(t, r.ID, q.After)
			all = append(all, r)
			return true
		})
		require.NoError(t, err)
		if reached == end || limit > 0 && len(all) == limit {
			return all
		}
		require.Greater(t, reached, q.After)
		require.Less(t, reached, end)
		if q.After = reached; limit > 0 {
			q.Limit = limit - len(all)
		}
	}
}

// drawQuery draws a query. It sets most filters in only one of five cases, so that most queries
// select something.
func drawQuery(t *rapid.T, events []oncelog.Record) oncelog.Query {
	filter := func(name string) bool { return rapid.IntRange(0, 4).Draw(t, "filter by "+name) == 4 }
	pick := func(name string) oncelog.Record { return rapid.SampledFrom(events).Draw(t, name) }
	q := oncelog.Query{Order: rapid.SampledFrom([]oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending}).Draw(t, "order")}
	if q.Order.IsByTime() && filter("from") {
		last := pick("from")
		q.From = oncelog.Moment{Timestamp: last.Timestamp, ID: last.ID}
	}
	if rapid.Bool().Draw(t, "filter by topics") {
		q.Topics = rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "rare", "late", "none"}), 1, 3).Draw(t, "topics")
	}
	if rapid.Bool().Draw(t, "allowed") {
		q.Allowed = rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "r*", "la*", "late", "lat", "*", "none", "a*"}), 0, 3).Draw(t, "patterns")
	}
	if filter("event id") {
		q.EventID = rapid.SampledFrom([]string{pick("event").EventID, "none"}).Draw(t, "event id")
	}
	if filter("source") {
		q.Source = rapid.SampledFrom([]string{"x", "none"}).Draw(t, "source")
	}
	if filter("after") {
		q.After = pick("after").ID
	}
	if filter("before") {
		q.Before = pick("before").ID + uint64(rapid.IntRange(0, 2).Draw(t, "beyond"))
	}
	if filter("since") {
		q.Since = pick("since").Timestamp
	}
	if filter("until") {
		q.Until = pick("until").Timestamp
	}
	if rapid.Bool().Draw(t, "limited") {
		q.Limit = rapid.IntRange(1, 50).Draw(t, "limit")
	}
	return q
}

// compareIn compares two events in the given order.
func compareIn(order oncelog.Order, a, b oncelog.Record) int {
	switch order {
	case oncelog.ByIDDescending:
		return cmp.Compare(b.ID, a.ID)
	case oncelog.ByTime:
		return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.ID, b.ID))
	case oncelog.ByTimeDescending:
		return cmp.Or(b.Timestamp.Compare(a.Timestamp), cmp.Compare(a.ID, b.ID))
	case oncelog.ByID:
	}
	return cmp.Compare(a.ID, b.ID)
}

// naive answers a query by checking every event.
func naive(events []oncelog.Record, q oncelog.Query) []oncelog.Record {
	selected := []oncelog.Record{}
	for _, r := range events {
		if (len(q.Topics) == 0 || slices.Contains(q.Topics, r.Topic)) &&
			(q.EventID == "" || r.EventID == q.EventID) &&
			(q.Source == "" || r.Source == q.Source) &&
			(q.Allowed == nil || slices.ContainsFunc(q.Allowed, func(p string) bool { ok, _ := path.Match(p, r.Topic); return ok })) &&
			r.ID > q.After && (q.Before == 0 || r.ID < q.Before) &&
			(q.Since.IsZero() || !r.Timestamp.Before(q.Since)) &&
			(q.Until.IsZero() || r.Timestamp.Before(q.Until)) &&
			(q.From.ID == 0 || compareIn(q.Order, r, oncelog.Record{ID: q.From.ID, Event: oncelog.Event{Timestamp: q.From.Timestamp}}) > 0) {
			selected = append(selected, r)
		}
	}
	slices.SortFunc(selected, func(a, b oncelog.Record) int { return compareIn(q.Order, a, b) })
	if q.Limit > 0 && len(selected) > q.Limit {
		selected = selected[:q.Limit]
	}
	return selected
}
