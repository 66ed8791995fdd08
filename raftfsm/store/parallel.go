package store

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// partEvents is how many ids a worker of a parallel scan takes at a time. Workers that take
	// small parts in turn finish together, even if the matching events are all in one place.
	partEvents = 1 << 15
	// stepBytes is about how much work a parallel scan does while genMu is locked once, which is 1 to
	// 3 ms. Finding a block costs as much as reading blockCost bytes.
	stepBytes = 2 << 20
	blockCost = 512
	// askBytes is how much work a worker does before it asks again whether its fold is full.
	askBytes = 8 << 10
)

// stepIf calls step at this pace if isPaced is set, and otherwise immediately. It also calls step if the
// deadline passes during the wait, because a late search must still make progress: see [interruption].
func stepIf(ctx context.Context, p Pace, isPaced bool, step func() error) error {
	if !isPaced {
		return step()
	}
	begun := false
	err := p(ctx, func() error {
		begun = true
		return step()
	})
	if !begun && errors.Is(err, context.DeadlineExceeded) {
		return step()
	}
	return err
}

// Fold receives the events of a [ScanWorker].
type Fold interface {
	// Add must not keep the event's bytes, and must not call the store.
	Add(e *eval.Event)
	// Full ends a step early, at the end of a block. If blocks are small, it's only called after several.
	Full() bool
}

// ParallelScan divides the events that a query selects among workers, which read them in place and
// in no particular order. Together they see one state of the store: exactly the events that it had
// when the scan was created. If retention or a purge deletes one of them too early, a worker fails
// with an [oncelog.ErrUnavailable].
type ParallelScan struct {
	// Removed is how many events retention had removed from the query's topics. Topics whose last
	// removed event is at or before the query's After don't count.
	Removed uint64

	plan plan
	// fields has what the folds read, if wantsColumns is set.
	fields       []eval.Field
	wantsColumns bool
	// values is the cursor that each worker starts with.
	values indexCursor
	// wanted has the blocks to read wherever values knows no candidates. It's nil for all blocks.
	wanted *blockSet
	// unsearched is the query, if the scan only does without the topic or time index because it has columns.
	unsearched *oncelog.Query
	// tables contains the files that the workers try first.
	tables []view.Table
	// taken is how many parts the workers have taken.
	taken  atomic.Uint64
	erased atomic.Uint64
	parsed atomic.Uint64
}

// Parsed returns about how many events the workers have read from blocks.
func (c *ParallelScan) Parsed() uint64 { return c.parsed.Load() }

// Erased returns how many erased events the query's topics, ids and times select, except those that
// retention has removed. It's complete when all workers are done.
func (c *ParallelScan) Erased() uint64 { return c.erased.Load() }

// NewParallelScan prepares a scan. It ignores q's Search, Order, From and Limit. The caller must also check
// q's Where, which only lets the scan skip events with the help of [Options.Index]. If q.Whole
// is set, the error may be an [*oncelog.TrimmedError], as in [Store.Events].
func (s *Store) NewParallelScan(ctx context.Context, q oncelog.Query, pace Pace) (*ParallelScan, error) {
	c := new(ParallelScan)
	return c, c.prepare(ctx, s, q, pace)
}

func (c *ParallelScan) prepare(ctx context.Context, s *Store, q oncelog.Query, pace Pace) error {
	index, err := c.begin(s, q)
	if err != nil {
		return err
	}
	if index != nil {
		if err := c.findBlocks(ctx, index, q, pace); err != nil {
			return err
		}
	}
	return c.settle()
}

// findBlocks reads the topic or time index, unless the field index or the columns are faster without it.
func (c *ParallelScan) findBlocks(ctx context.Context, index *blockSearch, q oncelog.Query, pace Pace) error {
	v, err := c.values.survey(ctx, pace, c.plan.lo, c.plan.hi)
	if err != nil {
		return err
	}
	// Retention deletes the index's files together with the old blocks, which the workers would then miss.
	c.plan.lo = v.first
	files := v.whole + v.partial
	switch {
	case !v.coversNearlyAll:
		return c.beginWithIndex(ctx, c.plan.store, q, pace)
	// Reading the topic or time index takes longer with every event of other customers.
	case files == 0 && len(c.values.required) > 0, c.plan.lo > c.plan.hi:
		return nil
	// A span that encloses several files isn't narrow, so the time index would rule out little.
	case v.whole <= 1 || index.walk.kind == kindTopic:
		c.wanted, err = index.findQuickly(ctx, pace, (files+1)*entriesPerFile)
	}
	if c.wanted == nil {
		c.unsearched = &q
	}
	return err
}

