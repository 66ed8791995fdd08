package reclaim

import (
	"context"
	"crypto/sha256"
	"hash"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// While one topic keeps an old event, the blocks after it can't be deleted, only emptied. From the store's version 11 on,
// consecutive blocks without events become one run, so the store doesn't grow with what it has removed.
//
// A run has the key of its first block, and keeps that block's anchor if there is one. The other keys and anchors are
// deleted in the same commit. Readers get a run as a block that has many ids, but no records.

// rangeBlocks is the smallest number of blocks to delete as a range. Until the next compaction, each
// deleted key slows down a seek in the run, but each deleted range slows down all reads of the memtable.
const rangeBlocks = 256

// runWriter gets consecutive blocks, and adds to a batch the runs that replace the emptied ones. A nil runWriter
// replaces nothing.
type runWriter struct {
	db     pebble.Reader
	blocks *view.DB
	batch  *pebble.Batch
	hash   hash.Hash
	// next is the first id of the next block, or 0 at the start. chain is the chain before that block.
	next  uint64
	chain layout.Chain
	// open is the run that ends before next, or zero. isChanged means that it still has to be written, and that the
	// blocks that begin with the ids in absorbed still have to be deleted.
	open      layout.Run
	isChanged bool
	absorbed  []uint64
}

// newRunWriter returns nil while programs that would call a run corrupted can open the store. The commit that raises
// the version reaches the disk before any later write.
func (r *Reclaimer) newRunWriter(batch *pebble.Batch) *runWriter {
	if !r.State().MayHaveRuns {
		return nil
	}
	return &runWriter{db: r.DB, blocks: r.Blocks, batch: batch, hash: sha256.New()}
}

// begin prepares for the first block. If a run ends before that block, the writer continues it.
func (w *runWriter) begin(first uint64) (err error) {
	w.next = first
	w.chain, err = view.Iterate(w.db, nil, func(it *pebble.Iterator) (layout.Chain, error) { return layout.ChainBefore(it, first) })
	if err != nil || first <= max(w.blocks.Floor(), 1) {
		return err
	}
	return w.blocks.VisitStored(first-1, func(b *layout.Block) error {
		if b.IsRun() {
			w.open = b.Run()
		}
		return nil
	})
}

// add adds the next block, which may be a run. isEmptied means that none of its records is to be kept.
func (w *runWriter) add(b *layout.Block, value []byte, isEmptied bool) error {
	if w == nil {
		return nil
	}
	if w.next == 0 {
		if err := w.begin(b.First); err != nil {
			return err
		}
	}
	if b.First != w.next {
		return view.Missing(w.next)
	}
	before := w.chain
	if err := w.chain.Add(w.hash, b, value); err != nil {
		return err
	}
	w.next = b.Last() + 1
	switch {
	case b.IsRun():
		w.extend(b.Run())
		// A deleted range must not cross a long run, because its flush would write a table for each span.
		return w.write()
	case isEmptied:
		w.extend(layout.Run{
			First: b.First, IDs: b.IDs, Blocks: 1, ProcessedAt: b.ProcessedAt, Before: before, After: w.chain,
		})
		return nil
	}
	err := w.write()
	w.open = layout.Run{}
	return err
}

func (w *runWriter) extend(next layout.Run) {
	w.isChanged = true
	if w.open.IDs == 0 {
		w.open = next
		return
	}
	w.absorbed = append(w.absorbed, next.First)
	w.open.IDs += next.IDs
	w.open.Blocks += next.Blocks
	w.open.ProcessedAt = next.ProcessedAt
	w.open.After = next.After
}

// addNextRun adds the run that follows the open one, if there is one. newest is the store's last id.
func (w *runWriter) addNextRun(newest uint64) error {
	if w == nil || w.open.IDs == 0 || w.next > newest {
		return nil
	}
	return w.blocks.VisitStored(w.next, func(b *layout.Block) error {
		if !b.IsRun() {
			return nil
		}
		return w.add(b, nil, true)
	})
}

// write adds the open run to the batch. Call it before each commit.
func (w *runWriter) write() error {
	if w == nil || !w.isChanged {
		return nil
	}
	if err := w.deleteAbsorbed(); err != nil {
		return err
	}
	w.isChanged = false
	w.absorbed = w.absorbed[:0]
	return w.batch.Set(layout.BlockKey(w.open.First), w.open.Encode(), nil)
}

// deleteAbsorbed deletes the absorbed blocks and their anchors.
func (w *runWriter) deleteAbsorbed() error {
	for _, key := range []func(uint64) []byte{layout.BlockKey, layout.AnchorKey} {
		if n := len(w.absorbed); n >= rangeBlocks {
			if err := w.batch.DeleteRange(key(w.absorbed[0]), key(w.absorbed[n-1]+1), nil); err != nil {
				return err
			}
			continue
		}
		// Few of the blocks have an anchor, but finding out would cost more than a needless deletion.
		for _, first := range w.absorbed {
			if err := w.batch.Delete(key(first), nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// replaceEarlierEmptied writes the runs for the blocks that were emptied before the store's version allowed that. No
// index leads to those blocks, so it reads all blocks up to the last removed event, once in the life of a store.
func (r *Reclaimer) replaceEarlierEmptied(ctx context.Context, h *view.Horizon) error {
	if !r.State().MayHaveRuns {
		return nil
	}
	from, err := view.ReadNumber(r.DB, emptiedKey())
	if err != nil {
		return err
	}
	from = max(from, r.Blocks.Floor())
	for from <= h.Last {
		// With this horizon, no event counts as removed, so the other blocks stay as they are.
		if from, err = r.shrinkStep(ctx, new(view.Horizon), from, h.Last+1); err != nil {
			return err
		}
		if from > h.Last {
			from = math.MaxUint64
		}
		if err := r.DB.SetNumber(emptiedKey(), from); err != nil {
			return err
		}
	}
	return nil
}
