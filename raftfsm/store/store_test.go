package store

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// With the race detector, each of Pebble's lookups takes milliseconds.
	invariant.CompareKeys = flag.Lookup("test.bench").Value.String() == "" && !invariant.Race
	goleak.VerifyTestMain(m)
}

const testDir = "data"

// openStore opens the store on fs and closes it when the test ends.
func openStore(t testing.TB, fs vfs.FS) *Store {
	t.Helper()
	return openWith(t, testDir, Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
}

// openForManyEvents is openStore with the default sizes, for a test of reads that would mostly flush and compact otherwise.
func openForManyEvents(t testing.TB) *Store {
	t.Helper()
	return openWith(t, testDir, Options{FS: vfs.NewMem()})
}

func openWith(t anyT, dir string, o Options) *Store {
	t.Helper()
	s, err := Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			require.ErrorIs(t, err, oncelog.ErrClosed)
		}
		s = nil // or package testing would keep its files in memory until all tests have ended
	})
	return s
}

// anyT is a test, or a case of a property test.
type anyT interface {
	require.TestingT
	Helper()
	Cleanup(func())
	Context() context.Context
}

// event returns an event whose timestamp and source are derived from the arguments.
func event(topic, id, payload string) *oncelog.Event {
	return &oncelog.Event{
		Topic: topic, EventID: id, Source: "test-" + topic,
		Timestamp: time.Unix(1_700_000_000, int64(len(id)+len(payload))).UTC(),
		Payload:   []byte(payload),
	}
}

func records(events ...*oncelog.Event) []byte {
	var b []byte
	for _, e := range events {
		b = AppendRecord(b, e)
	}
	return b
}

// entry is a log entry with one batch, and the trims after the batch.
type entry struct {
	records     []byte
	processedAt int64
	trims       []Trim
}

// applied is the result of one batch.
type applied struct {
	Range
	Outcomes []Outcome
}

// apply applies entries in one transaction. The first entry has the log index first.
func apply(t require.TestingT, s *Store, first uint64, entries ...entry) []applied {
	results := make([]applied, len(entries))
	steps := make([]Step, len(entries))
	for i, e := range entries {
		steps[i] = Step{Records: e.records, ProcessedAt: e.processedAt, IDs: &results[i].Range, Outcomes: &results[i].Outcomes, Trims: e.trims}
	}
	require.NoError(t, s.Write(RaftPosition{Index: first + uint64(len(entries)) - 1, Term: 1}, steps, noMeta))
	return results
}

func noMeta() map[string][]byte { return nil }

// setMeta changes one entry of the metadata.
func setMeta(t require.TestingT, s *Store, at RaftPosition, name string, value []byte) {
	require.NoError(t, s.Write(at, nil, func() map[string][]byte { return map[string][]byte{name: value} }))
}

// publish applies one batch as the next log entry.
func publish(t require.TestingT, s *Store, events ...*oncelog.Event) applied {
	next := s.Applied().Index + 1
	return apply(t, s, next, entry{records: records(events...), processedAt: int64(next)})[0]
}

// collect returns all events that a query selects.
func collect(t require.TestingT, s *Store, q oncelog.Query) []oncelog.Record {
	all := []oncelog.Record{}
	for r, err := range s.Events(context.Background(), q) {
		require.NoError(t, err)
		all = append(all, r)
	}
	return all
}

func ids(records []oncelog.Record) []uint64 {
	ids := make([]uint64, len(records))
	for i, r := range records {
		ids[i] = r.ID
	}
	return ids
}

func TestFirstComesFirst(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())

	got := publish(t, s, event("a", "1", `{"n":1}`), event("b", "1", `{}`), event("a", "1", `{"n":1}`), event("a", "1", `{"n":2}`))
	require.Equal(t, Range{First: 1, Count: 2}, got.Range)
	require.Equal(t, []Outcome{{ID: 1}, {ID: 2}, {ID: 1, Duplicate: true}, {ID: 1, Duplicate: true, Conflict: true}}, got.Outcomes)

	got = publish(t, s, event("b", "1", `{}`), event("b", "2", `{}`))
	require.Equal(t, Range{First: 3, Count: 1}, got.Range)
	require.Equal(t, []Outcome{{ID: 2, Duplicate: true}, {ID: 3}}, got.Outcomes)

	state := s.State()
	require.Equal(t, RaftPosition{Index: 2, Term: 1}, state.Applied)
	require.Equal(t, Counters{Received: 6, Unique: 3, Duplicates: 3, Conflicts: 1}, state.Counters)
	require.Equal(t, []oncelog.TopicStats{
		{Topic: "a", Count: 1, LastID: 1, Retained: 1, Bytes: 39, FirstID: 1},
		{Topic: "b", Count: 2, LastID: 3, Retained: 2, Bytes: 68, FirstID: 2},
	}, state.Topics)

	third := oncelog.Record{ID: 3, Event: *event("b", "2", `{}`), ProcessedAt: time.Unix(0, 2).UTC()}
	require.Equal(t, []oncelog.Record{third}, collect(t, s, oncelog.Query{After: 2}))
}

