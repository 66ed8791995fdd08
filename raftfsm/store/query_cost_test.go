package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

var allOrders = []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending}

// loneTime returns the timestamp of an event in a log with 100 events per second.
func loneTime(id int) time.Time {
	return time.Unix(1_700_000_000, 0).Add(time.Duration(id) * 10 * time.Millisecond)
}

// fillLone stores events that each have their own block. An eighth of them have the topic "some", and one in
// 1,000 has the topic "rare".
func fillLone(t testing.TB, s *Store, events int) {
	t.Helper()
	var entries []entry
	for id := 1; id <= events; id++ {
		e := event("most", fmt.Sprint(id), `{}`)
		e.Timestamp = loneTime(id)
		switch {
		case id%1000 == 1:
			e.Topic = "rare"
		case id%8 == 0:
			e.Topic = "some"
		}
		entries = append(entries, entry{records: records(e)})
		if len(entries) == 1000 || id == events {
			apply(t, s, s.Applied().Index+1, entries...)
			entries = nil
		}
	}
}

// visitsOf returns how many index entries and blocks a read visits.
func visitsOf(s *Store, read func()) int {
	before := s.gen.blocks.Visits()
	read()
	return int(s.gen.blocks.Visits() - before)
}

// pagedIDs returns the ids of all events that a query selects, with a new query for each page.
func pagedIDs(t require.TestingT, s *Store, q oncelog.Query) []uint64 {
	all := []uint64{}
	for {
		page := collect(t, s, q)
		all = append(all, ids(page)...)
		if q.Limit == 0 || len(page) < q.Limit {
			return all
		}
		switch last := page[len(page)-1]; q.Order {
		case oncelog.ByID:
			q.After = last.ID
		case oncelog.ByIDDescending:
			q.Before = last.ID
		default:
			q.From = oncelog.Moment{Timestamp: last.Timestamp, ID: last.ID}
		}
	}
}

// totalIDs returns the ids of the events in a total.
func totalIDs(t testing.TB, s *Store, q oncelog.Query) []uint64 {
	scan, err := s.NewParallelScan(t.Context(), q, view.Unpaced)
	require.NoError(t, err)
	found, err := scanIDs(scan)
	require.NoError(t, err)
	return found
}

// The subtests share the store's count of visits, so they don't run in parallel.
func TestTheCostOfReadsDoesNotGrowWithTheLog(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events = 48_000
	s := openForManyEvents(t)
	fillLone(t, s, events)
	some, lastSeconds := []string{"some"}, loneTime(events-199)

	for name, c := range map[string]struct {
		q    oncelog.Query
		want int
	}{
		"the last seconds":            {oncelog.Query{Since: lastSeconds}, 200},
		"a topic's last seconds":      {oncelog.Query{Topics: some, Since: lastSeconds}, 25},
		"two topics' last seconds":    {oncelog.Query{Topics: []string{"some", "most"}, Since: lastSeconds}, 200},
		"a topic's earlier seconds":   {oncelog.Query{Topics: some, Since: loneTime(20_000), Until: loneTime(20_200)}, 25},
		"a topic's future":            {oncelog.Query{Topics: some, Since: loneTime(2 * events)}, 0},
		"a rare topic in a long time": {oncelog.Query{Topics: []string{"rare"}, Since: loneTime(8000)}, 40},
	} {
		const most = 2500 // the topic "some" alone has 6,000 entries
		for _, order := range allOrders {
			t.Run(fmt.Sprint(name, " by ", order), func(t *testing.T) {
				q := c.q
				q.Order = order
				require.Less(t, visitsOf(s, func() { require.Len(t, collect(t, s, q), c.want) }), most)
			})
		}
		t.Run(name+" as a total", func(t *testing.T) {
			require.Less(t, visitsOf(s, func() { require.Len(t, totalIDs(t, s, c.q), c.want) }), most)
		})
	}

	for _, order := range allOrders {
		for _, limit := range []int{0, 500} {
			t.Run(fmt.Sprint("a long range by ", order, " with limit ", limit), func(t *testing.T) {
				const want = 12_000
				q := oncelog.Query{Since: loneTime(20_000), Until: loneTime(20_000 + want), Order: order, Limit: limit}
				require.Less(t, visitsOf(s, func() { require.Len(t, pagedIDs(t, s, q), want) }), 4*want)
			})
		}
	}

	t.Run("a sparse topic by time", func(t *testing.T) {
		q := oncelog.Query{Topics: some, Order: oncelog.ByTime, Limit: read.SearchEvents}
		require.Less(t, visitsOf(s, func() { require.Len(t, collect(t, s, q), q.Limit) }), 5*events/8)
	})
	t.Run("the last ids by time", func(t *testing.T) {
		q := oncelog.Query{After: events - 100, Order: oncelog.ByTime}
		require.Less(t, visitsOf(s, func() { require.Len(t, collect(t, s, q), 100) }), events/2)
	})

	for name, q := range map[string]oncelog.Query{
		"a range":         {Since: loneTime(events / 4)},
		"a topic's range": {Since: loneTime(events / 2), Topics: []string{"most"}},
	} {
		t.Run("canceling "+name+" before its first event", func(t *testing.T) {
			canceled := func(context.Context, func() error) error { return context.Canceled }
			visits := visitsOf(s, func() {
				for _, err := range s.PacedEvents(t.Context(), q, canceled) {
					require.ErrorIs(t, err, context.Canceled)
				}
			})
			require.Less(t, visits, 2*view.StepEntries+read.ManyBlocks)
		})
	}
}