// ExpectBlocks prepares the scan for workers that can't use its columns. Without the topic or time index, they would
// read far too many blocks. Call it before the first worker is created: the scan may then see a newer state.
func (c *ParallelScan) ExpectBlocks(ctx context.Context, pace Pace) error {
	if c.unsearched == nil {
		return nil
	}
	if err := c.beginWithIndex(ctx, c.plan.store, *c.unsearched, pace); err != nil {
		return err
	}
	c.unsearched = nil
	return c.settle()
}

// settle decides how the workers read the scan's ids.
func (c *ParallelScan) settle() (err error) {
	c.narrow()
	// A scan of columns has long parts, which would keep the workers from sharing the blocks.
	if c.values.columns != nil && len(c.filesWithColumns()) == 0 {
		c.values.columns = nil
		c.values.current = stretch{}
	}
	c.tables = nil
	if c.plan.hi >= c.plan.lo+cachedIDs {
		c.tables, err = c.plan.store.blockTables(c.plan.lo, c.plan.hi)
	}
	return err
}

// narrow limits the scan's ids to the wanted blocks, so that its parts and tables don't grow with the log.
func (c *ParallelScan) narrow() {
	if c.wanted == nil {
		return
	}
	p := &c.plan
	p.hi = min(p.hi, c.wanted.greatest+layout.MaxBlockEvents)
	// If nothing is wanted, lo ends up just beyond hi, and such a range has no parts.
	p.lo = min(max(p.lo, c.wanted.least), p.hi+1)
}

// beginWithIndex repeats begin, and then reads the index.
func (c *ParallelScan) beginWithIndex(ctx context.Context, s *Store, q oncelog.Query, pace Pace) error {
	// The index is read in steps. With a turn, retention can't replace entries between them, but it
	// may have done so during the wait.
	if err := s.rewrites.AwaitTurn(ctx); err != nil {
		return err
	}
	defer s.rewrites.EndTurn()
	newest := s.LastID() // before the plan, so that the search covers at least these events
	index, err := c.begin(s, q)
	if err != nil || index == nil {
		return err
	}
	c.wanted, err = index.findAll(ctx, pace, math.MaxUint64)
	if err != nil || c.plan.horizon == s.currentHorizon() {
		return err
	}
	// Retention may have deleted entries before the search reached them. But the search has found all blocks
	// that are still kept, so the scan can adopt the new horizon. It must then include the newer events too,
	// or it could see an erasure without an event that was stored before it.
	if _, err := c.begin(s, q); err != nil {
		return err
	}
	c.wanted = c.wanted.extended(newest+1, c.plan.hi)
	return nil
}

// begin fixes the state that the scan sees. It returns the index that is worth reading, or nil.
func (c *ParallelScan) begin(s *Store, q oncelog.Query) (index *blockSearch, err error) {
	p, where := &c.plan, q.Where
	q.Where = nil
	q.Search = nil
	q.Order = oncelog.ByID
	rewrites := s.rewrites.Count() // before anything is read
	// If a trim comes between the plan and the count, its events would be both scanned and reported as
	// removed. So try again until both have seen the same horizon.
	for counted := false; !counted; {
		if *p, err = s.planQuery(q, nil); err != nil {
			return nil, err
		}
		c.Removed, counted = p.countRemoved()
	}
	// Erased events count whatever their event_id was, so the scan has to find all of them.
	p.byKey = p.byKey && len(p.horizon.Erased.Within(p.lo, p.hi)) == 0
	switch {
	case p.scan == nil || p.byKey && len(p.scan.ahead) == 0:
		// This empty range has no parts, so the workers end without touching a block.
		p.lo = 1
		p.hi = 0
	case p.byKey:
		p.lo = p.scan.ahead[0]
		p.hi = p.scan.ahead[len(p.scan.ahead)-1]
		// If several topics have the event_id, most of the log may lie between their events.
		c.wanted = newBlockSet(p.lo, p.hi)
		for _, id := range p.scan.ahead {
			c.wanted.add(id)
		}
	}
	c.values = newIndexCursor(p, where)
	c.values.useColumns(p, c.neededColumns())
	return newBlockSearch(p, rewrites), nil
}