func TestBatchesOfOneWriteSeeEachOther(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	one := records(event("a", "1", `{}`), event("a", "2", `{}`))
	two := records(event("a", "2", `{"x":1}`), event("a", "3", `{}`))
	got := apply(t, s, 1, entry{one, 1, nil}, entry{two, 2, nil}, entry{one, 3, nil})
	require.Equal(t, []applied{
		{Range{1, 2}, []Outcome{{ID: 1}, {ID: 2}}},
		{Range{3, 1}, []Outcome{{ID: 2, Duplicate: true, Conflict: true}, {ID: 3}}},
		{Range{4, 0}, []Outcome{{ID: 1, Duplicate: true}, {ID: 2, Duplicate: true}}},
	}, got)
}

func TestRecallAnswersAsTheFirstTime(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "old", `{}`))
	batch := records(event("a", "new", `{}`), event("a", "old", `{"x":1}`), event("a", "new", `{"x":2}`), event("a", "newer", `{}`))
	first := apply(t, s, 2, entry{batch, 2, nil})[0]
	before := s.State()

	var again, andAgain []Outcome
	require.NoError(t, s.Write(RaftPosition{Index: 3, Term: 2}, []Step{
		{Records: batch, Repeated: true, IDs: &first.Range, Outcomes: &again},
		{Records: batch, Repeated: true, IDs: &first.Range, Outcomes: &andAgain},
	}, noMeta))
	require.Equal(t, first.Outcomes, again)
	require.Equal(t, first.Outcomes, andAgain)

	after := s.State()
	require.Equal(t, RaftPosition{Index: 3, Term: 2}, after.Applied)
	after.Applied = before.Applied
	require.Equal(t, before, after)
}

func TestRecallInTheSameWrite(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	batch := records(event("a", "1", `{}`), event("a", "1", `{}`))
	var ids Range
	var first, second []Outcome
	require.NoError(t, s.Write(RaftPosition{Index: 1}, []Step{
		{Records: batch, ProcessedAt: 1, IDs: &ids, Outcomes: &first},
		{Records: batch, Repeated: true, IDs: &ids, Outcomes: &second},
	}, noMeta))
	require.Equal(t, []Outcome{{ID: 1}, {ID: 1, Duplicate: true}}, first)
	require.Equal(t, first, second)
}

// After each failed Write, the next one starts from the state before it.
func TestFailedWritesLeaveNoTrace(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "1", `{}`))
	before := s.State()

	var r Range
	var outcomes []Outcome
	batch := records(event("b", "1", `{}`), event("a", "2", `{}`))
	good := Step{Records: batch, ProcessedAt: 1, IDs: &r, Outcomes: &outcomes}
	neverStored := Step{Records: records(event("a", "3", `{}`)), Repeated: true, IDs: &Range{First: 1, Count: 1}, Outcomes: &outcomes}
	require.ErrorIs(t, s.Write(RaftPosition{Index: 2}, []Step{good, neverStored}, noMeta), oncelog.ErrCorrupt)
	require.ErrorIs(t, s.Write(RaftPosition{Index: 2}, []Step{good, {Records: batch[:len(batch)-1]}}, noMeta), oncelog.ErrCorrupt)
	require.ErrorIs(t, s.Write(RaftPosition{Index: 1}, []Step{good}, noMeta), errOrder)
	require.Equal(t, before, s.State())

	got := publish(t, s, event("c", "1", `{}`), event("a", "2", `{}`))
	require.Equal(t, []Outcome{{ID: 2}, {ID: 3}}, got.Outcomes)
	require.Equal(t, []uint64{1, 3}, ids(collect(t, s, oncelog.Query{Topics: []string{"a"}})))
}

