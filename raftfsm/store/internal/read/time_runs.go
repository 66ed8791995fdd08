package read

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/patience"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// After an import that was sorted by customer, every block spans the whole month. A search then reads all blocks,
// however few events it wants, and neighbors in time are in different blocks. So if a reader continues through such
// events, one search sorts the keys of many pages, and each pass over the blocks reads the records of many pages.

const (
	// LongRuns is how many long runs a store keeps. Other readers search again for each page.
	LongRuns = 2
	// RunEvents is the maximum number of keys in a long run, which take 8 MiB. windowBytes limits its records.
	RunEvents   = 1 << 18
	windowBytes = 16 << 20
	// BulkPage is the smallest page that starts a long run. The packages for Python and TypeScript read such pages.
	BulkPage = 200
	// RunDenials is how many searches must go without a long run before they replace a run that has been idle
	// all that time. If readers kept replacing each other's runs, all of them would be slower than without any.
	RunDenials = 8
)

// sortedRun is the result of a search: the keys of all of a query's events from after start up to end.
type sortedRun struct {
	keys       []sortKey
	start, end sortKey
	// isLast means that no event follows. reached is end if the search has paused there, and otherwise zero.
	isLast  bool
	reached oncelog.Moment

	// isLong means that the run is in the [runCache], and has had the time to read ahead so far.
	isLong bool
	// window is nil, or contains the records that were read ahead. ahead is its maximum size, and horizon the only
	// horizon at which it's valid.
	window  atomic.Pointer[window]
	ahead   int
	horizon *view.Horizon

	// runCache.mu guards these fields.
	query   queryHash
	isInUse bool
	denials int
}

// window contains the records of a run's keys from the index first on.
type window struct {
	first   int
	records []layout.Found
}

// indexAfter returns the index of the first key after a cursor.
func (run *sortedRun) indexAfter(cursor sortKey) int {
	return sort.Search(len(run.keys), func(i int) bool { return run.keys[i].compare(cursor) > 0 })
}

// readPart returns the records of a run's keys from the index next on: at least one, and at most left.
func (l *Log) readPart(
	ctx context.Context, q *oncelog.Query, run *sortedRun, next, left int, pace view.Pace,
) (_ []layout.Found, err error) {
	part := firstPart(run.keys[next:][:min(left, len(run.keys)-next)], ChunkBytes)
	if !run.isLong {
		return l.readRecords(ctx, q, part, view.Unpaced)
	}
	w := run.window.Load()
	if w == nil || run.horizon != l.store.Horizon() || next < w.first || next >= w.first+len(w.records) {
		spare, cancel := patience.Spare(ctx)
		defer cancel()
		w, err = l.readAhead(spare, q, run, next, pace)
		if err != nil && spare.Err() != nil {
			run.isLong = false // or each part would wait as long
			return l.readRecords(ctx, q, part, view.Unpaced)
		}
		if err != nil {
			return nil, err
		}
	}
	// The caller may change or keep its records, and may stall while the window is dropped.
	records := w.records[next-w.first:]
	records = slices.Clone(records[:min(len(part), len(records))])
	for i := range records {
		records[i].Record = slices.Clone(records[i].Record)
	}
	return records, interruption(ctx, q, oncelog.Moment{})
}

// readAhead gives a run a new window, which begins at the index first.
func (l *Log) readAhead(
	ctx context.Context, q *oncelog.Query, run *sortedRun, first int, pace view.Pace,
) (w *window, err error) {
	run.window.Store(nil)
	// Windows start small and grow, so little is wasted if the reader stops, or if retention keeps dropping them.
	horizon := l.store.Horizon()
	if run.horizon != nil && run.horizon != horizon {
		run.ahead = 0
	}
	run.ahead = min(4*max(run.ahead, ChunkBytes), windowBytes)
	run.horizon = horizon
	w = &window{first: first}
	if w.records, err = l.readRecords(ctx, q, firstPart(run.keys[first:], run.ahead), pace); err != nil {
		return nil, err
	}
	run.window.Store(w)
	// DropRecords may have run in the meantime.
	if horizon != l.store.Horizon() {
		run.window.Store(nil)
	}
	return w, nil
}

// DropRecords drops the records that were read ahead. Call it whenever the horizon changes, so that no removed or
// erased event stays in memory. It doesn't call the store.
func (l *Log) DropRecords() {
	l.runs.mu.Lock()
	defer l.runs.mu.Unlock()
	for _, run := range l.runs.all {
		run.window.Store(nil)
	}
}

// queryHash is the same for all pages of a query. It covers Before, so a run can't lack an event that arrived later.
type queryHash [sha256.Size]byte

func hashOf(q oncelog.Query) queryHash {
	q.From, q.Limit = oncelog.Moment{}, 0
	return sha256.Sum256(fmt.Appendf(nil, "%#v", q))
}

// runCache limits the long runs, and keeps them from one page to the next. A run has one reader at a time.
type runCache struct {
	mu  sync.Mutex
	all []*sortedRun
	// tooSlow is the last query whose reader couldn't wait for a long run. Its later pages don't try again.
	tooSlow queryHash
}

func (c *runCache) giveUp(q oncelog.Query) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tooSlow = hashOf(q)
}

// add reports whether there is room for a new run. If so, the run becomes long, and is in use.
func (c *runCache) add(run *sortedRun, q oncelog.Query) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tooSlow == hashOf(q) {
		return false
	}
	if len(c.all) == LongRuns {
		for _, other := range c.all {
			other.denials++
		}
		c.all = slices.DeleteFunc(c.all, func(other *sortedRun) bool { return !other.isInUse && other.denials > RunDenials })
	}
	if len(c.all) == LongRuns {
		return false
	}
	run.query, run.isLong, run.isInUse = hashOf(q), true, true
	c.all = append(c.all, run)
	return true
}

// take returns the run where a query continues, or nil. The caller must release it.
func (c *runCache) take(q oncelog.Query) *sortedRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	cursor := cursorOf(&q)
	for _, run := range c.all {
		if !run.isInUse && run.start.compare(cursor) <= 0 && cursor.compare(run.end) <= 0 && run.query == hashOf(q) {
			run.isInUse = true
			return run
		}
	}
	return nil
}

// release ends the use of a run. A long run is either kept for the next page, or makes room for another one.
func (c *runCache) release(run *sortedRun, isKept bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	run.isInUse, run.denials = false, 0
	c.all = slices.DeleteFunc(c.all, func(other *sortedRun) bool { return other == run && !isKept })
}
