package read

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A query for a span of time that sorts by id has two ways to its next block:
//
//   - It can continue in the order of ids, through the blocks or through its topics' entries. That wastes
//     nothing while the events are in the span, but the next such event may be a whole log away.
//   - It can ask the time index. That takes all entries of the span, because they aren't sorted by id.
//
// Nothing tells in advance which way is shorter. So the query continues in the order of ids, and spends as much
// work on the time index as it has wasted outside of the span. That costs about twice the shorter way, whatever
// the timestamps are, and needs no state between pages.
//
// For example, a topic's last minute wastes as many of the topic's oldest entries as the minute has in the time
// index, and then jumps to the end of the log. A page in the middle of a long span wastes nothing, and never
// opens the time index.

const (
	// nearestBlocks is how many blocks a scan keeps from one walk of the time index.
	nearestBlocks = 1 << 13
	// Reading a block costs as much as blockEntries entries of an index, and one more for each bytesPerEntry.
	blockEntries  = 32
	bytesPerEntry = 128
)

// spanIndex finds the blocks of a scan that has a span of time.
type spanIndex struct {
	store   view.Store
	horizon *view.Horizon
	// topics is nil if the scan doesn't use the topic index.
	topics []uint32
	// walk is nil until the scan has wasted enough. rewrites is the store's value from before its first stride.
	walk     *indexWalk
	rewrites uint64
	// nearest contains the first ids of the blocks that the walk has found. Once the walk is done, they are
	// in the scan's order. isCut means that there are more blocks beyond them.
	nearest []uint64
	isCut   bool
}

// find is the index of a scan.
func (x *spanIndex) find(r *view.Reader, sc *blockScan) error {
	for !r.IsSpent() {
		if err := x.catchUp(r, sc); err != nil {
			return err
		}
		next, isKnown := x.next(sc)
		switch {
		case isKnown && len(next) == 0:
			return nil
		case isKnown && x.topics == nil:
			sc.ahead = next
			sc.firsts = true
			return nil
		case x.topics == nil:
			return keptBlocks(r, sc)
		case isKnown:
			sc.at = max(next[0], sc.lo) // a block that begins below lo can still contain it
		}
		err := topicIndex{x.topics, sc.times, x.horizon}.find(r, sc)
		if err != nil || len(sc.ahead) > 0 || sc.fence == 0 {
			return err
		}
		sc.at = sc.fence
		sc.begun = true
		sc.maxAhead = min(2*sc.maxAhead, ManyBlocks)
	}
	// This block may have no wanted event. But it ends the step, and tells the query how far it has got.
	sc.firsts = false
	sc.add(sc.at)
	return nil
}

// skip moves a scan that follows the field index past the blocks that the time index has ruled out, if there are any.
func (x *spanIndex) skip(r *view.Reader, sc *blockScan) error {
	id, first := sc.at, sc.values.current.candidates.BlockOf(sc.at)
	// The time index names a block by its first id, so it must be asked from the start of id's block on.
	if !sc.descending {
		sc.at = cmp.Or(first, id-min(id, layout.MaxBlockEvents))
	}
	if err := x.catchUp(r, sc); err != nil {
		return err
	}
	switch next, isKnown := x.next(sc); {
	case !isKnown:
		sc.at = id
	case len(next) == 0:
		sc.at = 0 // the end
	case !sc.descending:
		sc.at = max(id, next[0])
	case next[0] < first:
		sc.at = min(first-1, next[0]+layout.MaxBlockEvents)
	default:
		sc.at = min(id, next[0]+layout.MaxBlockEvents)
	}
	return nil
}

// next returns the span's next blocks in the scan's order, if the time index has revealed them.
func (x *spanIndex) next(sc *blockScan) (firsts []uint64, isKnown bool) {
	if x.walk == nil || !x.walk.isDone() {
		return nil, false
	}
	sc.wasted = 0 // another walk couldn't have saved that work
	passed, _ := slices.BinarySearchFunc(x.nearest, sc.at, sc.compare)
	if passed == len(x.nearest) && x.isCut {
		x.walk = nil
		return nil, false
	}
	return x.nearest[passed:], true
}

// catchUp spends as much work on the time index as the scan has wasted.
func (x *spanIndex) catchUp(r *view.Reader, sc *blockScan) error {
	if x.walk == nil {
		if sc.wasted < FirstStride {
			return nil
		}
		x.restart(sc, FirstStride)
	}
	for !x.walk.isDone() && sc.wasted >= x.walk.stride {
		sc.wasted -= x.walk.stride
		if err := x.advance(r, sc); err != nil || r.IsSpent() {
			return err
		}
	}
	return nil
}

// restart begins a new walk.
func (x *spanIndex) restart(sc *blockScan, stride int) {
	x.walk = newTimeWalk(sc.times)
	x.walk.stride = stride
	x.nearest = nil
	x.isCut = false
}

// advance reads one stride of the walk.
func (x *spanIndex) advance(r *view.Reader, sc *blockScan) error {
	isFirst := x.walk.entries == 0
	if isFirst {
		x.rewrites = x.store.Rewrites().Count()
		// An open iterator could show the index as it was before a rewrite that has just been counted.
		if err := r.CloseIndex(); err != nil {
			return err
		}
	}
	floor := r.DB.Floor()
	err := x.walk.advance(r, func(first uint64) {
		// The entries of deleted blocks stay in the index until cleanIndexes gets to them.
		if floor <= first && first <= sc.hi && sc.compare(first, sc.at) >= 0 {
			x.add(sc, first)
		}
	})
	if err != nil {
		return err
	}
	// Between two strides, a rewrite may have moved an entry to where the walk had already been. A single stride
	// sees one state. Strides keep growing, so a short span succeeds even during a long rewrite.
	if !isFirst && x.store.Rewrites().AnySince(x.rewrites) {
		x.restart(sc, x.walk.stride)
		return nil
	}
	if x.walk.isDone() {
		x.keepNearest(sc)
	}
	return nil
}

func (x *spanIndex) add(sc *blockScan, first uint64) {
	if x.isCut && sc.compare(first, x.nearest[nearestBlocks-1]) > 0 {
		return
	}
	x.nearest = append(x.nearest, first)
	if len(x.nearest) == 2*nearestBlocks {
		x.keepNearest(sc)
	}
}

// keepNearest sorts nearest, and cuts it to nearestBlocks.
func (x *spanIndex) keepNearest(sc *blockScan) {
	slices.SortFunc(x.nearest, sc.compare)
	x.nearest = slices.Compact(x.nearest)
	if len(x.nearest) > nearestBlocks {
		x.nearest = x.nearest[:nearestBlocks]
		x.isCut = true
	}
}

// wasteOf returns the cost of a block in entries of an index, or 0 if the block has an event in the span.
func wasteOf(b *layout.Block, s layout.Span) int {
	for _, r := range b.Events() {
		if s.Has(r.Instant()) {
			return 0
		}
	}
	return blockEntries + b.Size()/bytesPerEntry
}
