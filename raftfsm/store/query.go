package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// LastID returns the id of the newest event that readers can see.
func (s *Store) LastID() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.applied.Unique
}

// Events returns the stored events that q selects, in q's order. It doesn't return events that are
// stored after the iteration has started. It holds only a few blocks in memory, regardless of the
// number of events. The caller may keep the records. An iteration can continue across a
// [Store.Swap].
//
// If the iteration fails, the last element is a zero Record with the error. The error may be an
// [oncelog.ErrCorrupt], [oncelog.ErrClosed] or the reason why ctx ended.
//
// A query with conditions or searches can read for a long time without a match. If the deadline of
// ctx passes, its error is an [*oncelog.UnfinishedError] that tells where to continue. That place is
// always beyond the query's start, even if reaching it takes until after the deadline. If a
// condition can't be parsed, the error is an [oncelog.ErrInvalidQuery].
//
// Erased events are left out, and never count as missing.
//
// Events that retention has removed are left out. But if an event is missing at q.Whole or later,
// or is removed before the iteration reaches it, the error is an [*oncelog.TrimmedError]. Only q's
// topics and event_id determine whether an event is missing.
//
// Sorting by time takes long if the timestamps aren't sorted at all. Only two such queries run at
// the same time, and others wait. They also wait while retention rewrites blocks.
func (s *Store) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return s.PacedEvents(ctx, q, unpaced)
}

// PacedEvents is like [Store.Events], but a query that reads far more than it returns does that in steps
// that pace allows. Any other query is limited by how fast its caller takes the events.
func (s *Store) PacedEvents(ctx context.Context, q oncelog.Query, pace Pace) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		visit := func(r oncelog.Record) bool { return yield(r, nil) }
		var err error
		if q.Order.IsByTime() {
			err = s.eventsByTime(ctx, q, pace, visit)
		} else {
			_, err = s.read(ctx, q, pace, func() bool { return false }, visit)
		}
		if err != nil {
			yield(oncelog.Record{}, err)
		}
	}
}

// Read calls visit with the events that [Store.Events] would return, until visit returns false or
// isOver returns true. It returns the position that it has reached: a query that continues after it
// misses nothing. Every call makes progress, whatever isOver returns. q must not sort by time, and
// the position is only valid for ascending ids.
func (s *Store) Read(
	ctx context.Context, q oncelog.Query, isOver func() bool, visit func(oncelog.Record) (more bool),
) (reached uint64, err error) {
	return s.read(ctx, q, unpaced, isOver, visit)
}

func (s *Store) read(
	ctx context.Context, q oncelog.Query, pace Pace, isOver func() bool, visit func(oncelog.Record) (more bool),
) (reached uint64, err error) {
	end := max(q.After, min(s.LastID(), q.Before-1)) // if Before is 0, Before-1 is the highest id
	reached = q.After
	w, err := s.planQuery(q, nil)
	left := cmp.Or(q.Limit, math.MaxInt)
	var examined oncelog.Moment // in either direction
	c := new(chunk)
	for left > 0 && err == nil && w.scan != nil {
		if err := interruption(ctx, &q, examined); err != nil {
			return reached, err
		}
		if w.horizon != s.currentHorizon() {
			w, err = s.planQuery(w.rest())
			continue
		}
		// The first chunk doesn't wait, so a reader that is up to date never queues behind scans.
		readErr := pace.stepIf(ctx, c.isSparse, func() (err error) {
			c = &chunk{plan: &w, limit: left, lookups: w.scan.values.lookups}
			return s.readChunk(c)
		})
		if errors.Is(readErr, errRemoved) || w.horizon != s.currentHorizon() {
			// Some blocks may already have lost their events. Or a descending scan continued below
			// lo, and reached a block that was deleted after the scan had found it in an index.
			w, err = s.planQuery(w.rest())
			continue
		}
		if readErr != nil {
			return reached, readErr
		}
		if c.seen == 0 {
			break
		}
		for i := range c.found {
			r := c.found[i].event()
			if left--; !visit(r) || left == 0 {
				return r.ID, nil
			}
		}
		if w.reached = c.reached; w.reached > q.After {
			examined.ID = min(w.reached, w.hi)
		}
		if last := min(c.reached, w.hi); last > reached { // else the block ends before the query begins
			reached = last
			if isOver() {
				return reached, nil
			}
		}
	}
	if err != nil {
		return reached, err
	}
	return max(end, reached), nil // events may have been stored since end was set
}