// countRemoved returns [ParallelScan.Removed]. ok is false if the plan's horizon is out of date.
func (p *plan) countRemoved() (n uint64, ok bool) {
	s := p.store
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for topic := range p.trimmable(s.horizon) {
		if removed := s.topics[topic].Removed; removed.Last > p.After {
			n += removed.Events
		}
	}
	return n, s.horizon == p.horizon
}

// Parts returns the number of parts, which is the most workers that are of use.
func (c *ParallelScan) Parts() uint64 {
	if c.plan.hi < c.plan.lo {
		return 0
	}
	return (c.plan.hi-c.origin())/c.partLength() + 1
}

// origin returns the id where the first part would begin if it were whole.
func (c *ParallelScan) origin() uint64 {
	if c.values.columns == nil {
		return c.plan.lo
	}
	first, _ := c.plan.store.index.Load().rangeOf(c.plan.lo)
	return first
}

// partLength returns how many ids a part has. With the field index, a worker reads only a few blocks of each
// table, so it matters that the workers don't all open the same tables.
func (c *ParallelScan) partLength() uint64 {
	const enoughParts = 32
	// Each worker that opens a file's columns has to look up all their values again.
	if c.values.columns != nil {
		return c.plan.store.opts.indexFileIDs
	}
	if !c.values.isUsed() || c.wanted != nil {
		return partEvents
	}
	return max(partEvents, (c.plan.hi+1-c.plan.lo)/enoughParts)
}

// ScanWorker reads parts of a [ParallelScan] until none is left. Each goroutine needs its own.
type ScanWorker struct {
	scan *ParallelScan
	fold Fold
	// columns is nil if the worker only reads blocks.
	columns *columnWorker
	// onErased is called with each erased event that the worker reads, unless it's nil. Only its position, its
	// topic and its timestamp are sure to be there.
	onErased func(*eval.Event)
	// The worker still has to read the events from at to end, which is where its part ends.
	at, end uint64
	values  indexCursor
	// stretch is the piece of the part that the worker is in. If isErasedCounted is set, the scan has
	// already counted its erased events.
	stretch         stretch
	isErasedCounted bool
	// blockFirst is the first id of the block whose events the fold is getting.
	blockFirst uint64
	// cost is the work of the current step, in the unit of stepBytes.
	cost   int
	tables view.TableReader
	event  eval.Event
	// skipThrough caches the result of [ScanWorker.lastSkipped] for each topic, and topic and
	// through for the latest one.
	skipThrough map[string]uint64
	topic       []byte
	through     uint64
}

// NewWorker returns a worker that adds its events to fold. The caller must close it.
func (c *ParallelScan) NewWorker(fold Fold) *ScanWorker {
	// at starts beyond end, so that the first step takes a part.
	return &ScanWorker{
		scan: c, fold: fold, at: 1, tables: view.NewTableReader(c.tables),
		values: c.values, skipThrough: make(map[string]uint64),
	}
}

// Close closes the worker's files.
func (k *ScanWorker) Close() {
	k.tables.Close()
	k.columns.close()
}

// Step reads events for a few milliseconds, or until the fold is full. It reports whether there may
// be more.
func (k *ScanWorker) Step() (more bool, err error) {
	gen, err := k.scan.plan.store.borrow()
	if err != nil {
		return false, err
	}
	defer k.scan.plan.store.genMu.RUnlock()
	r := view.Reader{DB: gen.blocks}
	err = r.Close(k.readStep(&r))
	if errors.Is(err, view.ErrRemoved) {
		err = view.ErrOvertaken
	}
	return k.at <= k.end || k.scan.taken.Load() < k.scan.Parts(), err
}

// readStep reads the blocks of one step. Unlike [readBlocks], it decodes them all in one place. If each has
// only one event, passing them around would take a sixth of the scan's time.
func (k *ScanWorker) readStep(r *view.Reader) error {
	var b layout.Block
	k.cost = 0
	var parsed uint64
	defer func() { k.scan.parsed.Add(parsed) }()
	for asked := 0; k.cost < stepBytes && k.advance(); {
		if k.readsColumns() {
			k.readColumns()
		} else {
			if err := k.readBlock(r, &b); err != nil {
				return err
			}
			if b.IsRun() {
				if err := k.passRun(r, &b); err != nil {
					return err
				}
				continue
			}
			// Events that are only trimmed are still in their blocks, so most trims do no harm.
			if b.IsRewritten() && k.scan.plan.isOvertaken(r.DB, &b) {
				return view.ErrRemoved
			}
			parsed += b.Last() + 1 - b.First
			k.visit(&b)
			r.Visits++
		}
		if k.cost-asked < askBytes {
			continue
		}
		if k.fold.Full() {
			break
		}
		asked = k.cost
	}
	return nil
}

