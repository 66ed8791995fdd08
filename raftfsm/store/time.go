package store

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
)

const (
	// searchEvents is the maximum number of events that a search finds. It needs 32 bytes for each
	// event.
	searchEvents = 1 << 12
	// searchBlocks is how many blocks a search may read before it has to wait for a turn. If the
	// timestamps are roughly sorted, a search needs only a few blocks.
	searchBlocks = 1 << 10
	// searchTurns is how many searches can read more blocks than that at the same time.
	searchTurns = 2
	// fewEvents is the maximum number of events in a query's topics for which the search reads all
	// their blocks. With more events, the time index is faster.
	fewEvents = 1 << 12
)

// sortKey is the place of an event when a query sorts by time. In a descending query, at is the
// complement of the event's instant. So keys ascend in both directions, and events with the same
// timestamp are sorted by id.
type sortKey struct {
	at instant
	id uint64
	// block is the first id of the event's block, and size the length of its record. They don't
	// affect the order.
	block uint64
	size  uint32
}

func (m sortKey) compare(other sortKey) int {
	return cmp.Or(cmp.Compare(m.at, other.at), cmp.Compare(m.id, other.id))
}

// eventsByTime calls visit with the events that q selects, sorted by timestamp, until visit returns
// false. It finds the next searchEvents events, sorts them, and then reads their records in small
// parts. No lock is held while visit runs.
func (s *Store) eventsByTime(
	ctx context.Context, q oncelog.Query, pace Pace, visit func(oncelog.Record) (more bool),
) error {
	// Events that are stored after this point must not appear between the others.
	if end := s.LastID() + 1; q.Before == 0 || q.Before > end {
		q.Before = end
	}
	left := q.Limit
	if q.Limit == 0 {
		left = math.MaxInt
	}
	var examined oncelog.Moment
	for end := false; left > 0 && !end; {
		if err := interruption(ctx, &q, examined); err != nil {
			return err
		}
		most := min(left, searchEvents)
		found, reached, err := s.searchTimes(ctx, q, most, pace)
		if errors.Is(err, errRemoved) {
			continue // the horizon has moved
		}
		if err != nil {
			return err
		}
		// A search that has paused also finds too few events, but that doesn't mean that there are no more.
		end = len(found) < most && reached.ID == 0
		for len(found) > 0 {
			part := firstPart(found)
			records, err := s.readRecords(part)
			if errors.Is(err, errRemoved) {
				// Search again after the last event that was delivered. Continuing at reached would skip the
				// rest of found.
				end, reached = false, oncelog.Moment{}
				break
			}
			if err != nil {
				return err
			}
			for i := range records {
				r := records[i].event()
				if !visit(r) {
					return nil
				}
				q.From = oncelog.Moment{Timestamp: r.Timestamp, ID: r.ID}
				examined = q.From
			}
			found = found[len(part):]
			left -= len(part)
		}
		// The search has looked beyond its last match, and the next one needn't repeat that work.
		if reached.ID != 0 {
			q.From = reached
			examined = reached
		}
	}
	return nil
}

// directed converts an instant to the value that it has in the keys of a query.
func directed(order oncelog.Order, at instant) instant {
	if order == oncelog.ByTimeDescending {
		return ^at
	}
	return at
}

// firstPart returns the first keys whose records fit into chunkBytes, but at least one.
func firstPart(found []sortKey) []sortKey {
	size := 0
	for i, m := range found {
		size += int(m.size)
		if size > chunkBytes && i > 0 {
			return found[:i]
		}
	}
	return found
}