// interruption returns the error with which a query ends because of ctx, or nil if it continues.
// examined is the last event that it has examined, or zero.
func interruption(ctx context.Context, q *oncelog.Query, examined oncelog.Moment) error {
	cause := context.Cause(ctx)
	switch {
	case cause == nil || !q.IsFiltered() || !errors.Is(cause, context.DeadlineExceeded):
		return cause
	case examined.ID == 0:
		return nil // otherwise the caller would repeat the same query forever
	}
	return &oncelog.UnfinishedError{Reached: examined, Cause: cause}
}

// plan is a query together with the scan that finds its blocks.
type plan struct {
	oncelog.Query
	// lo and hi are the first and the last id that may match.
	lo, hi uint64
	// times is the span of the timestamps that may match.
	times span
	// topics contains the ids of the topics that may match. open means that there are too many
	// topics to look them up one by one.
	topics []uint32
	open   bool
	// scan is nil if nothing can match. byKey means that the dedup index has found all of its events.
	scan  *blockScan
	byKey bool
	// filter is nil unless the query has conditions or searches. event is its buffer.
	filter *query.Filter
	event  *query.Event
	// store and horizon determine which events are removed or erased.
	store   *Store
	horizon *horizon
	// reached is the last event that was examined, in the direction of the query, or 0.
	reached uint64
}

// planQuery fixes the last id that the query may return, and chooses the index that has to read the
// least. It returns an [*oncelog.TrimmedError] if events that the query selects are missing, but
// were still there at the horizon accepted; see checkGap.
func (s *Store) planQuery(q oncelog.Query, accepted *horizon) (w plan, err error) {
	w = plan{Query: q, times: timesOf(&q), store: s}
	if q.IsFiltered() {
		if w.filter, err = query.NewFilter(q.Where, q.Search); err != nil {
			return w, err
		}
		w.event = new(query.Event)
	}
	s.stateMu.RLock()
	w.lo, w.hi, w.horizon = s.horizon.first, s.applied.Unique, s.horizon
	// This uses the same lock as hi, so that events of a new topic aren't missed.
	w.topics = s.selectTopics(q)
	w.open = len(q.Topics) == 0 && (q.Allowed == nil || len(w.topics) > manyTopics)
	if q.Whole > 0 || accepted != nil {
		err = s.checkGap(&w, accepted)
	}
	if !w.open {
		w.lo, w.hi = s.keptOf(w.topics)
	}
	s.stateMu.RUnlock()
	if err != nil && q.EventID != "" {
		err = s.confirmGap(&w, accepted, err)
	}
	if err != nil {
		return w, err
	}
	if q.Before > 0 {
		w.hi = min(w.hi, q.Before-1)
	}
	w.lo = max(w.lo, q.After+1)
	if q.After >= w.hi || w.lo > w.hi || !w.open && len(w.topics) == 0 || w.times.least > w.times.greatest {
		return w, nil
	}
	w.scan = newBlockScan(w.lo, w.hi, q.Order == oncelog.ByIDDescending)
	w.scan.long = w.isSearch()
	switch {
	case q.EventID != "" && uint64(len(w.topics)) <= w.hi-w.lo+1: // otherwise it's less work to read the events
		ids, err := s.findIDs(w.topics, q.EventID)
		if err != nil {
			return w, err
		}
		w.scan.readOnly(ids)
		w.byKey = true
	case !w.open:
		w.scan.index = topicIndex{w.topics, w.times}.find
	case w.times != always:
		w.scan.index = w.times.findBlocks
	}
	w.scan.values = newIndexCursor(&w, q.Where)
	return w, nil
}