func (k *ScanWorker) readsColumns() bool { return k.columns != nil && k.stretch.file != nil }

// advance moves to the worker's next event. It returns false at the end of the step.
func (k *ScanWorker) advance() bool {
	for k.at = k.skip(k.at); k.at > k.stretch.last; {
		k.at = k.stretch.last + 1
		// Stretches without candidates have no blocks, so the cost is checked here too. Otherwise, their
		// lookups could keep genMu locked for the whole scan.
		if k.cost >= stepBytes || !k.nextStretch() {
			return false
		}
	}
	return true
}

// readBlock sets b to the block with the worker's next event, from a table if possible.
func (k *ScanWorker) readBlock(r *view.Reader, b *layout.Block) (err error) {
	var first uint64
	if k.stretch.isIndexed {
		first = k.stretch.candidates.blockOf(k.at)
	}
	if k.tables.Find(b, cmp.Or(first, k.at), first != 0) {
		return nil
	}
	if first != 0 {
		*b, err = r.BlockAt(first)
	} else {
		*b, err = r.StoredBlock(k.at)
	}
	return err
}

// skip returns the first event at or after id that the worker has to read, or an id after the stretch.
func (k *ScanWorker) skip(id uint64) uint64 {
	if k.stretch.isIndexed || id > k.stretch.last {
		return k.stretch.next(id)
	}
	// wanted only has the first id of each block, and a stretch or a batch can begin in the middle of one.
	if (id == k.stretch.first || k.readsColumns()) && k.scan.wanted.mayContinueAt(id) {
		return id
	}
	return k.scan.wanted.next(id, k.stretch.last)
}

// nextStretch moves to the next stretch, in the next part if necessary. It returns false if no part is left.
func (k *ScanWorker) nextStretch() bool {
	if k.at > k.end {
		part := k.scan.taken.Add(1) - 1
		if part >= k.scan.Parts() {
			return false
		}
		first := k.scan.origin() + part*k.scan.partLength()
		k.at = max(first, k.scan.plan.lo)
		k.end = min(first+k.scan.partLength()-1, k.scan.plan.hi)
	}
	lookups := k.values.lookups
	k.stretch = *k.values.at(k.at)
	k.stretch.first = k.at
	k.stretch.last = min(k.stretch.last, k.end)
	if k.readsColumns() && k.needsFewEvents() {
		k.stretch.file = nil
	}
	// The lookups are converted to bytes, so that stepLookups of them use up a step.
	k.cost += (k.values.lookups - lookups) * stepBytes / stepLookups
	k.includeErased()
	k.at = k.skip(k.at)
	return true
}

// includeErased makes sure that the stretch's erased events are counted, although the index has no entries
// for them.
func (k *ScanWorker) includeErased() {
	p, s := &k.scan.plan, &k.stretch
	k.isErasedCounted = false
	erased := p.horizon.Erased.Within(s.first, s.last)
	// Without the field index, visit comes across the erased events anyway.
	if !s.isIndexed || len(erased) == 0 || !p.times.Overlaps(s.times) {
		return
	}
	// Only the blocks have the timestamps, but they don't matter if the query selects them all.
	k.isErasedCounted = p.times.Encloses(s.times)
	var selected candidates
	for _, e := range erased {
		// An erased event that retention has removed since is already part of Removed.
		if p.hasTopic(e.Topic) && e.ID > p.horizon.LastRemoved(e.Topic) {
			selected = append(selected, candidate{id: e.ID})
		}
	}
	if k.isErasedCounted {
		k.scan.erased.Add(uint64(len(selected)))
		return
	}
	s.candidates = append(selected, s.candidates...)
	s.candidates.sort()
}

