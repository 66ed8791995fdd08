package read

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/patience"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// SearchEvents is the maximum number of events that a search finds, except for a long run. It needs 32 bytes for
	// each event.
	SearchEvents = 1 << 12
	// SearchBlocks is how many blocks a search may read before it has to wait for a turn. If the
	// timestamps are roughly sorted, a search needs only a few blocks.
	SearchBlocks = 1 << 10
	// fewEvents is the maximum number of events in a query's topics for which the search reads all
	// their blocks. With more events, the time index is faster.
	fewEvents = 1 << 12
	// manyOverlaps is how many spans must reach beyond the events that a search wants before a long run pays off. If
	// the timestamps are sorted, only the first and the last span do.
	manyOverlaps = 32
	// mostWholeBlocks is how many blocks the search for a long run remembers.
	mostWholeBlocks = 1 << 16
	// recordOverhead is about how much memory a record that was read takes beyond its length.
	recordOverhead = 64
)

// sortKey is the place of an event when a query sorts by time. In a descending query, at is the
// complement of the event's instant. So keys ascend in both directions, and events with the same
// timestamp are sorted by id.
type sortKey struct {
	at layout.Instant
	id uint64
	// block is the first id of the event's block, and size the length of its record. They don't
	// affect the order.
	block uint64
	size  uint32
}

func (m sortKey) compare(other sortKey) int {
	if m.at != other.at {
		return cmp.Compare(m.at, other.at)
	}
	return cmp.Compare(m.id, other.id)
}

// cursorOf returns the key of the place where a query continues.
func cursorOf(q *oncelog.Query) sortKey {
	if q.From.Timestamp.IsZero() {
		return sortKey{}
	}
	return sortKey{at: directed(q.Order, layout.InstantOf(q.From.Timestamp)), id: q.From.ID}
}

// eventsByTime calls visit with the events that q selects, sorted by timestamp, until visit returns
// false. It finds the keys of the next events, sorts them, and then reads their records in small
// parts. No lock is held while visit runs.
func (l *Log) eventsByTime(
	ctx context.Context, q oncelog.Query, pace view.Pace, visit func(oncelog.Record) (more bool),
) error {
	// Events that are stored after this point must not appear between the others.
	if end := l.store.LastID() + 1; q.Before == 0 || q.Before > end {
		q.Before = end
	}
	c := timeCursor{log: l, q: q, pace: pace, left: cmp.Or(q.Limit, math.MaxInt), visit: visit}
	for c.left > 0 {
		if err := interruption(ctx, &c.q, c.examined); err != nil {
			return err
		}
		err := c.readRun(ctx)
		// After ErrRemoved, the horizon has moved, so search again after the last event that was delivered.
		if err != nil && !errors.Is(err, view.ErrRemoved) {
			return err
		}
	}
	return nil
}

// timeCursor is the progress of a query that sorts by time.
type timeCursor struct {
	log   *Log
	pace  view.Pace
	visit func(oncelog.Record) (more bool)
	// q.From is the place up to which all events were examined. examined is the same, but zero until it has moved.
	q        oncelog.Query
	examined oncelog.Moment
	// left is how many more events the reader wants. It's 0 at the end.
	left int
	// ahead is [sortedRun.ahead] of the previous run.
	ahead int
}

// readRun delivers the events of the next run.
func (c *timeCursor) readRun(ctx context.Context) (err error) {
	l := c.log
	run := l.runs.take(c.q)
	// A reader that stops within the run may come back for the next page.
	isKept := false
	defer func() { l.runs.release(run, isKept) }()
	if run == nil {
		run = &sortedRun{ahead: c.ahead}
		err = l.searchTimes(ctx, run, c.q, c.left, c.pace)
	} else {
		_, err = l.planQuery(c.q, nil) // reports a gap that retention has left since the last page
	}
	if err != nil {
		return err
	}
	for next := run.indexAfter(cursorOf(&c.q)); next < len(run.keys); {
		records, err := l.readPart(ctx, &c.q, run, next, c.left, c.pace)
		if err != nil {
			return err
		}
		c.deliver(records)
		if c.left == 0 {
			isKept = true
			return nil
		}
		next += len(records)
	}
	c.ahead = run.ahead
	if run.isLast {
		c.left = 0
	}
	// The search has looked beyond its last match, and the next one needn't repeat that work.
	if run.reached.ID != 0 {
		c.q.From, c.examined = run.reached, run.reached
	}
	return nil
}

