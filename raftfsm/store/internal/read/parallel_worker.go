package read

import (
	"cmp"
	"errors"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// ScanWorker reads parts of a [ParallelScan] until none is left. Each goroutine needs its own.
type ScanWorker struct {
	scan     *ParallelScan
	fold     Fold
	selector selector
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
	// added counts the calls of fold.Add.
	added int
	// cost is the work of the current step, in the unit of stepBytes.
	cost   int
	tables view.TableReader
	event  eval.Event
}

// NewWorker returns a worker that adds its events to fold. The caller must close it.
func (c *ParallelScan) NewWorker(fold Fold) *ScanWorker {
	// at starts beyond end, so that the first step takes a part.
	return &ScanWorker{
		scan: c, fold: fold, at: 1, tables: view.NewTableReader(c.tables),
		values: c.values, selector: c.plan.clone(),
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
	db, err := k.scan.plan.store.Borrow()
	if err != nil {
		return false, err
	}
	defer k.scan.plan.store.Return()
	r := view.Reader{DB: db}
	err = r.Close(k.readStep(&r))
	if errors.Is(err, view.ErrRemoved) {
		err = view.ErrOvertaken
	}
	return k.at <= k.end || k.scan.taken.Load() < k.scan.Parts(), err
}

// Added returns how many events from blocks the worker has passed to its fold.
func (k *ScanWorker) Added() int { return k.added }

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
			if b.IsRewritten() && k.isOvertaken(r.DB, &b) {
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
		// lookups could keep the database borrowed for the whole scan.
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
		first = k.stretch.candidates.BlockOf(k.at)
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
	// The lookups are converted to bytes, so that StepLookups of them use up a step.
	k.cost += (k.values.lookups - lookups) * stepBytes / StepLookups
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
	var counted fieldindex.Candidates
	for _, e := range erased {
		// An erased event that retention has removed since is already part of Removed.
		if p.hasTopic(e.Topic) && e.ID > p.horizon.LastRemoved(e.Topic) {
			counted = append(counted, fieldindex.Candidate{ID: e.ID})
		}
	}
	if k.isErasedCounted {
		k.scan.erased.Add(uint64(len(counted)))
		return
	}
	s.candidates = append(counted, s.candidates...)
	s.candidates.Sort()
}

// visit adds the worker's events in a block to the fold. If the block reaches into another stretch, it's read
// again there.
func (k *ScanWorker) visit(b *layout.Block) {
	erased := k.selector.horizon.Erased.Part(b.First, b.Last())
	k.blockFirst = b.First
	last := min(b.Last(), k.stretch.last)
	for id := k.at; id <= last; id = k.stretch.next(id + 1) {
		r := b.Record(int(id - b.First))
		switch k.selector.judge(id, r, &erased) {
		case selected:
			r.View(id, &k.event)
			k.fold.Add(&k.event)
			k.added++
		case selectedButErased:
			r.View(id, &k.event)
			k.countErased()
		case skipped:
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

// passRun moves a worker past a run. It returns view.ErrRemoved if the run may have absorbed one of the scan's events.
func (k *ScanWorker) passRun(r *view.Reader, b *layout.Block) error {
	c, p := k.scan, &k.scan.plan
	now, last := p.store.Horizon(), min(b.Last(), p.hi)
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

// isOvertaken reports whether a rewritten block may have lost an event that the plan selects. An event that was
// only removed or erased since the plan was made does no harm, as long as it has its record.
func (k *ScanWorker) isOvertaken(db *view.DB, b *layout.Block) bool {
	p := &k.scan.plan
	now := p.store.Horizon()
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
		case r.IsBlank() && k.selector.isInScope(id, r) && !p.horizon.Erased.Has(id):
			return true
		}
	}
	return lastGap != 0 && db.MayLack(p.trimmable(now), p.horizon, firstGap, lastGap)
}
