package fieldindex

import (
	"context"
	"errors"
	"iter"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// indexGaps lists the ranges of the field index that lie within runs. They count as covered without a file. Otherwise,
// one old event would keep an empty file for each range after it.
type indexGaps struct {
	// ranges is sorted. Each element consists of whole ranges of the index.
	ranges []layout.IDRange
	// missing is like [File.missing].
	missing uint64
	// rewrites is the store's value from before the search for the gaps.
	rewrites uint64
}

// GapAt returns the gap with an id, if a reader with this horizon needs none of its events.
func (x *Index) GapAt(id uint64, h *view.Horizon) (gap layout.IDRange, ok bool) {
	gaps := x.gaps.Load()
	if gaps == nil || gaps.missing > h.Missing {
		return layout.IDRange{}, false
	}
	return layout.FindRange(gaps.ranges, id)
}

// rangesOutsideGaps yields the first and the last id of each range that overlaps lo to hi, and needs a file.
func (x *Index) rangesOutsideGaps(lo, hi uint64, descending bool) iter.Seq2[uint64, uint64] {
	return func(yield func(first, last uint64) bool) {
		id := lo
		if descending {
			id = hi
		}
		for lo <= id && id <= hi {
			r, isGap := x.GapAt(id, x.store.Horizon())
			if !isGap {
				r.First, r.Last = x.RangeOf(id)
				if !yield(r.First, r.Last) {
					return
				}
			}
			id = r.Last + 1
			if descending {
				id = r.First - 1
			}
		}
	}
}

// updateGaps looks for gaps if blocks were rewritten since the last time, and deletes their files.
func (x *Index) updateGaps(ctx context.Context) error {
	ix := x.indexer
	rewrites := ix.store.Rewrites().Count()
	if known := x.gaps.Load(); !ix.store.MayHaveRuns() || known != nil && known.rewrites == rewrites {
		return nil
	}
	ranges, err := x.findGaps(ctx, ix.store.Horizon())
	if err != nil {
		return err
	}
	x.dirMu.Lock()
	defer x.dirMu.Unlock()
	if x.closed { // the runs may be those of the next generation
		return nil
	}
	x.gaps.Store(&indexGaps{ranges: ranges, missing: ix.store.Horizon().Missing, rewrites: rewrites})
	for _, f := range x.Files() {
		if _, ok := layout.FindRange(ranges, f.First); ok {
			x.Drop(f)
		}
	}
	return x.sweep()
}

// findGaps reads one block for each gap, and for each other range that isn't known to have events.
func (x *Index) findGaps(ctx context.Context, h *view.Horizon) (gaps []layout.IDRange, err error) {
	for first, last := x.RangeOf(h.First); last <= h.Last; first, last = x.RangeOf(last + 1) {
		if f := x.File(first); f != nil && f.Times() != layout.Never {
			continue
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		end, err := x.indexer.skipRun(first)
		if err != nil {
			return nil, err
		}
		if next, _ := x.RangeOf(end); next > first {
			last = next - 1
			gaps = append(gaps, layout.IDRange{First: first, Last: last})
		}
	}
	return gaps, nil
}

// skipRun returns the id after the run that has id, or id itself if no run has it.
func (ix *Indexer) skipRun(id uint64) (uint64, error) {
	db, err := ix.store.Borrow()
	if err != nil {
		return 0, err
	}
	defer ix.store.Return()
	err = db.VisitStored(id, func(b *layout.Block) error {
		if b.IsRun() {
			id = b.Last() + 1
		}
		return nil
	})
	if errors.Is(err, view.ErrRemoved) {
		return id, nil
	}
	return id, err
}
