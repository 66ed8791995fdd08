package store

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/patience"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
)

// monthImport publishes a month of events in random order, as an import that is sorted by customer does.
type monthImport struct {
	random *rand.Rand
	// Timestamps are multiples of precision. batch is the number of events in a batch, and padding the length of
	// their filler.
	precision      time.Duration
	batch, padding int
}

func newMonthImport(seed uint64, batch, padding int) monthImport {
	return monthImport{random: rand.New(rand.NewPCG(seed, 1)), precision: time.Millisecond, batch: batch, padding: padding}
}

func (m monthImport) add(t require.TestingT, s *Store, events int) {
	for ; events > 0; events -= m.batch {
		batch := make([]*oncelog.Event, min(events, m.batch))
		for i := range batch {
			topic := []string{"a", "a", "a", "b"}[m.random.IntN(4)]
			payload := fmt.Sprintf(`{"n":%d,"filler":%q}`, m.random.IntN(3), strings.Repeat("x", m.padding))
			batch[i] = event(topic, fmt.Sprint(m.random.Uint64()), payload)
			batch[i].Timestamp = time.Unix(1_700_000_000, m.random.Int64N(30*day)).Truncate(m.precision)
		}
		publish(t, s, batch...)
	}
}

// nextPage reads a page as the API does, with one more event to see whether it's the last. It moves q.From.
func nextPage(t require.TestingT, s *Store, q *oncelog.Query, size int) []oncelog.Record {
	probe := *q
	probe.Limit = size + 1
	page := collect(t, s, probe)
	page = page[:min(size, len(page))]
	if len(page) > 0 {
		last := page[len(page)-1]
		q.From = oncelog.Moment{Timestamp: last.Timestamp, ID: last.ID}
	}
	return page
}

// plainSort returns the events of a query that sorts by time, without any search by time.
func plainSort(t require.TestingT, s *Store, q oncelog.Query) []oncelog.Record {
	return naive(collect(t, s, oncelog.Query{Where: q.Where}), q)
}

// Each page must be what a plain sort gives at that moment, whatever has happened since the page before.
func TestPagesOfAnImportMatchAPlainSort(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	queries := []oncelog.Query{
		{},
		{Topics: []string{"a"}},
		{Where: []string{"n=1"}},
		{After: 500, Since: time.Unix(1_700_000_000, 3*day), Until: time.Unix(1_700_000_000, 25*day)},
	}
	for _, seed := range someBelow[uint64](t, 24, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			s, m := openStore(t, vfs.NewMem()), newMonthImport(seed, []int{5, 40, 100}[seed%3], 400)
			if m.random.IntN(3) == 0 {
				m.precision = 6 * time.Hour
			}
			m.add(t, s, 8000)
			q := queries[seed%4]
			q.Order = []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending}[seed/4%2]
			// Without Before, a reader also gets the events that arrive later and sort after its cursor.
			if seed >= 8 {
				q.Before = s.LastID() + 1
			}
			want := plainSort(t, s, q)
			require.Equal(t, want, collect(t, s, q))
			for trims := uint64(0); len(want) > 0; {
				size := 1 + m.random.IntN([]int{10, 300, 1000}[m.random.IntN(3)])
				page := nextPage(t, s, &q, size)
				require.Equal(t, want[:min(size, len(want))], page)
				want = want[len(page):]
				switch change := m.random.IntN(12); {
				case change == 0:
					m.add(t, s, 20)
				case change == 1 && len(want) > 0:
					erase(t, s, false, want[m.random.IntN(min(len(want), 300))].ID)
				case change == 2:
					trims++
					trim(t, s, "a", Keep{From: 100 * trims})
				default:
					continue
				}
				want = plainSort(t, s, q)
			}
			require.Empty(t, nextPage(t, s, &q, 1))
		})
	}
}

// TestAnImportIsSortedInFewPasses is the long version of this test.
func TestASmallImportIsSortedInFewPasses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	requireSortedInFewPasses(t, read.RunEvents/16)
}

func requireSortedInFewPasses(t *testing.T, events int) {
	s := openForManyEvents(t)
	newMonthImport(1, 200, 0).add(t, s, events)
	all := collect(t, s, oncelog.Query{})
	for _, q := range []oncelog.Query{{Order: oncelog.ByTime, Limit: read.BulkPage + 1}, {Order: oncelog.ByTimeDescending}} {
		want := ids(naive(all, oncelog.Query{Order: q.Order}))
		visits := visitsOf(s, func() { require.True(t, slices.Equal(want, pagedIDs(t, s, q))) })
		require.Less(t, visits, events/2, "%d events by %v", events, q.Order)
	}
}

func TestAFirstOrSmallPageOrASortedLogNeedsNoLongRun(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	scattered, sorted := openStore(t, vfs.NewMem()), openStore(t, vfs.NewMem())
	newMonthImport(1, 40, 400).add(t, scattered, 8000)
	fillLone(t, sorted, 3000)
	for _, order := range []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending} {
		nextPage(t, scattered, &oncelog.Query{Order: order}, 200)
		small := oncelog.Query{Order: order}
		for range 3 {
			nextPage(t, scattered, &small, read.BulkPage-1)
		}
		small.Limit = 2 * read.BulkPage
		for _, err := range scattered.Events(patience.With(t.Context(), time.Second/2), small) {
			require.NoError(t, err)
			require.Zero(t, read.CountRuns(scattered.reads), "the reader is in a hurry")
		}
		for q := (oncelog.Query{Order: order}); len(nextPage(t, sorted, &q, 200)) > 0; {
			require.Zero(t, read.CountRuns(sorted.reads))
		}
	}
	require.Zero(t, read.CountRuns(scattered.reads))
}