// isSearch reports whether the query selects by something that no index has.
func (w *plan) isSearch() bool { return w.filter != nil || w.Source != "" }

// timesOf returns the span of time that a query selects. If the span ends before it begins, no
// event matches.
func timesOf(q *oncelog.Query) span {
	times := always
	if !q.Since.IsZero() {
		times.least = instantOf(q.Since)
	}
	if !q.Until.IsZero() {
		end := instantOf(q.Until)
		if end == 0 {
			return span{1, 0}
		}
		times.greatest = end - 1
	}
	if !q.From.Timestamp.IsZero() {
		switch from := instantOf(q.From.Timestamp); q.Order {
		case oncelog.ByTime:
			times.least = max(times.least, from)
		case oncelog.ByTimeDescending:
			times.greatest = min(times.greatest, from)
		case oncelog.ByID, oncelog.ByIDDescending:
		}
	}
	return times
}

// selectTopics returns the ids of the topics in q that exist and are allowed, without duplicates.
// For an event_id without a topic, it returns all allowed topics.
func (s *Store) selectTopics(q oncelog.Query) []uint32 {
	var ids []uint32
	switch {
	case len(q.Topics) > 0:
		for _, name := range q.Topics {
			if id, ok := s.topicIDs[name]; ok && (q.Allowed == nil || q.Allowed.Match(name)) {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		ids = slices.Compact(ids)
	case q.Allowed != nil:
		ids = s.allowed.find(q.Allowed, s.topics)
	case q.EventID != "":
		for id := range s.topics {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}

// keptOf returns the ids of the first and the last event of the topics. last is 0 if they have no
// events.
func (s *Store) keptOf(topics []uint32) (first, last uint64) {
	first = math.MaxUint64
	for _, id := range topics {
		if t := &s.topics[id]; t.first != 0 {
			first, last = min(first, t.first), max(last, t.last)
		}
	}
	return first, last
}

// match reports whether the query selects an event.
func (w *plan) match(id uint64, r rawRecord) bool {
	if !w.matchNames(r) || !w.matchTopic(r) || !w.times.has(r.instant()) || w.isRemoved(id, r) {
		return false
	}
	if w.horizon.erased.Has(id) || r.isBlank() { // it can be blank if the horizon is out of date
		return false
	}
	if w.filter == nil {
		return true
	}
	r.view(id, w.event)
	return w.filter.Match(w.event)
}

// matchNames reports whether the query selects a record's event_id and source.
func (w *plan) matchNames(r rawRecord) bool {
	return (w.EventID == "" || string(r.eventID()) == w.EventID) && (w.Source == "" || string(r.source()) == w.Source)
}

func (w *plan) hasAllTopics() bool { return len(w.Topics) == 0 && w.Allowed == nil }

// hasTopic reports whether the query selects the topic with this id.
func (w *plan) hasTopic(id uint32) bool {
	_, found := slices.BinarySearch(w.topics, id)
	return found || w.hasAllTopics()
}

// matchTopic reports whether the query selects a record's topic.
func (w *plan) matchTopic(r rawRecord) bool {
	if len(w.Topics) > 0 && !slices.ContainsFunc(w.Topics, func(t string) bool { return string(r.topic()) == t }) {
		return false
	}
	return w.Allowed == nil || w.Allowed.Match(string(r.topic()))
}

const (
	// chunkBytes is how many bytes of records a query reads before it unlocks genMu. It may exceed
	// this limit by one block.
	chunkBytes = 64 << 10
	// sparseBytes is how much a search reads for a chunk, unless it finds chunkBytes earlier. Each chunk
	// needs a new iterator, and may have to wait for its turn.
	sparseBytes = 1 << 20
)

// chunk is the part of a query's result that is read while genMu is locked once.
type chunk struct {
	plan *plan
	// limit is the maximum number of events in found.
	limit int
	found []foundRecord
	// seen is the size of the blocks that were read. It's 0 at the end of the query.
	// kept is the size of the records that were copied.
	seen, kept int
	// lookups is the count of the plan's [indexCursor] before the chunk.
	lookups int
	// isSparse means that a search has read sparseBytes, and found little.
	isSparse bool
	// reached is the last event that was examined.
	reached uint64
}

// readChunk fills an empty chunk with the next events of its query.
func (s *Store) readChunk(c *chunk) error {
	gen, err := s.borrow()
	if err != nil {
		return err
	}
	defer s.genMu.RUnlock()
	return (&reader{gen: gen}).read(c.plan.scan, c.visit)
}

// visit copies the selected records of a block. If most records are selected, it copies all of the
// block's records together.
func (c *chunk) visit(b block) (enough bool) {
	c.seen += b.size()
	c.reached = b.last()
	if c.plan.Order == oncelog.ByIDDescending {
		c.reached = b.first
	}
	var places []int
	for i := range c.plan.matches(b) {
		if places = append(places, i); len(c.found)+len(places) == c.limit {
			break
		}
	}
	most := 2*len(places) > b.len()
	if most {
		b.records = slices.Clone(b.records)
	}
	c.found = slices.Grow(c.found, len(places))
	for _, i := range places {
		f := b.at(i)
		if !most {
			f.raw = slices.Clone(f.raw)
		}
		c.found, c.kept = append(c.found, f), c.kept+len(f.raw)
	}
	switch {
	case len(c.found) == c.limit:
		return true
	case !c.plan.isSearch():
		return c.seen >= chunkBytes
	}
	c.isSparse = c.seen >= sparseBytes || c.plan.scan.values.lookups-c.lookups >= stepLookups
	return c.isSparse || c.kept >= chunkBytes
}

// matches returns the indexes of the block's selected records in the query's order.
func (w *plan) matches(b block) iter.Seq[int] {
	return func(yield func(int) bool) {
		first, last := max(b.first, w.lo), min(b.last(), w.hi)
		descending, known := w.Order == oncelog.ByIDDescending, &w.scan.values.current
		id, step := first, uint64(1)
		if descending {
			id, step = last, -step
		}
		for id = known.seek(id, descending); first <= id && id <= last; id = known.seek(id+step, descending) {
			i := int(id - b.first)
			if r := b.record(i); len(r) > 0 && w.match(id, r) && !yield(i) {
				return
			}
		}
	}
}

// foundRecord is a record with its id and processed_at, which its block stores.
type foundRecord struct {
	raw         rawRecord
	id          uint64
	processedAt int64
}

// at returns the i-th record. It shares memory with the block.
func (b *block) at(i int) foundRecord {
	return foundRecord{raw: b.record(i), id: b.first + uint64(i), processedAt: b.processedAt}
}

// event decodes the record. The payload shares memory with the record. The names are copied as one
// string.
func (f *foundRecord) event() oncelog.Record {
	topic, eventID, source := f.raw.ends()
	names := string(f.raw[:source])
	return oncelog.Record{
		ID: f.id,
		Event: oncelog.Event{
			Topic:     names[recordHeader:topic],
			EventID:   names[topic:eventID],
			Source:    names[eventID:source],
			Timestamp: time.Unix(0, f.raw.timestamp()).UTC(),
			Payload:   []byte(f.raw[source:]),
		},
		ProcessedAt: time.Unix(0, f.processedAt).UTC(),
	}
}

// scan finds the blocks that a query needs, in the query's order.
type scan interface {
	// next returns the next block, or a block without events at the end.
	next(r *reader) (block, error)
}

// reader reads blocks and indexes of one generation.
type reader struct {
	gen *generation
	// it reads the keys of kind. It's nil until it's needed.
	it   *pebble.Iterator
	kind byte
	// first and last are the ids of the events in the iterator's current block, or 0.
	first, last uint64
	// value holds the memory of the last block that blockAt has read from Pebble.
	value io.Closer
}

// read calls visit with the next blocks of a scan until visit returns true. The next call continues
// after that block. A block is valid until visit returns.
func (r *reader) read(c scan, visit func(block) (enough bool)) (err error) {
	defer func() { err = r.close(err) }()
	for {
		b, err := c.next(r)
		if err != nil || b.len() == 0 || visit(b) {
			return err
		}
	}
}

// close frees the reader's resources. It returns err, or its own error if err is nil.
func (r *reader) close(err error) error {
	err = cmp.Or(err, r.free())
	if r.it != nil {
		err = cmp.Or(err, r.it.Close())
		r.it = nil
	}
	return readError(err)
}

func (r *reader) free() (err error) {
	if r.value != nil {
		err, r.value = r.value.Close(), nil
	}
	return err
}

// over returns an iterator over the keys of a kind. The iterator shows the keys as they were at the
// first call, and is valid until a call with another kind.
func (r *reader) over(kind byte) (it *pebble.Iterator, err error) {
	if r.kind == kind {
		return r.it, nil
	}
	if err := r.close(nil); err != nil {
		return nil, err
	}
	r.kind, r.first, r.last = kind, 0, 0
	r.it, err = r.gen.db.NewIter(keysOf(kind))
	return r.it, err
}

// block returns the block that contains the event. It's valid until the reader is used again.
func (r *reader) block(id uint64) (b block, err error) {
	if b, err := r.newest(id); err != nil || b.len() > 0 {
		return b, err
	}
	return r.iterated(id)
}

// nearIDs is the distance up to which stepping from block to block is cheaper than a seek or a Get.
// That matters for events that were published one at a time, because each has its own block.
const nearIDs = 16

// iterated is block without a look at the newest blocks in memory.
func (r *reader) iterated(id uint64) (b block, err error) {
	it, err := r.over(kindBlock)
	if err != nil {
		return block{}, err
	}
	for {
		var ok, sought bool
		switch {
		case r.last != 0 && id > r.last && id-r.last <= nearIDs:
			ok = it.Next()
		case id < r.first && r.first-id <= nearIDs:
			ok = it.Prev()
		default:
			ok, sought = it.SeekLT(blockKey(id+1)), true
		}
		if !ok {
			r.first, r.last = 0, 0
			return block{}, cmp.Or(it.Error(), r.gen.missing(id))
		}
		if b, err = currentBlock(it); err != nil {
			return block{}, err
		}
		// If the iterator has passed id, the next step would only lead back.
		passed := sought || (b.first > id) != (r.first > id)
		if r.first, r.last = b.first, b.last(); b.has(id) {
			return b, nil
		}
		if passed {
			return block{}, r.gen.missing(id)
		}
	}
}

// blockAt returns the block that begins with the event first. It's cheaper than block, because
// Pebble doesn't read any other keys.
func (r *reader) blockAt(first uint64) (b block, err error) {
	if err := r.free(); err != nil {
		return b, err
	}
	if b, err := r.newest(first); err != nil || b.len() > 0 {
		return b, err
	}
	value, closer, err := r.gen.db.Get(blockKey(first))
	if errors.Is(err, pebble.ErrNotFound) {
		err = r.gen.missing(first)
	}
	if err == nil {
		r.value = closer
		b, err = decodeBlock(first, value)
	}
	return b, err
}

// visitBlock calls visit with the block that contains the event.
func (g *generation) visitBlock(id uint64, visit func(block)) error {
	r := reader{gen: g}
	b, err := r.block(id)
	if err == nil {
		visit(b)
	}
	return r.close(err)
}

// missing returns the error for an event that isn't in any block. If the event's block was deleted,
// that's errRemoved.
func (g *generation) missing(id uint64) error {
	if id < g.floor.Load() {
		return errRemoved
	}
	return missing(id)
}

func missing(id uint64) error {
	return fmt.Errorf("%w: event %d is in no block", oncelog.ErrCorrupt, id)
}

const (
	// fewBlocks is how many blocks a scan first gets from its index. Most queries need only one.
	fewBlocks = 4
	// manyBlocks is the maximum number of blocks that a scan gets from its index at a time.
	manyBlocks = 1 << 11
)

// blockScan reads the blocks that an index has found, sorted by id. It gets a few blocks from the
// index first, and then twice as many each time.
type blockScan struct {
	// at is the event from which the scan continues, up to hi, or down to lo if it's descending.
	at, lo, hi uint64
	descending bool
	// long means that the scan may read many blocks for each match, so an iterator pays off.
	long bool
	// begun is set after the first block. In an ascending scan, no block that begins before at is
	// needed after that.
	begun bool
	// values takes the place of index wherever the field index knows the candidates.
	values indexCursor
	// index calls add for the next blocks.
	index func(r *reader, c *blockScan) error
	// ahead contains an event of each of the next blocks, in the scan's order. It has at most most
	// elements. If firsts is set, they are the first events of their blocks.
	ahead  []uint64
	most   int
	firsts bool
}

func newBlockScan(lo, hi uint64, descending bool) *blockScan {
	c := &blockScan{at: lo, lo: lo, hi: hi, descending: descending, index: everyBlock, most: fewBlocks}
	if descending {
		c.at = hi
	}
	return c
}

// readOnly limits the scan to the blocks that contain the given events.
func (c *blockScan) readOnly(ids []uint64) {
	c.most = len(ids)
	for _, id := range ids {
		if c.lo <= id && id <= c.hi {
			c.add(id)
		}
	}
	c.index = func(*reader, *blockScan) error { return nil }
}

func (c *blockScan) next(r *reader) (b block, err error) {
	from := c.at
	c.at = c.values.skip(c.at, c.lo, c.hi, c.descending)
	switch first := c.values.current.candidates.blockOf(c.at); {
	case c.at < c.lo || c.at > c.hi:
	case first != 0:
		b, err = r.blockAt(first)
	case c.at != from || c.values.current.isIndexed:
		// A skip can end in the middle of a block, which index would miss. So that block is read even
		// where the field index ends.
		b, err = r.block(c.at)
	default:
		b, err = c.nextOfIndex(r)
	}
	if err != nil || b.len() == 0 {
		c.at = 0 // the end
		return block{}, err
	}
	c.begun = true
	if c.descending {
		c.at = b.first - 1
	} else {
		c.at = max(c.at, b.last()+1) // the first block may end before at
	}
	for len(c.ahead) > 0 && c.compare(c.ahead[0], c.at) < 0 {
		c.ahead = c.ahead[1:]
	}
	return b, nil
}

// nextOfIndex returns the first block of ahead, which it refills if necessary.
func (c *blockScan) nextOfIndex(r *reader) (block, error) {
	if len(c.ahead) == 0 {
		if c.begun {
			c.most = min(2*c.most, manyBlocks)
		}
		if err := c.index(r, c); err != nil || len(c.ahead) == 0 {
			return block{}, err
		}
	}
	if distance := max(c.at, c.ahead[0]) - min(c.at, c.ahead[0]); c.firsts && (!c.long || distance >= nearIDs) {
		return r.blockAt(c.ahead[0])
	}
	return r.block(c.ahead[0])
}

// compare sorts ids in the scan's order.
func (c *blockScan) compare(a, b uint64) int {
	if c.descending {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// add adds the block with an event to the next blocks. It returns false if there are enough blocks
// before this one.
func (c *blockScan) add(id uint64) (more bool) {
	i, found := slices.BinarySearchFunc(c.ahead, id, c.compare)
	if found || i == c.most {
		return found
	}
	c.ahead = slices.Insert(c.ahead[:min(len(c.ahead), c.most-1)], i, id)
	return true
}

// everyBlock is the index of a scan that reads all blocks. The ids of consecutive blocks have no
// gaps: a gap means that data is corrupted.
func everyBlock(_ *reader, c *blockScan) error {
	c.firsts = c.begun && !c.descending
	c.add(c.at)
	return nil
}

// findIDs looks up an event_id in the dedup index for each of the topics. The result may include
// another event whose event_id has the same hash.
func (s *Store) findIDs(topics []uint32, eventID string) ([]uint64, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	var ids []uint64
	key := make([]byte, dedupKeyLen)
	for _, topic := range topics {
		newDedupKey(topic, []byte(eventID)).put(key)
		value, closer, err := gen.db.Get(key)
		if errors.Is(err, pebble.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, readError(err)
		}
		v, err := parseStored(value)
		if err = errors.Join(err, closer.Close()); err != nil {
			return nil, err
		}
		if !v.isRefused() {
			ids = append(ids, v.id)
		}
	}
	return ids, nil
}

// topicIndex finds the blocks in which the topics have events of a span of time.
type topicIndex struct {
	topics []uint32
	times  span
}

// find is the index of a scan.
func (x topicIndex) find(r *reader, c *blockScan) error {
	c.firsts = true
	if x.times == always && r.addNewest(c) {
		return nil
	}
	if !c.begun && !c.descending {
		// The scan may begin in the middle of a block. Only the last block up to there can contain
		// that event, and most queries need no other block.
		start := blockScan{at: c.at, lo: c.at, hi: c.hi, descending: true, most: 1}
		if err := x.find(r, &start); err != nil || len(start.ahead) > 0 {
			c.ahead = start.ahead
			return err
		}
	}
	it, err := r.over(kindTopic)
	for i := 0; i < len(x.topics) && err == nil; i++ {
		err = x.findOne(it, x.topics[i], r.gen.floor.Load(), c)
	}
	return err
}

// findOne finds the blocks of one topic. Blocks below floor were deleted, but may still have
// entries.
func (x topicIndex) findOne(it *pebble.Iterator, topic uint32, floor uint64, c *blockScan) error {
	ok, step := false, it.Next
	if c.descending {
		ok, step = it.SeekLT(topicKey(topic, c.at+1)), it.Prev
	} else {
		ok = it.SeekGE(topicKey(topic, c.at))
	}
	for ; ok; ok = step() {
		found, first, err := parseTopicKey(it.Key())
		if err != nil || found != topic || first > c.hi {
			return err
		}
		wanted := first >= floor
		if wanted && x.times != always {
			e, err := currentTopicEntry(it)
			if err != nil {
				return err
			}
			wanted = e.overlaps(x.times)
		}
		if wanted && !c.add(first) || c.descending && first <= c.lo {
			return nil
		}
	}
	return it.Error()
}

const (
	// manyTopics is the maximum number of topics, selected by patterns, for which a query uses the
	// topic index. With more topics, it's faster to read all events and skip the others.
	manyTopics = 1000
	// keptPatterns is how many different lists of patterns are remembered, and keptTopics how many
	// topics for all of them, which takes 16 MiB.
	keptPatterns = 1000
	keptTopics   = 4 << 20
)

// allowedTopics remembers which topics match a reader's patterns. So each topic is compared with
// the patterns once, and not in each query.
type allowedTopics struct {
	// mu guards the other fields. byPatterns maps a query's joined patterns to their topics. kept
	// is the number of topics in it.
	mu         sync.Mutex
	byPatterns map[string]*patternTopics
	kept       int
}

type patternTopics struct {
	// seen is how many topics have been compared. Topics are never removed.
	seen int
	ids  []uint32
}

// find returns the ids of the topics that the patterns select, in ascending order.
func (a *allowedTopics) find(patterns oncelog.TopicPatterns, topics []topic) []uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := strings.Join(patterns, "\x00")
	known := a.byPatterns[key]
	if known == nil {
		if a.byPatterns == nil || len(a.byPatterns) >= keptPatterns || a.kept >= keptTopics {
			a.byPatterns, a.kept = make(map[string]*patternTopics), 0
		}
		known = new(patternTopics)
		a.byPatterns[key] = known
	}
	before := len(known.ids)
	for ; known.seen < len(topics); known.seen++ {
		if patterns.Match(topics[known.seen].name) {
			known.ids = append(known.ids, uint32(known.seen))
		}
	}
	a.kept += len(known.ids) - before
	return known.ids[:len(known.ids):len(known.ids)]
}