// readRecords returns the records of the keys, in the same order. It reads each block only once.
func (s *Store) readRecords(of []sortKey) ([]foundRecord, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	byID := make([]int, len(of))
	for i := range of {
		byID[i] = i
	}
	slices.SortFunc(byID, func(i, j int) int { return cmp.Compare(of[i].id, of[j].id) })
	records := make([]foundRecord, len(of))
	r := reader{gen: gen}
	var b block
	for _, i := range byID {
		if b.first != of[i].block {
			if b, err = r.nextBlock(of[i].block); err != nil {
				break
			}
		}
		records[i] = b.at(int(of[i].id - b.first))
		// The event may have been removed or erased since the search found its key.
		if len(records[i].raw) == 0 || records[i].raw.isBlank() || s.Erased().Has(of[i].id) {
			err = errRemoved
			break
		}
		records[i].raw = slices.Clone(records[i].raw)
	}
	return records, r.close(err)
}

// timeSearch finds the next events of a query that sorts by time.
type timeSearch struct {
	plan plan
	// blocks reads every block that contains a wanted event.
	blocks scan
	// after is the key before the first wanted event, and most how many events are wanted.
	after sortKey
	most  int
	// within is the span of the current block, in the direction of the query. A block with several
	// spans is visited once per span.
	within span
	// found contains the first keys found so far, in order.
	found []sortKey
	// rewrites is the store's value when the search started.
	rewrites uint64
	// patience is how many more rounds of searchBlocks the search spends on the time index before the plan's
	// own scan takes over. If it's 0, the search keeps its scan.
	patience uint64
	// These fields are only used with a filter. The search has examined all events up to the key
	// examined. credit is how many more steps it has made since that key passed after than
	// before. paused means that the search has ended at examined.
	examined sortKey
	credit   int
	paused   bool
}

// searchTimes returns up to most events of a query, sorted by time. With a filter, it may return
// fewer events although there are more. reached is then the place up to which it has examined all
// events. Otherwise reached is zero.
func (s *Store) searchTimes(
	ctx context.Context, q oncelog.Query, most int, pace Pace,
) (found []sortKey, reached oncelog.Moment, err error) {
	search := new(timeSearch)
	if err := s.beginSearch(search, q, most); err != nil {
		return nil, reached, err
	}
	if err := s.runSearch(ctx, search, pace); err != nil || !search.paused {
		return search.found, reached, err
	}
	// Matches beyond examined must wait, because an unread block may have an event that comes before them.
	found = slices.DeleteFunc(search.found, func(m sortKey) bool { return m.compare(search.examined) > 0 })
	if len(found) == most {
		return found, reached, nil // more events may match before examined
	}
	return found, oncelog.Moment{Timestamp: directed(q.Order, search.examined.at).time(), ID: search.examined.id}, nil
}

// pause decides after each step whether a search with a filter ends before it's complete. A rare
// match would otherwise make it read the whole log before the reader gets any event or a place to
// continue from.
//
// The next search has to read the blocks that overlap that place again, which takes long if the
// timestamps aren't sorted. So unless time is up, a search first advances for as long as it took
// to get past them.
func (s *timeSearch) pause(timeIsUp bool) bool {
	if s.examined.compare(s.after) <= 0 {
		s.credit--
		return false
	}
	s.credit++
	s.paused = timeIsUp || s.credit > 0
	return s.paused
}

// beginSearch starts or restarts a search.
func (s *Store) beginSearch(search *timeSearch, q oncelog.Query, most int) error {
	rewrites := s.rewrites.Load() // before anything is read
	p, err := s.planQuery(q, nil)
	if err != nil {
		return err
	}
	*search = timeSearch{plan: p, most: most, within: always, rewrites: rewrites}
	if !q.From.Timestamp.IsZero() {
		search.after = sortKey{at: directed(q.Order, instantOf(q.From.Timestamp)), id: q.From.ID}
	}
	switch {
	case p.scan == nil: // nothing can match
	// The plan's own scan goes by id, so it must read all of its blocks to know the earliest event. That is
	// only cheap for an event_id, or for small topics.
	case q.EventID == "" && (p.open || s.countEvents(p.topics) > fewEvents):
		search.blocks = &timeScan{search: search}
		// A search with a filter must be able to pause, and only the time index tells where to continue.
		if p.filter == nil {
			search.patience = p.mostEvents()/searchBlocks + 1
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
		return ids
	}
	return min(ids, p.store.countEvents(p.topics))
}

// endRound starts over with the plan's own scan once the time index has cost as much as that scan can. The time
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
	s.within = always
	s.found = nil
}

