package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// call is an event for the tests of what lists cost.
type call struct {
	customer, status string
	second           int
}

// addCalls stores the calls with the numbers from to end, without end. blockEvents returns the size of the next block.
func addCalls(t *testing.T, s *Store, from, end int, blockEvents func() int, callOf func(n int) call) {
	var entries []entry
	for n := from; n < end; {
		var block entry
		for blockEnd := min(end, n+blockEvents()); n < blockEnd; n++ {
			c := callOf(n)
			e := event("call", fmt.Sprint(n), fmt.Sprintf(`{"customer":%q,"status":%q}`, c.customer, c.status))
			e.Timestamp = time.Unix(int64(c.second), 0)
			block.records = AppendRecord(block.records, e)
		}
		entries = append(entries, block)
	}
	apply(t, s, s.Applied().Index+1, entries...)
}

func tenEvents() int { return 10 }

// indexedBy returns a store with an index that covers all of its calls, which are in blocks of ten.
func indexedBy(t *testing.T, events int, fileIDs uint64, callOf func(n int) call) *Store {
	s := openIndexed(t, vfs.NewMem(), fileIDs, "customer")
	addCalls(t, s, 0, events, tenEvents, callOf)
	updateIndex(t, s)
	return s
}

// listWithCost returns the ids in a list, and how many blocks and entries of indexes it has visited.
func listWithCost(t anyT, s *Store, q oncelog.Query) (found []uint64, visits int) {
	visits = visitsOf(s, func() { found = ids(collect(t, s, q)) })
	return found, visits
}

// requireNearCostByID compares a list by timestamp with the same list by id, in a log that is sorted by time.
func requireNearCostByID(t *testing.T, s *Store, q oncelog.Query, byID, byTime oncelog.Order) {
	q.Order = byID
	want, visitsByID := listWithCost(t, s, q)
	require.Len(t, want, q.Limit)
	q.Order = byTime
	got, visits := listWithCost(t, s, q)
	require.Equal(t, want, got)
	require.LessOrEqual(t, visits, 10*visitsByID)
}

func TestACustomerAtTheOtherEndOfTheLogCostsNoScan(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events = 40_000
	s := indexedBy(t, events, 4000, func(n int) call {
		switch {
		case n < 3600 && n%3 == 0:
			return call{customer: "gone", second: n}
		case n >= events-3600 && n%3 == 0:
			return call{customer: "new", second: n}
		}
		return call{customer: "other", second: n}
	})
	requireNearCostByID(t, s, oncelog.Query{Where: []string{"customer=gone"}, Limit: 50}, oncelog.ByIDDescending, oncelog.ByTimeDescending)
	requireNearCostByID(t, s, oncelog.Query{Where: []string{"customer=new"}, Limit: 50}, oncelog.ByID, oncelog.ByTime)
}

func TestASteadyCustomersLastErrorCostsNoScan(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := indexedBy(t, 40_000, 4000, func(n int) call {
		c := call{customer: fmt.Sprint("c", n%200), status: "ok", second: n}
		if n == 5007 {
			c.status = "error"
		}
		return c
	})
	q := oncelog.Query{Where: []string{"customer=c7", "status=error"}, Limit: 1}
	requireNearCostByID(t, s, q, oncelog.ByIDDescending, oncelog.ByTimeDescending)
}

func TestAShortSpanCostsNoMoreWithTheIndex(t *testing.T) {
	t.Parallel()
	for name, lateEvery := range someNamed(t, map[string]int{"sorted": 1 << 30, "late events": 3000}) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			callOf := func(n int) call {
				if n%lateEvery == lateEvery-1 {
					return call{customer: "late", second: 1}
				}
				return call{customer: fmt.Sprint("c", n%50), second: n}
			}
			indexed, plain := indexedBy(t, 40_000, 10_000, callOf), openStore(t, vfs.NewMem())
			addCalls(t, plain, 0, 40_000, tenEvents, callOf)
			q := oncelog.Query{Where: []string{"customer=c7"}, Since: time.Unix(5000, 0), Until: time.Unix(5100, 0), Limit: 1000}
			for _, q.Order = range []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending} {
				want, visitsWithout := listWithCost(t, plain, q)
				got, visits := listWithCost(t, indexed, q)
				require.Len(t, want, 2)
				require.Equal(t, want, got)
				require.LessOrEqual(t, visits, visitsWithout)
			}
		})
	}
}