func TestAPageArrivesEvenIfSortingAheadTakesTooLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, vfs.NewMem())
		newMonthImport(1, 40, 400).add(t, s, 8000)
		q := oncelog.Query{Order: oncelog.ByTime, Limit: 2 * read.BulkPage}
		all, stalls := plainSort(t, s, oncelog.Query{Order: q.Order}), 0
		for want := range slices.Chunk(all, q.Limit) {
			ctx := patience.With(t.Context(), time.Second)
			// Only the work for later pages has a context of its own.
			stall := func(stepCtx context.Context, step func() error) error {
				if stepCtx == ctx {
					return step()
				}
				stalls++
				<-stepCtx.Done()
				return stepCtx.Err()
			}
			var page []oncelog.Record
			for r, err := range s.PacedEvents(ctx, q, stall) {
				require.NoError(t, err)
				page = append(page, r)
				q.From = oncelog.Moment{Timestamp: r.Timestamp, ID: r.ID}
			}
			require.Equal(t, want, page)
		}
		require.Equal(t, 1, stalls, "only one page loses time")
	})
}

// beginLongRun returns a query whose next page has been read ahead.
func beginLongRun(t *testing.T, s *Store, q oncelog.Query) oncelog.Query {
	q.Order = oncelog.ByTime
	nextPage(t, s, &q, read.BulkPage)
	nextPage(t, s, &q, read.BulkPage)
	require.Positive(t, read.CountRuns(s.reads).Records)
	return q
}

func TestALongRunKeepsNoEventThatIsGone(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	newMonthImport(1, 40, 400).add(t, s, 8000)
	q := beginLongRun(t, s, oncelog.Query{})
	erase(t, s, false, plainSort(t, s, q)[0].ID)
	require.Zero(t, read.CountRuns(s.reads).Records)

	q = beginLongRun(t, s, oncelog.Query{Whole: 1})
	trim(t, s, "a", Keep{Events: 5900})
	require.Zero(t, read.CountRuns(s.reads).Records)
	for _, err := range s.Events(t.Context(), q) {
		require.ErrorIs(t, err, oncelog.ErrTrimmed)
	}
}

func TestAReaderMayChangeTheRecordsOfALongRun(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	newMonthImport(1, 40, 400).add(t, s, 8000)
	q := beginLongRun(t, s, oncelog.Query{})
	clear(collect(t, s, q)[0].Payload)
	require.Equal(t, plainSort(t, s, q)[0], collect(t, s, q)[0])
}

func TestAbandonedRunsMakeRoom(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	newMonthImport(1, 40, 400).add(t, s, 8000)
	for after := range uint64(read.LongRuns) {
		beginLongRun(t, s, oncelog.Query{After: 1 + after})
	}
	q := oncelog.Query{Order: oncelog.ByTime}
	for range 1 + read.RunDenials {
		require.Positive(t, visitsOf(s, func() { nextPage(t, s, &q, 200) }))
	}
	nextPage(t, s, &q, 200)
	require.Equal(t, 1, read.CountRuns(s.reads).Runs)
	require.Zero(t, visitsOf(s, func() { nextPage(t, s, &q, 200) }))
}

func TestReadersOfAnImportDoNotDisturbEachOther(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	newMonthImport(1, 40, 400).add(t, s, 8000)
	var readers sync.WaitGroup
	for i := range 4 * read.LongRuns {
		q := oncelog.Query{Order: oncelog.ByTime, After: uint64(i % 3)}
		want := ids(plainSort(t, s, q))
		q.Limit = 100 * i
		readers.Go(func() { assert.Equal(t, want, pagedIDs(t, s, q)) })
	}
	readers.Wait()
}

// This test measures the heap, so it doesn't run in parallel.
func TestManyReadersOfAnImportNeedLittleMemory(t *testing.T) {
	testenv.Slow(t)
	const readers, events = 40, 20_000
	s, err := Open(t.TempDir(), Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	newMonthImport(1, 200, 2000).add(t, s, events)
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	collect(t, s, oncelog.Query{}) // fills the caches of blocks
	before := heap()
	for i := range readers {
		next, stop := iter.Pull2(s.Events(t.Context(), oncelog.Query{Order: oncelog.ByTime, After: uint64(i)}))
		defer stop()
		// Each reader stalls. A reader with a long run first reaches its largest window.
		wanted := 1
		if i < read.LongRuns {
			wanted = events / 4
		}
		for range wanted {
			_, err, _ := next()
			require.NoError(t, err)
		}
	}
	runs := read.CountRuns(s.reads)
	require.Equal(t, read.LongRuns, runs.Runs)
	require.Greater(t, runs.Records, events/2)
	const perRun, perReader = 24 << 20, 256 << 10
	require.Less(t, heap()-before, read.LongRuns*perRun+readers*perReader)
}

// BenchmarkImportByTime reads all of an import that was sorted by customer, in one query and in pages of 200.
func BenchmarkImportByTime(b *testing.B) {
	for _, events := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(events), func(b *testing.B) {
			s := benchStore(b)
			newMonthImport(1, 1000, 200).add(b, s, events)
			_, err := s.Flush()
			require.NoError(b, err)
			for _, q := range []oncelog.Query{{}, {Order: oncelog.ByTime}, {Order: oncelog.ByTime, Limit: read.BulkPage + 1}} {
				b.Run(fmt.Sprint("order=", q.Order, ",limit=", q.Limit), func(b *testing.B) {
					for b.Loop() {
						require.Len(b, pagedIDs(b, s, q), events)
					}
					b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*events), "µs/event")
				})
			}
		})
	}
}