// Imports often have nothing but a date.
func TestPagesOfEqualTimestampsCostNoMoreThanOthers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	var entries []entry
	for day, events := range []int{read.EntriesAhead, 2000, 1, 2 * read.EntriesAhead, read.EntriesAhead + 1, 3000, 5} {
		for i := range events {
			e := event("a", fmt.Sprint(day, ".", i), fmt.Sprintf(`{"n":%d}`, i%2))
			e.Timestamp = time.Unix(int64(day+1)*86_400, 0)
			entries = append(entries, entry{records: records(e)})
		}
	}
	apply(t, s, 1, entries...)
	for _, order := range []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending} {
		for _, q := range []oncelog.Query{{}, {Where: []string{"n=1"}}, {After: 100, Before: 4000}} {
			q.Order = order
			want := ids(naive(collect(t, s, oncelog.Query{Where: q.Where}), oncelog.Query{Order: order, After: q.After, Before: q.Before}))
			require.Equal(t, want, ids(collect(t, s, q)), "%+v", q)
			q.Limit = 100
			visits := visitsOf(s, func() { require.Equal(t, want, pagedIDs(t, s, q), "%+v", q) })
			require.Less(t, visits, 5*len(entries), "%+v", q)
		}
	}
}

func TestATotalOfAnEventIDOnlyReadsItsBlocks(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	fillLone(t, s, 1000)
	publish(t, s, event("other", "x", `{}`), event("other", "2", `{}`))
	total := func() { require.Equal(t, []uint64{2, 1002}, totalIDs(t, s, oncelog.Query{EventID: "2"})) }
	require.Equal(t, 2, visitsOf(s, total))
}