// visit adds the worker's events in a block to the fold. If the block reaches into another stretch, it's read
// again there.
func (k *ScanWorker) visit(b *layout.Block) {
	p, e := &k.scan.plan, &k.event
	anyTopic := p.hasAllTopics()
	erased := p.horizon.Erased.Part(b.First, b.Last())
	k.blockFirst = b.First
	last := min(b.Last(), k.stretch.last)
	for id := k.at; id <= last; id = k.stretch.next(id + 1) {
		r := b.Record(int(id - b.First))
		if len(r) == 0 || !p.times.Has(r.Instant()) {
			continue
		}
		r.View(id, e)
		switch {
		// The event is removed, or has another topic. If the query has all topics, neither can be true beyond
		// the last removed event, which saves the lookup.
		case (!anyTopic || id <= p.horizon.Last) && id <= k.lastSkipped(r.Topic()):
		// This comes before the names, because a purge overwrites them. The count must not depend on whether
		// this node has purged the event yet.
		case erased.Has(id):
			k.countErased()
		case p.matchNames(r):
			k.fold.Add(e)
		}
	}
	k.at = last + 1
	k.cost += b.Size() + blockCost
}

func (k *ScanWorker) countErased() {
	if !k.isErasedCounted {
		k.scan.erased.Add(1)
	}
	if k.onErased != nil {
		k.onErased(&k.event)
	}
}

// lastSkipped returns the id through which the scan skips the events of a topic: the last
// removed event, or the highest id if the topic isn't selected. It saves [plan.match] from comparing
// patterns and locking the store for each event.
func (k *ScanWorker) lastSkipped(topic []byte) uint64 {
	if string(topic) == string(k.topic) {
		return k.through
	}
	k.topic = append(k.topic[:0], topic...)
	var known bool
	k.through, known = k.skipThrough[string(k.topic)]
	if known {
		return k.through
	}
	k.through = math.MaxUint64
	if k.scan.plan.selectsTopic(topic) {
		k.through = k.scan.plan.horizon.LastRemoved(k.scan.plan.store.idOfTopic(topic))
	}
	if len(k.skipThrough) == manyTopics {
		clear(k.skipThrough)
	}
	k.skipThrough[string(k.topic)] = k.through
	return k.through
}

// isOvertaken reports whether a rewritten block may have lost an event that the plan selects. An event that was
// only removed or erased since the plan was made does no harm, as long as it has its record.
func (p *plan) isOvertaken(db *view.DB, b *layout.Block) bool {
	now := p.store.currentHorizon()
	if now == p.horizon {
		return false
	}
	var firstGap, lastGap uint64
	for id := max(b.First, p.lo); id <= min(b.Last(), p.hi); id++ {
		switch r := b.Record(int(id - b.First)); {
		case len(r) == 0:
			firstGap = cmp.Or(firstGap, id)
			lastGap = id
		// A purge leaves the topic and the timestamp.
		case r.IsBlank() && p.times.Has(r.Instant()) && p.matchTopic(r):
			if !p.horizon.Erased.Has(id) && !p.isRemoved(id, r) {
				return true
			}
		}
	}
	return lastGap != 0 && db.MayLack(p.trimmable(now), p.horizon, firstGap, lastGap)
}

// trimmable yields the query's topics that may have removed events at a horizon.
func (p *plan) trimmable(h *view.Horizon) iter.Seq[uint32] {
	if !p.hasAllTopics() {
		return slices.Values(p.topics)
	}
	return func(yield func(uint32) bool) {
		for topic := 0; topic < len(h.Removed) && yield(uint32(topic)); topic++ {
		}
	}
}

// passRun moves a worker past a run. It returns view.ErrRemoved if the run may have absorbed one of the scan's events.
func (k *ScanWorker) passRun(r *view.Reader, b *layout.Block) error {
	c, p := k.scan, &k.scan.plan
	now, last := p.store.currentHorizon(), min(b.Last(), p.hi)
	end := min(last, k.stretch.last)
	if r.DB.MayLack(p.trimmable(now), p.horizon, k.at, end) {
		return view.ErrRemoved
	}
	k.at = end + 1
	k.cost += blockCost
	r.Visits++
	// Only the later parts know whether the scan wants the events that they have lost.
	if r.DB.MayLack(p.trimmable(now), p.horizon, k.at, last) {
		return nil
	}
	// A run can enclose millions of parts, which no worker needs to take. If another worker interferes, the next
	// part leads here again.
	if taken, part := c.taken.Load(), (last-c.origin())/c.partLength(); taken < part {
		c.taken.CompareAndSwap(taken, part)
	}
	return nil
}

// cachedIDs is the number of ids up to which a scan uses the cache. Such a scan evicts little, and is
// faster if it's repeated.
const cachedIDs = 1 << 17

// blockTables returns the tables with the blocks that begin from lo to hi.
func (s *Store) blockTables(lo, hi uint64) ([]view.Table, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	return gen.blocks.Tables(lo, hi)
}