func TestStepsSeeTheLastEventBeforeThem(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	var seen []uint64
	note := Step{Before: func(last uint64) { seen = append(seen, last) }}
	batch := Step{Records: records(event("a", "1", `{}`), event("a", "2", `{}`)), IDs: new(Range), Outcomes: new([]Outcome)}
	require.NoError(t, s.Write(RaftPosition{Index: 1}, []Step{note, batch, note}, noMeta))
	require.Equal(t, []uint64{0, 2}, seen)
}

func TestMeta(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	set := func(index uint64, name string, value []byte) {
		setMeta(t, s, RaftPosition{Index: index, Term: 9}, name, value)
	}
	get := func(name string) []byte {
		value, err := s.Meta(name)
		require.NoError(t, err)
		return value
	}
	require.Nil(t, get("a"))
	set(1, "a", []byte("1"))
	set(2, "b", []byte{})
	require.Equal(t, []byte("1"), get("a"))
	require.Equal(t, []byte{}, get("b"))

	p, value, err := s.DurableMeta("a")
	require.NoError(t, err)
	require.Equal(t, RaftPosition{}, p, "nothing was flushed")
	require.Nil(t, value)

	p, err = s.Flush()
	require.NoError(t, err)
	require.Equal(t, RaftPosition{Index: 2, Term: 9}, p)
	set(3, "a", nil)
	require.Nil(t, get("a"))
	p, value, err = s.DurableMeta("a")
	require.NoError(t, err)
	require.Equal(t, RaftPosition{Index: 2, Term: 9}, p)
	require.Equal(t, []byte("1"), value, "the value at the durable position")
	p, _, err = s.DurableMeta("")
	require.NoError(t, err)
	require.Equal(t, RaftPosition{Index: 2, Term: 9}, p)
}

func TestReopenGoesOnWhereItEnded(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	publish(t, s, event("a", "1", `{}`), event("b", "1", `{}`))
	publish(t, s, event("a", "1", `{}`))
	before := s.State()
	require.NoError(t, s.Close())

	s = openStore(t, fs)
	require.Equal(t, before, s.State(), "after Close there is nothing to replay")
	require.Equal(t, []Outcome{{ID: 1, Duplicate: true}, {ID: 3}}, publish(t, s, event("a", "1", `{}`), event("c", "1", `{}`)).Outcomes)
}

func TestClosedStore(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "1", `{}`))
	require.NoError(t, s.Close())

	require.ErrorIs(t, s.Close(), oncelog.ErrClosed)
	for _, err := range s.Events(t.Context(), oncelog.Query{}) {
		require.ErrorIs(t, err, oncelog.ErrClosed)
	}
	_, err := s.Meta("x")
	require.ErrorIs(t, err, oncelog.ErrClosed)
	_, err = s.Flush()
	require.ErrorIs(t, err, oncelog.ErrClosed)
	_, err = s.Checkpoint()
	require.ErrorIs(t, err, oncelog.ErrClosed)
	for _, err := range s.Events(context.Background(), oncelog.Query{}) {
		require.ErrorIs(t, err, oncelog.ErrClosed)
	}
	require.ErrorIs(t, s.Write(RaftPosition{Index: 2}, nil, noMeta), oncelog.ErrClosed)
}

func TestOneStorePerDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, Options{})
	require.NoError(t, err)
	_, err = Open(dir, Options{})
	require.ErrorContains(t, err, dir)
	require.NoError(t, s.Close())
	s, err = Open(dir, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Close())
}

func TestOptionsOutOfRange(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{{CacheBytes: -1}, {MemTableBytes: 1 << 10}, {MemTableBytes: 2 << 30}} {
		_, err := Open(testDir, o)
		require.ErrorIs(t, err, errOption)
	}
}

func TestLargeWritesAndRecords(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	// The records of the second batch are larger than a block, and the whole batch is larger than a
	// memtable.
	big := `{"x":"` + strings.Repeat("x", 200<<10) + `"}`
	var events []*oncelog.Event
	for i := range 20 {
		events = append(events, event("a", fmt.Sprint(i), big))
	}
	publish(t, s, event("a", "small", `{}`))
	publish(t, s, events...)
	require.Len(t, collect(t, s, oncelog.Query{}), 21)
	require.Len(t, collect(t, s, oncelog.Query{Order: oncelog.ByIDDescending, Topics: []string{"a"}}), 21)
	for _, o := range publish(t, s, events...).Outcomes {
		require.True(t, o.Duplicate)
	}
}