func TestASmallCustomersListReadsTheNewestEventsOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	callOf := func(n int) call { return call{customer: fmt.Sprint("c", n%2000), second: n} }
	s := indexedBy(t, 20_000, 20_000, callOf)
	addCalls(t, s, 20_000, 22_000, tenEvents, callOf)
	found, visits := listWithCost(t, s, oncelog.Query{Where: []string{"customer=c7"}, Order: oncelog.ByTimeDescending, Limit: 50})
	require.Len(t, found, 11)
	require.InDelta(t, 200+10, visits, 1, "the blocks that the index lacks, and one for each candidate")
}

// The time index knows nothing about positions, so its trial must end after a fixed number of entries.
func TestAFewEarlyPositionsInALongSpanCostLittle(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := indexedBy(t, 40_000, 4000, func(n int) call { return call{customer: fmt.Sprint("c", n%200), second: n} })
	q := oncelog.Query{Where: []string{"customer=c7"}, Order: oncelog.ByTimeDescending, Before: 1000, Until: time.Unix(39_000, 0), Limit: 50}
	found, visits := listWithCost(t, s, q)
	require.Len(t, found, 5)
	require.Less(t, visits, 1200, "the time index has 3,900 entries in the span")
}

// manyFiles returns a store with more files than one step looks at. Only the last, incomplete one has the customer "new".
func manyFiles(t *testing.T) *Store {
	const complete = 3 * read.StepLookups * 100
	return indexedBy(t, complete+50, 100, func(n int) call {
		if n == complete+20 {
			return call{customer: "new", second: n}
		}
		return call{customer: "other", second: n}
	})
}

var newCustomer = oncelog.Query{Where: []string{"customer=new"}, Order: oncelog.ByTime, Limit: 1000}

func TestAFileThatIsReplacedDuringAListCostsNoScan(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := manyFiles(t)
	want, usualVisits := listWithCost(t, s, newCustomer)
	require.Len(t, want, 1)
	var got []uint64
	steps, visitsOfBuilder := 0, 0
	replacing := func(_ context.Context, step func() error) error {
		if steps++; steps == 1 {
			next := int(s.LastID())
			addCalls(t, s, next, next+20, tenEvents, func(n int) call { return call{customer: "other", second: n} })
			visitsOfBuilder = visitsOf(s, func() { updateIndex(t, s) })
			requireIndexed(t, s, s.LastID())
		}
		return step()
	}
	visits := visitsOf(s, func() {
		for r, err := range s.PacedEvents(t.Context(), newCustomer, replacing) {
			require.NoError(t, err)
			got = append(got, r.ID)
		}
	})
	require.Positive(t, steps)
	require.Equal(t, want, got)
	require.Equal(t, usualVisits, visits-visitsOfBuilder)
}