// deliver passes records to the reader, until it has enough.
func (c *timeCursor) deliver(records []layout.Found) {
	for i := range records {
		r := records[i].Event()
		if !c.visit(r) {
			c.left = 0
			return
		}
		c.left--
		c.q.From = oncelog.Moment{Timestamp: r.Timestamp, ID: r.ID}
		c.examined = c.q.From
	}
}

// directed converts an instant to the value that it has in the keys of a query.
func directed(order oncelog.Order, at layout.Instant) layout.Instant {
	if order == oncelog.ByTimeDescending {
		return ^at
	}
	return at
}

// directedSpan is directed for a span.
func directedSpan(order oncelog.Order, s layout.Span) layout.Span {
	if order == oncelog.ByTimeDescending {
		return layout.Span{Least: ^s.Greatest, Greatest: ^s.Least}
	}
	return s
}

// firstPart returns the first keys whose records fit into some bytes, but at least one.
func firstPart(found []sortKey, bytes int) []sortKey {
	for i, m := range found {
		bytes -= int(m.size) + recordOverhead
		if bytes < 0 && i > 0 {
			return found[:i]
		}
	}
	return found
}

// readRecords returns the records of the keys, in the same order. It reads each block only once, in short steps.
func (l *Log) readRecords(ctx context.Context, q *oncelog.Query, of []sortKey, pace view.Pace) ([]layout.Found, error) {
	byID := make([]int, len(of))
	for i := range of {
		byID[i] = i
	}
	slices.SortFunc(byID, func(i, j int) int { return cmp.Compare(of[i].id, of[j].id) })
	records := make([]layout.Found, len(of))
	step := func() error {
		db, err := l.store.Borrow()
		if err != nil {
			return err
		}
		defer l.store.Return()
		r, horizon := view.Reader{DB: db}, l.store.Horizon()
		var b layout.Block
		for cost := 0; len(byID) > 0; byID = byID[1:] {
			m := of[byID[0]]
			if b.First != m.block {
				if cost >= stepBytes {
					break
				}
				if b, err = r.NextBlock(m.block); err != nil {
					return r.Close(err)
				}
				cost += b.Size() + blockCost
			}
			f := b.At(int(m.id - b.First))
			// The event may have been removed or erased since the search found its key.
			isGone := len(f.Record) == 0 || f.Record.IsBlank() || horizon.Erased.Has(m.id)
			if isGone || horizon.HasRemoved(m.id, f.Record, l.store.TopicID) {
				return r.Close(view.ErrRemoved)
			}
			f.Record = slices.Clone(f.Record)
			records[byID[0]] = f
		}
		return r.Close(nil)
	}
	for len(byID) > 0 {
		if err := interruption(ctx, q, oncelog.Moment{}); err != nil {
			return nil, err
		}
		if err := stepIf(ctx, pace, len(byID) < len(of), step); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// timeSearch finds the next events of a query that sorts by time.
type timeSearch struct {
	plan plan
	// blocks reads every block that contains a wanted event.
	blocks scan
	// start is the key before the first wanted event, and most how many events are wanted.
	start sortKey
	most  int
	// after is start, or a later key if a [fieldScan] has found all events up to there.
	after sortKey
	// within is the span of the current block, in the direction of the query. A block with several
	// spans is visited once per span.
	within layout.Span
	// known is what the field index knows about the current block.
	known stretch
	// found contains the first keys found so far. They are in order up to the index sorted, and only the search for
	// a long run has more.
	found  []sortKey
	sorted int
	// overlaps counts the spans that reached beyond the wanted events. Other searches read their blocks too.
	overlaps int
	// whole is nil, except in the search for a long run. That wants most spans of a block, so it reads all of them
	// together, and notes the block's first id here.
	whole map[uint64]bool
	// rewrites is the store's value when the search started.
	rewrites uint64
	// patience is how many more rounds of SearchBlocks the search spends on the time index before the plan's
	// own scan takes over. If it's 0, the search keeps its scan.
	patience uint64
	// examined is a key up to which the search has examined all events. It only moves if the query selects by
	// content, or for a long run.
	examined sortKey
	// These fields are only used with a filter, or for a long run. credit is how many more entries of the time index the
	// search has read since examined passed after than before. paused means that the search has ended at examined.
	credit int
	paused bool
}

// searchTimes fills a new run with the next events of a query, whose reader wants left more. The run may end
// sooner, even without an event.
func (l *Log) searchTimes(ctx context.Context, run *sortedRun, q oncelog.Query, left int, pace view.Pace) error {
	search := new(timeSearch)
	if err := l.beginSearch(search, q, min(left, SearchEvents)); err != nil {
		return err
	}
	if err := l.runSearch(ctx, search, pace); err != nil {
		return err
	}
	// Few readers of a first or small page want all the others. A page asks for one more event than it shows.
	isBulk := left > SearchEvents || left > BulkPage && !q.From.Timestamp.IsZero()
	if isBulk && !patience.IsShort(ctx) && search.isScattered() && l.runs.add(run, q) {
		long, err := l.searchLong(ctx, q, pace)
		if err != nil {
			return err
		}
		run.isLong = long != nil
		search = cmp.Or(long, search)
	}
	search.sort()
	run.keys, run.start = search.found, search.start
	if search.paused {
		// Matches beyond examined must wait, because an unread block may have an event that comes before them.
		run.keys = run.keys[:run.indexAfter(search.examined)]
	}
	switch {
	case len(run.keys) == search.most: // more events may match before examined
		run.end = run.keys[search.most-1]
	case search.paused:
		run.end = search.examined
		run.reached = oncelog.Moment{Timestamp: directed(q.Order, run.end.at).Time(), ID: run.end.id}
	default:
		run.end = sortKey{at: math.MaxUint64, id: math.MaxUint64}
		run.isLast = true
	}
	if run.isLong {
		run.keys = slices.Clone(run.keys) // frees the room for the unsorted keys
	}
	return nil
}

// isScattered reports whether a finished search has read many blocks for few events, and the next one would read them again.
func (s *timeSearch) isScattered() bool {
	// The field index has its own way to skip blocks.
	_, usesFields := s.blocks.(*fieldScan)
	return !usesFields && s.overlaps >= manyOverlaps && (s.paused || len(s.found) == s.most)
}

// searchLong makes the search for a long run. It returns nil if that takes more than the spare time.
func (l *Log) searchLong(ctx context.Context, q oncelog.Query, pace view.Pace) (*timeSearch, error) {
	spare, cancel := patience.Spare(ctx)
	defer cancel()
	search := new(timeSearch)
	err := l.beginSearch(search, q, RunEvents)
	if err == nil {
		err = l.runSearch(spare, search, pace)
	}
	if cause := context.Cause(spare); cause != nil && !errors.Is(cause, context.Canceled) {
		l.runs.giveUp(q)
		return nil, nil //nolint:nilnil // The caller has the result of an ordinary search.
	}
	return search, err
}

// isLong reports whether the search is for a long run.
func (s *timeSearch) isLong() bool { return s.whole != nil }

// pause decides after each round whether a search with a filter ends before it's complete. A rare
// match would otherwise make it read the whole log before the reader gets any event or a place to
// continue from. The search for a long run does the same, so it only costs a few times as much as any other.
//
// The next search has to read the blocks that overlap that place again, which takes long if the
// timestamps aren't sorted. So unless time is up, a search first advances for as long as it took
// to get past them.
func (s *timeSearch) pause(timeIsUp bool) bool {
	// The next search would have to read the same parts of the field index again.
	isWorthIt := s.credit > 0 && !s.readsParts()
	s.paused = s.canPause() && (timeIsUp || isWorthIt)
	return s.paused
}

// countEntry updates credit for an entry of the time index.
func (s *timeSearch) countEntry() {
	if s.examined == s.after {
		s.credit--
		return
	}
	s.credit++
}

// readsParts reports whether the field index limits what the search has to read.
func (s *timeSearch) readsParts() bool {
	byField, usesFields := s.blocks.(*fieldScan)
	return usesFields && byField.readsParts()
}

// canPause reports whether the search has a place to continue from.
func (s *timeSearch) canPause() bool {
	return (s.plan.filter != nil || s.isLong()) && s.examined != s.start
}

// beginSearch starts or restarts a search.
func (l *Log) beginSearch(search *timeSearch, q oncelog.Query, most int) error {
	rewrites := l.store.Rewrites().Count() // before anything is read
	p, err := l.planQuery(q, nil)
	if err != nil {
		return err
	}
	start := cursorOf(&q)
	*search = timeSearch{
		plan: p, start: start, after: start, examined: start, most: most, within: layout.Always, rewrites: rewrites,
	}
	if most > SearchEvents {
		search.whole = make(map[uint64]bool)
		search.credit = -8 * manyOverlaps // a run must be worth the ordinary search that it replaces
	}
	switch {
	case p.scan == nil: // nothing can match
	// The plan's own scan goes by id, so it must read all of its blocks to know the earliest event. That is
	// only cheap for an event_id, or for small topics.
	case q.EventID == "" && (p.open || l.countEvents(p.topics) > fewEvents):
		search.blocks = &timeScan{search: search}
		if len(p.scan.values.required) > 0 {
			search.blocks = newFieldScan(search)
		}
		// A search with a filter must be able to pause, and only the time index tells where to continue.
		if p.filter == nil {
			search.patience = p.mostEvents()/SearchBlocks + 1
		}
	default:
		search.blocks = p.scan
	}
	return nil
}

// mostEvents returns how many events the plan's ids and topics select at most.
func (p *plan) mostEvents() uint64 {
	ids := p.hi - p.lo + 1
	if p.open {
		return min(ids, p.store.LastID()-p.horizon.RemovedEvents)
	}
	return min(ids, p.log.countEvents(p.topics))
}

// endRound continues with the plan's own scan once the time index has cost as much as that scan can. The time
// index knows neither topics nor ranges of ids, so it would lead a search for a rare topic through the whole log.
func (s *timeSearch) endRound() {
	if s.patience == 0 {
		return
	}
	s.patience--
	if s.patience > 0 {
		return
	}
	s.blocks = s.plan.scan
	s.within = layout.Always
	s.known = stretch{}
}

// runSearch runs a search until it's complete or ctx ends. A search that reads many blocks waits
// for its turn, so that only a few of them run at the same time and no blocks are rewritten during
// the search. If blocks were rewritten before that, the search restarts and keeps its turn. A customer's
// list doesn't wait for those scans while it reads the field index's candidates.
func (l *Log) runSearch(ctx context.Context, search *timeSearch, pace view.Pace) error {
	for hasTurn := false; search.blocks != nil; {
		if err := interruption(ctx, &search.plan.Query, oncelog.Moment{}); err != nil {
			return err
		}
		more, err := l.searchSome(ctx, search, pace)
		mustRestart := errors.Is(err, errRewritten)
		if !mustRestart {
			if err != nil || !more {
				return err
			}
			paused := search.pause(ctx.Err() != nil)
			if paused {
				return nil
			}
			search.endRound()
		}
		// A restart needs the turn too, or it would fail again until the rewrite is complete.
		if !hasTurn && (mustRestart || !search.readsParts()) {
			if err := l.awaitTurn(ctx, &search.plan.Query); err != nil {
				return err
			}
			defer l.store.Rewrites().EndTurn()
			hasTurn = true
		}
		if mustRestart {
			if err := l.beginSearch(search, search.plan.Query, search.most); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitTurn takes a turn for a query.
func (l *Log) awaitTurn(ctx context.Context, q *oncelog.Query) error {
	if err := l.store.Rewrites().AwaitTurn(ctx); err == nil {
		return nil
	}
	if err := interruption(ctx, q, oncelog.Moment{}); err != nil {
		return err
	}
	// The search is late, but must still make progress.
	return l.store.Rewrites().AwaitTurn(context.WithoutCancel(ctx))
}

// errRewritten is the error of a search if entries in the time index were replaced since it
// started. The search could miss an event, or find it twice.
var errRewritten = errors.New("the index of time has changed")

// searchSome reads up to SearchBlocks blocks, in short steps. It reports whether there may be more.
func (l *Log) searchSome(ctx context.Context, search *timeSearch, pace view.Pace) (more bool, err error) {
	left := SearchBlocks
	for left > 0 {
		// If the timestamps are sorted, even a full result takes only the first step.
		err = stepIf(ctx, pace, left < SearchBlocks, func() (err error) {
			more, err = l.searchStep(search, &left)
			return err
		})
		if err != nil || !more {
			return more, err
		}
		// Sorting takes long, so it runs while the database isn't borrowed.
		if len(search.found) >= search.most*3/2 {
			search.sort()
		}
		// A search that is late ends as soon as it can, unless the next one would take long to get here again.
		isOver := ctx.Err() != nil && search.credit >= 0 || search.isLong() && search.credit > 0
		if isOver && search.canPause() {
			return true, nil
		}
	}
	return true, nil
}

// searchStep reads about stepBytes, and at most the blocks that are left. It reports whether there may
// be more.
func (l *Log) searchStep(search *timeSearch, left *int) (more bool, err error) {
	db, err := l.store.Borrow()
	if err != nil {
		return false, err
	}
	defer l.store.Return()
	if search.rewrites != l.store.Rewrites().Count() {
		return false, errRewritten
	}
	cost := 0
	r := view.Reader{DB: db}
	err = readBlocks(&r, search.blocks, func(b layout.Block) bool {
		search.visit(b)
		*left--
		cost += workOf(&b) + blockCost
		more = *left == 0 || cost >= stepBytes
		return more
	})
	// A rewrite has several commits, and may have begun during the step.
	if l.store.Rewrites().AnySince(search.rewrites) {
		return false, errRewritten
	}
	if byField, usesFields := search.blocks.(*fieldScan); usesFields {
		lookups := byField.parts.endStep()
		*left -= lookups
		more = more || lookups >= StepLookups
	}
	// That many entries take about as long as SearchBlocks blocks.
	if r.IsSpent() {
		*left = 0
		return true, err
	}
	return more, err
}

// visit adds the block's wanted events to the search.
func (s *timeSearch) visit(b layout.Block) {
	if b.IsRun() {
		return
	}
	if s.within != layout.Always && !s.wanted().Encloses(s.within) {
		s.overlaps++
	}
	if s.isLong() && len(s.whole) < mostWholeBlocks {
		s.whole[b.First] = true
		s.within = layout.Always
	}
	last := min(b.Last(), s.plan.hi)
	for id := s.known.next(max(b.First, s.plan.lo)); id <= last; id = s.known.next(id + 1) {
		i := int(id - b.First)
		r := b.Record(i)
		if len(r) == 0 {
			continue
		}
		// Without the check of within, a block with several spans would match its events once for each of them.
		// The cheap comparisons come first, because match may have to parse the payload.
		if m := keyOf(s.plan.Order, &b, i, r); s.within.Has(m.at) && s.wants(m) && s.plan.match(id, r) {
			s.add(m)
		}
	}
}

// keyOf returns the key of r, which is a block's i-th record.
func keyOf(order oncelog.Order, b *layout.Block, i int, r layout.Record) sortKey {
	return sortKey{at: directed(order, r.Instant()), id: b.First + uint64(i), block: b.StoredFirst(), size: uint32(len(r))}
}

// wants reports whether a matching event with this key belongs in found.
func (s *timeSearch) wants(m sortKey) bool {
	last := s.last()
	return m.compare(s.after) > 0 && (last == nil || m.compare(*last) <= 0)
}

// add adds a wanted key. If the search has enough, the key displaces the last one.
func (s *timeSearch) add(m sortKey) {
	if s.isLong() {
		s.found = append(s.found, m) // inserting it would move too many keys
		return
	}
	at, isKnown := slices.BinarySearchFunc(s.found, m, sortKey.compare)
	// A search that has more than one way to a block can read it twice.
	if isKnown {
		return
	}
	s.found = slices.Insert(s.found[:min(len(s.found), s.most-1)], at, m)
	s.sorted = len(s.found)
}

// sort puts all of found in order, and drops the keys that aren't wanted.
func (s *timeSearch) sort() {
	if s.sorted == len(s.found) {
		return
	}
	slices.SortFunc(s.found, sortKey.compare)
	s.found = slices.Compact(s.found)
	s.sorted = min(len(s.found), s.most)
	s.found = s.found[:s.sorted]
}

// last returns the last key found, if the search has found enough. It only wants earlier ones
// then.
func (s *timeSearch) last() *sortKey {
	if s.sorted < s.most {
		return nil
	}
	return &s.found[s.most-1]
}

// wanted returns the span in which the search may still want events, in the direction of the query.
func (s *timeSearch) wanted() layout.Span {
	w := directedSpan(s.plan.Order, s.plan.times)
	w.Least = max(w.Least, s.after.at)
	if last := s.last(); last != nil {
		w.Greatest = min(w.Greatest, last.at)
	}
	return w
}

// keyBefore returns the key before another one. Its id is at most the query's last id, so a client can send it
// back as a cursor.
func (s *timeSearch) keyBefore(next sortKey) sortKey {
	// Ids start at 1, so the key before id 1 is the last id of the previous instant.
	switch {
	case next.id > 1:
		return sortKey{at: next.at, id: min(next.id-1, s.plan.hi)}
	case next.at > 0:
		return sortKey{at: next.at - 1, id: s.plan.hi}
	}
	return sortKey{}
}