// countEvents returns how many events the topics have.
func (s *Store) countEvents(topics []uint32) (n uint64) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for _, id := range topics {
		n += s.topics[id].count - s.topics[id].removed.Events
	}
	return n
}

// runSearch runs a search until it's complete or ctx ends. A search that reads many blocks waits
// for its turn, so that only a few of them run at the same time and no blocks are rewritten during
// the search. If blocks were rewritten before that, the search restarts and keeps its turn.
func (s *Store) runSearch(ctx context.Context, search *timeSearch, pace Pace) error {
	for hasTurn := false; search.blocks != nil; {
		if err := interruption(ctx, &search.plan.Query, oncelog.Moment{}); err != nil {
			return err
		}
		more, err := s.searchSome(ctx, search, pace)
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
		if !hasTurn {
			if err := s.awaitTurn(ctx, &search.plan.Query); err != nil {
				return err
			}
			defer func() { <-s.searches }()
			hasTurn = true
		}
		if mustRestart {
			if err := s.beginSearch(search, search.plan.Query, search.most); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitTurn takes a slot in searches for a query.
func (s *Store) awaitTurn(ctx context.Context, q *oncelog.Query) error {
	select {
	case s.searches <- struct{}{}:
	case <-ctx.Done():
		if err := interruption(ctx, q, oncelog.Moment{}); err != nil {
			return err
		}
		s.searches <- struct{}{} // the search is late, but must still make progress
	}
	return nil
}

// errRewritten is the error of a search if entries in the time index were replaced since it
// started. The search could miss an event, or find it twice.
var errRewritten = errors.New("the index of time has changed")

// isRewrittenSince reports whether entries in the time index may have been replaced since [Store.rewrites] had
// this value.
func (s *Store) isRewrittenSince(rewrites uint64) bool {
	return s.rewriting.Load() || rewrites != s.rewrites.Load()
}

// searchSome reads up to searchBlocks blocks, in short steps. It reports whether there may be more.
func (s *Store) searchSome(ctx context.Context, search *timeSearch, pace Pace) (more bool, err error) {
	left := searchBlocks
	for more = true; more && left > 0; {
		// If the timestamps are sorted, even a full result takes only the first step.
		err = pace.stepIf(ctx, left < searchBlocks, func() (err error) {
			more, err = s.searchStep(search, &left)
			return err
		})
		if err != nil {
			return more, err
		}
	}
	return more, nil
}

// searchStep reads about stepBytes, and at most the blocks that are left. It reports whether there may
// be more.
func (s *Store) searchStep(search *timeSearch, left *int) (more bool, err error) {
	gen, err := s.borrow()
	if err != nil {
		return false, err
	}
	defer s.genMu.RUnlock()
	if search.rewrites != s.rewrites.Load() {
		return false, errRewritten
	}
	cost := 0
	r := reader{gen: gen}
	err = r.read(search.blocks, func(b block) bool {
		search.visit(b)
		*left--
		cost += b.size() + blockCost
		more = *left == 0 || cost >= stepBytes
		return more
	})
	// A rewrite has several commits, and may have begun during the step.
	if s.isRewrittenSince(search.rewrites) {
		return false, errRewritten
	}
	// That many entries take about as long as searchBlocks blocks.
	if r.isSpent() {
		*left = 0
		return true, err
	}
	return more, err
}

// visit adds the block's wanted events to the search.
func (s *timeSearch) visit(b block) {
	for i, r := range b.events() {
		m := sortKey{
			at: directed(s.plan.Order, r.instant()), id: b.first + uint64(i), block: b.first, size: uint32(len(r)),
		}
		// Without the check of within, a block with several spans would add its events once for each of them.
		if !s.within.has(m.at) || m.compare(s.after) <= 0 || m.id < s.plan.lo || m.id > s.plan.hi {
			continue
		}
		// The cheap comparison comes first, because match may have to parse the payload.
		if last := s.last(); last != nil && m.compare(*last) > 0 || !s.plan.match(m.id, r) {
			continue
		}
		at, _ := slices.BinarySearchFunc(s.found, m, sortKey.compare)
		s.found = slices.Insert(s.found[:min(len(s.found), s.most-1)], at, m)
	}
}

// last returns the last key found, if the search has found enough. It only wants earlier ones
// then.
func (s *timeSearch) last() *sortKey {
	if len(s.found) < s.most {
		return nil
	}
	return &s.found[s.most-1]
}

// wanted returns the span in which the search may still want events, in the direction of the query.
func (s *timeSearch) wanted() span {
	w := s.plan.times
	if s.plan.Order == oncelog.ByTimeDescending {
		w = span{^w.greatest, ^w.least}
	}
	if last := s.last(); last != nil {
		w.greatest = min(w.greatest, last.at)
	}
	return w
}

// entriesAhead is how many entries of a class are read together.
const entriesAhead = 32

// timeScan uses the time index to read blocks, starting with those that have the first keys. It
// ends when no other block can contain a wanted event.
type timeScan struct {
	search *timeSearch
	// from is the first id of the block with the first event that can match.
	from uint64
	// resume is the first id of the block that contains the event search.after, or 0 until it's
	// needed. Earlier blocks have no wanted events with the same timestamp.
	resume uint64
	// classes is nil before the first read.
	classes []*timeClass
}

// timeClass reads the entries of one class in the direction of a query.
type timeClass struct {
	class      uint8
	descending bool
	// key is where to continue reading. It's nil at the end.
	key []byte
	// ahead contains the next entries.
	ahead []timeEntry
}

func (sc *timeScan) next(r *reader) (block, error) {
	if sc.classes == nil {
		// Entries name a block by its first id. Comparing that with lo would skip a block that has lo in its
		// middle.
		err := r.gen.visitBlock(sc.search.plan.lo, func(b block) { sc.from = b.first })
		if err != nil {
			return block{}, err
		}
		if err := sc.open(r); err != nil {
			return block{}, err
		}
	}
	for !r.isSpent() {
		class, err := sc.nearest(r)
		if err != nil || class == nil {
			return block{}, err
		}
		// This must happen while the entry is still in ahead, because its block hasn't been examined yet.
		if sc.search.plan.filter != nil {
			sc.search.examined = sc.examined()
		}
		e := class.ahead[0]
		class.ahead = class.ahead[1:]
		sc.search.within = class.directed(e.span)
		if wanted, err := sc.wants(r, e.first); err != nil {
			return block{}, err
		} else if wanted {
			return r.nextBlock(e.first)
		}
	}
	return block{}, nil
}

// examined returns a key up to which no entry that is still to be read has an event. Its id is at
// most the query's last id, so a client can send it back as a cursor. Call it after nearest.
func (sc *timeScan) examined() sortKey {
	next := sortKey{at: math.MaxUint64, id: math.MaxUint64}
	for _, class := range sc.classes {
		if len(class.ahead) == 0 {
			continue
		}
		m := sortKey{at: class.reach(), id: 1}
		if !class.descending { // entries that begin at the same instant come in the order of their ids
			m.id = class.ahead[0].first
		}
		if m.compare(next) < 0 {
			next = m
		}
	}
	// next itself may be an unread event, so step back by one key. Ids start at 1, so the key before id 1 is
	// the last id of the previous instant.
	switch hi := sc.search.plan.hi; {
	case next.id > 1:
		return sortKey{at: next.at, id: min(next.id-1, hi)}
	case next.at > 0:
		return sortKey{at: next.at - 1, id: hi}
	}
	return sortKey{}
}

// wants reports whether the block that begins with first can contain wanted events in the span
// search.within.
func (sc *timeScan) wants(r *reader, first uint64) (bool, error) {
	s := sc.search
	if first < sc.from || first > s.plan.hi || !s.within.overlaps(s.wanted()) {
		return false, nil
	}
	if s.within.greatest == s.after.at && first < s.after.id {
		// The block can only contain wanted events with the same timestamp as the last one, and
		// they must come after it.
		if err := sc.findResumeBlock(r); err != nil || first < sc.resume {
			return false, err
		}
	}
	last := s.last()
	// Ties are sorted by id, so a span that begins at the last key's instant only helps if it has lower ids.
	// Otherwise, each page would read all the blocks that share one timestamp.
	return last == nil || s.within.least < last.at || first < last.id, nil
}

// findResumeBlock sets resume.
func (sc *timeScan) findResumeBlock(r *reader) error {
	id := sc.search.after.id
	if sc.resume != 0 {
		return nil
	}
	// The id comes from the client's cursor. If no block has it, looking it up would report corruption.
	if id > sc.search.plan.hi {
		sc.resume = id
		return nil
	}
	return r.gen.visitBlock(id, func(b block) { sc.resume = b.first })
}

// open finds the first entry of each class that may be wanted.
func (sc *timeScan) open(r *reader) error {
	it, err := r.over(kindTime)
	if err != nil {
		return err
	}
	sc.classes = []*timeClass{} // not nil, even if there are none
	at, descending := sc.search.wanted().least, sc.search.plan.Order == oncelog.ByTimeDescending
	return timeClasses(it, func(class uint8) error {
		// In a descending query, ^at is the latest wanted instant. Entries that begin after it can't match,
		// however wide they are.
		key := timeKey(class, ^at, math.MaxUint64)
		if !descending {
			key = openAt(class, at)
		}
		sc.classes = append(sc.classes, &timeClass{class: class, descending: descending, key: key})
		return nil
	})
}

// nearest returns the class whose next entry has the first key. It returns nil if no entry can
// contain a wanted key.
func (sc *timeScan) nearest(r *reader) (*timeClass, error) {
	var best *timeClass
	var least instant
	end := sc.search.wanted().greatest
	for _, class := range sc.classes {
		if err := class.fill(r); err != nil {
			return nil, err
		}
		// The next entry's own span can't rule out a class: in a descending query, a wider one may follow it.
		if len(class.ahead) == 0 || class.reach() > end {
			continue
		}
		if at := class.directed(class.ahead[0].span).least; best == nil || at < least {
			best, least = class, at
		}
	}
	return best, nil
}

// fill reads the next entries if none are left.
func (c *timeClass) fill(r *reader) error {
	if len(c.ahead) > 0 || c.key == nil {
		return nil
	}
	it, err := r.over(kindTime)
	if err != nil {
		return err
	}
	var ok bool
	step := it.Next
	if c.descending {
		step = it.Prev
		ok = it.SeekLT(c.key)
	} else {
		ok = it.SeekGE(c.key)
	}
	c.key = nil
	for ; ok && it.Key()[1] == c.class; ok = step() {
		r.visits++
		if len(c.ahead) == entriesAhead {
			c.key = slices.Clone(it.Key())
			if c.descending {
				c.key = append(c.key, 0) // SeekLT finds the entry itself
			}
			break
		}
		e, err := currentTimeEntry(it)
		if err != nil {
			return err
		}
		c.ahead = append(c.ahead, e)
	}
	return it.Error()
}

// reach returns the first instant, in the direction of the query, that the next entry or any later
// entry can contain. In a descending query, entries are sorted by their start, so a later entry may
// end later, but only by the width of the class.
func (c *timeClass) reach() instant {
	least := c.ahead[0].least
	if !c.descending {
		return least
	}
	// min keeps the sum from wrapping around.
	return ^(least + min(^least, classWidth(c.class)))
}

// directed converts a span to the direction of the query.
func (c *timeClass) directed(s span) span {
	if c.descending {
		return span{^s.greatest, ^s.least}
	}
	return s
}