// The HTTP API ends a search by canceling its context, which has no deadline.
func TestAListByTimestampEndsOnTimeWithTheIndex(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := manyFiles(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	steps := 0
	late := func(_ context.Context, step func() error) error {
		steps++
		cancel(context.DeadlineExceeded)
		return step()
	}
	var last error
	for _, last = range s.PacedEvents(ctx, newCustomer, late) {
	}
	var unfinished *oncelog.UnfinishedError
	require.ErrorAs(t, last, &unfinished)
	require.Equal(t, 1, steps)
	rest := newCustomer
	rest.From = unfinished.Reached
	require.Len(t, collect(t, s, rest), 1)
}

func TestACustomersLongListDoesNotWaitForScans(t *testing.T) {
	t.Parallel()
	const events = 40_000
	s := indexedBy(t, events, 10_000, func(n int) call { return call{customer: fmt.Sprint("c", n%20), second: n * 7919 % events} })
	for range view.SearchTurns {
		require.NoError(t, s.rewrites.AwaitTurn(t.Context()))
		defer s.rewrites.EndTurn()
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	found := 0
	for _, err := range s.Events(ctx, oncelog.Query{Where: []string{"customer=c7"}, Order: oncelog.ByTimeDescending}) {
		require.NoError(t, err)
		found++
	}
	require.Equal(t, events/20, found)
}

// Each page first reads all blocks that overlap its start, so it must not end right after that.
func TestALateSearchOfUnsortedEventsAdvancesFar(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events = 60_000
	s := openForManyEvents(t)
	addCalls(t, s, 0, events, func() int { return 40 }, func(n int) call {
		return call{customer: "c", status: strings.Repeat("x", 200), second: n * 7919 % events}
	})
	_, pages := readLate(t, s, oncelog.Query{Where: []string{"status=error"}, Order: oncelog.ByTime})
	require.Less(t, pages, 70)
}

// randomCalls returns calls whose customers have different shares of different ranges of the log.
func randomCalls(random *rand.Rand, events int, secondOf func(n int) int) []call {
	calls := make([]call, events)
	for n := range calls {
		calls[n] = call{customer: "c0", status: "ok", second: secondOf(n)}
		if random.IntN(100) == 0 {
			calls[n].status = "error"
		}
	}
	for customer := 1; customer < randomCustomers; customer++ {
		length := events >> random.IntN(7)
		from := random.IntN(events - length + 1)
		for range length >> (4 + random.IntN(8)) {
			calls[from+random.IntN(length)].customer = fmt.Sprint("c", customer)
		}
	}
	return calls
}

const randomCustomers = 12

// drawList draws a list of one customer, in a log whose ids and seconds both go up to events.
func drawList(t *rapid.T, events int) oncelog.Query {
	place := rapid.IntRange(1, events)
	q := oncelog.Query{
		Where: []string{fmt.Sprint("customer=c", rapid.IntRange(0, randomCustomers).Draw(t, "customer"))},
		Order: rapid.SampledFrom([]oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending, oncelog.ByID, oncelog.ByIDDescending}).Draw(t, "order"),
		Limit: rapid.SampledFrom([]int{1, 10, 50, 1000}).Draw(t, "limit"),
	}
	if rapid.Bool().Draw(t, "only errors") {
		q.Where = append(q.Where, "status=error")
	}
	switch rapid.SampledFrom([]string{"all", "span", "since", "ids", "cursor"}).Draw(t, "range") {
	case "span":
		q.Since = time.Unix(int64(place.Draw(t, "since")), 0)
		q.Until = q.Since.Add(time.Second << rapid.IntRange(0, 14).Draw(t, "width"))
	case "since":
		q.Since = time.Unix(int64(place.Draw(t, "since")), 0)
	case "ids":
		q.After = uint64(place.Draw(t, "after"))
		q.Before = q.After + uint64(place.Draw(t, "ids"))
	case "cursor":
		if q.Order.IsByTime() {
			q.From = oncelog.Moment{Timestamp: time.Unix(int64(place.Draw(t, "second")), 0), ID: uint64(place.Draw(t, "id"))}
		}
	}
	return q
}

func TestAListNeverReadsMuchMoreWithTheIndex(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events = 30_000
	for name, secondOf := range someNamed(t, map[string]func(random *rand.Rand, n int) int{
		"sorted":     func(_ *rand.Rand, n int) int { return n },
		"many ties":  func(_ *rand.Rand, n int) int { return n - n%7000 },
		"jitter":     func(random *rand.Rand, n int) int { return n + random.IntN(300) },
		"shuffled":   func(random *rand.Rand, _ int) int { return random.IntN(events) },
		"a backfill": func(_ *rand.Rand, n int) int { return (n + events/3) % events },
		"late events": func(random *rand.Rand, n int) int {
			if random.IntN(1000) == 0 {
				return random.IntN(n + 1)
			}
			return n
		},
	}) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := testenv.NewRand(t).Rand
			calls := randomCalls(random, events, func(n int) int { return secondOf(random, n) })
			// In the largest files, the customer c0 is too frequent for the index.
			indexed := openIndexed(t, vfs.NewMem(), []uint64{700, 3000, 12_000}[random.IntN(3)], "customer")
			plain := openStore(t, vfs.NewMem())
			largestBlock, uncovered := []int{2, 20, 400}[random.IntN(3)], []int{1, 50, 5000}[random.IntN(3)]
			seedOfSizes := random.Uint64()
			for _, s := range []*Store{indexed, plain} {
				sizes := rand.New(rand.NewPCG(seedOfSizes, 0))
				blockEvents := func() int { return 1 + sizes.IntN(largestBlock) }
				addCalls(t, s, 0, events-uncovered, blockEvents, func(n int) call { return calls[n] })
				if s == indexed {
					updateIndex(t, s)
				}
				addCalls(t, s, events-uncovered, events, blockEvents, func(n int) call { return calls[n] })
			}
			rapid.Check(t, func(t *rapid.T) {
				q := drawList(t, events)
				want, visitsWithout := listWithCost(t, plain, q)
				got, visits := listWithCost(t, indexed, q)
				require.Equal(t, want, got)
				require.LessOrEqual(t, visits, 3*visitsWithout+read.MostFreeBlocks, "%d visits without the index", visitsWithout)
			})
		})
	}
}