func TestATrimOfOldBlocksLeavesATotalOfRecentOnesAlone(t *testing.T) {
	t.Parallel()
	const events = 3 * read.FewIDs
	for _, topics := range [][]string{nil, {"some"}} {
		s := openStore(t, vfs.NewMem())
		fillLone(t, s, events)
		q := oncelog.Query{Topics: topics, Since: loneTime(events - 199)}
		want := ids(collect(t, s, q))
		deleteBefore := func(id uint64) {
			trims, err := s.PlanTrims(t.Context(), 10, func(string) Keep { return Keep{From: id} })
			require.NoError(t, err)
			apply(t, s, s.Applied().Index+1, entry{trims: trims})
			isDeleted := func() bool {
				return errors.Is(s.gen.blocks.VisitBlock(id-1000, func(layout.Block) {}), view.ErrRemoved)
			}
			require.Eventually(t, isDeleted, time.Minute, time.Millisecond)
		}
		scan, err := s.NewParallelScan(t.Context(), q, func(_ context.Context, step func() error) error {
			deleteBefore(2000)
			return step()
		})
		require.NoError(t, err)
		deleteBefore(4000)
		got, err := scanIDs(scan)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// listWhile returns the ids in a list. It calls change before each step but the first.
func listWhile(t *testing.T, s *Store, q oncelog.Query, change func()) (found []uint64) {
	t.Helper()
	pace := func(_ context.Context, step func() error) error {
		change()
		return step()
	}
	for r, err := range s.PacedEvents(t.Context(), q, pace) {
		require.NoError(t, err)
		found = append(found, r.ID)
	}
	return found
}

func TestATrimBeforeAListReachesItsSpanIsNoGap(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const from = 2 * view.StepEntries
	for _, topics := range someOf(t, [][]string{nil, {"most"}}) {
		s := openForManyEvents(t)
		s.stopBackground()
		fillLone(t, s, 2*from)
		q := oncelog.Query{Topics: topics, Since: loneTime(from + 1), Limit: 1}
		found := listWhile(t, s, q, sync.OnceFunc(func() { trim(t, s, "most", Keep{From: from}) }))
		require.Equal(t, []uint64{from + 1}, found)
		require.Positive(t, s.RemovedEvents())
	}
}

func TestAListKeepsItsWalkAcrossErasures(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const from = 3 * view.StepEntries
	s := openForManyEvents(t)
	s.stopBackground()
	fillLone(t, s, 2*from)
	q := oncelog.Query{Since: loneTime(from), Limit: 1}
	undisturbed := visitsOf(s, func() { collect(t, s, q) })
	var found []uint64
	visits := visitsOf(s, func() {
		found = listWhile(t, s, q, sync.OnceFunc(func() { erase(t, s, false, from) }))
	})
	require.Equal(t, []uint64{from + 1}, found)
	require.Less(t, visits, undisturbed+read.FirstStride)
}

// The other models' logs are too short for a read that changes its index on the way. Retention deletes and
// shrinks blocks during the second half of the queries.
func TestRangesOfTimeInManyBlocksAgainstTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, stamp := range someNamed(t, timeShapes()) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := testenv.NewRand(t)
			s := openForManyEvents(t)
			kept := fillSmallBlocks(t, s, random, stamp)
			half := max(testenv.Cases(20), len(allOrders))
			for i := range 2 * half {
				if i == half {
					for topic, from := range map[string]uint64{"most": 30_000, "some": 3000, "rare": 5000} {
						last := trim(t, s, topic, Keep{From: from}).Last
						kept = slices.DeleteFunc(kept, func(r oncelog.Record) bool { return r.Topic == topic && r.ID <= last })
					}
				}
				q := randomRange(random, kept)
				require.True(t, slices.Equal(ids(naive(kept, q)), totalIDs(t, s, q)), "the total of %+v", q)
				q.Order = allOrders[i%len(allOrders)]
				want := ids(naive(kept, q))
				q.Limit = random.IntN(2) * (1 + len(want)/3)
				require.True(t, slices.Equal(want, pagedIDs(t, s, q)), "%+v", q)
			}
		})
	}
}

// fillSmallBlocks stores 40,000 events in blocks of one to three, and returns them.
func fillSmallBlocks(t *testing.T, s *Store, random testenv.Rand, stamp func(uint64) int64) (all []oncelog.Record) {
	var entries []entry
	for len(all) < 40_000 {
		var batch []*oncelog.Event
		for range 1 + random.IntN(3) {
			k := uint64(len(all))
			e := event("most", fmt.Sprint(k), `{}`)
			e.Timestamp = time.Unix(0, stamp(k))
			switch n := random.IntN(100); {
			case n == 0:
				e.Topic = "rare"
			case n < 15:
				e.Topic = "some"
			}
			batch = append(batch, e)
			all = append(all, oncelog.Record{ID: k + 1, Event: *e})
		}
		entries = append(entries, entry{records: records(batch...)})
	}
	apply(t, s, 1, entries...)
	return all
}

// randomRange returns a query for the time between two events, which may be near each other or far apart.
func randomRange(random testenv.Rand, events []oncelog.Record) oncelog.Query {
	first := random.IntN(len(events))
	second := (first + random.IntN(8<<(3*random.IntN(5)))) % len(events)
	ends := []time.Time{events[first].Timestamp, events[second].Timestamp}
	slices.SortFunc(ends, time.Time.Compare)
	topics := [][]string{nil, nil, {"some"}, {"rare"}, {"rare", "some"}, {"most", "some"}}
	q := oncelog.Query{Since: ends[0], Until: ends[1].Add(1), Topics: topics[random.IntN(len(topics))]}
	if random.IntN(3) == 0 {
		q.After = events[first].ID - 1
	}
	if random.IntN(3) == 0 {
		q.Before = events[second].ID + 1
	}
	return q
}
