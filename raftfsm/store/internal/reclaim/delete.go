package reclaim

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// pruneBatch is how many index entries are deleted in one commit.
	pruneBatch = 1 << 12
	// cleanShare limits how often indexes and blocks are cleaned, which requires a pass over the
	// indexes. That happens when at least one byte was removed since the last time for every
	// cleanShare bytes that are kept.
	cleanShare = 8
)

// Wake makes [Reclaimer.KeepDeleting] look for blocks to delete or purge. It never blocks.
func (r *Reclaimer) Wake() {
	select {
	case r.woken <- struct{}{}:
	default:
	}
}

// KeepDeleting deletes from the disk what is removed or erased, now and after each [Reclaimer.Wake], until ctx ends or
// a step fails. Only one call may run at a time.
func (r *Reclaimer) KeepDeleting(ctx context.Context) error {
	// Without the joined spans, a compaction would divide their tables again.
	if _, err := r.joinSpans(); err != nil {
		return err
	}
	// The node may have stopped after it shrank blocks, but before it freed their old versions.
	if err := r.mergeShrunk(ctx); err != nil {
		return err
	}
	cleaned, err := view.ReadNumber(r.DB, CleanedKey())
	if err != nil {
		return err
	}
	for {
		if err := r.awaitLastRequest(ctx); err != nil {
			return err
		}
		h := r.State().Horizon
		if err := r.deleteBlocks(ctx, h); err != nil {
			return err
		}
		if err := r.purgeQueued(ctx); err != nil {
			return err
		}
		if isWorthCleaning(h, cleaned) {
			if err := r.clean(ctx, h); err != nil {
				return err
			}
			cleaned = h.RemovedBytes
		}
		// This comes last, because whatever was deleted or shrunk needn't be overwritten.
		if err := r.sweepIfDue(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.woken:
		}
	}
}

// isWorthCleaning reports whether there is enough to gain for a pass over the whole indexes: see cleanShare. cleaned is
// how many bytes had been removed at the last pass.
func isWorthCleaning(h *view.Horizon, cleaned uint64) bool {
	since := h.RemovedBytes - cleaned
	return since > 0 && since*cleanShare >= h.KeptBytes
}

// clean frees the space that removed events still use in the indexes, and in the blocks that can't be deleted.
func (r *Reclaimer) clean(ctx context.Context, h *view.Horizon) error {
	if err := r.Indexer.Live().Clean(); err != nil {
		return err
	}
	if err := r.cleanIndexes(ctx, r.Blocks.Floor()); err != nil {
		return err
	}
	if err := r.replaceEarlierEmptied(ctx, h); err != nil {
		return err
	}
	if err := r.shrinkBlocks(ctx, h); err != nil {
		return err
	}
	if err := r.mergeSmallTables(ctx); err != nil {
		return err
	}
	// An interrupted step may return no error, but the next start must repeat it.
	if err := context.Cause(ctx); err != nil {
		return err
	}
	// This reaches the disk after the trims of h, and after the work above.
	return r.DB.SetNumber(CleanedKey(), h.RemovedBytes)
}

// deleteBlocks deletes the blocks before the last anchor at or below the horizon. The block with
// the anchor stays, so that the remaining blocks can still be verified.
func (r *Reclaimer) deleteBlocks(ctx context.Context, h *view.Horizon) error {
	first, err := LastAnchor(r.DB, h.First)
	if err != nil || first <= r.Blocks.Floor() {
		return err
	}
	// Excise drops whole tables, immediately and durably. So the trim must be on disk first.
	// Otherwise, a crash would leave a store that lacks events.
	if err := r.FlushCommits(); err != nil {
		return err
	}
	// A reader that can't find a block checks floor, so floor must be set first.
	r.Owner.SetFloor(first)
	deleted := pebble.KeyRange{Start: layout.BlockKey(0), End: layout.BlockKey(first)}
	return r.DB.Excise(context.WithoutCancel(ctx), deleted)
}

// LastAnchor returns the first id of the last block that has an anchor and begins at id or below.
// It returns 0 if there's no such block.
func LastAnchor(db pebble.Reader, id uint64) (uint64, error) {
	anchors := &pebble.IterOptions{LowerBound: layout.AnchorKey(0), UpperBound: layout.AnchorKey(id + 1)}
	return view.Iterate(db, anchors, func(it *pebble.Iterator) (uint64, error) {
		if !it.Last() {
			return 0, it.Error()
		}
		return layout.ParseAnchorKey(it.Key())
	})
}

// cleanIndexes deletes the anchors of the blocks that begin below first, and their entries in the
// topic index and the time index.
func (r *Reclaimer) cleanIndexes(ctx context.Context, first uint64) error {
	// While a topic keeps an old event, no further block is deleted.
	if first <= r.cleanedFloor {
		return nil
	}
	if err := r.DB.DeleteRange(layout.AnchorKey(0), layout.AnchorKey(first), pebble.NoSync); err != nil {
		return err
	}
	b := r.DB.NewBatch()
	defer func() { _ = b.Close() }()
	for _, kind := range []byte{layout.KindTime, layout.KindTopic} {
		_, err := view.Iterate(r.DB, layout.KeysOf(kind), func(it *pebble.Iterator) (none struct{}, err error) {
			for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
				key := it.Key()
				if len(key) < 8 {
					return none, fmt.Errorf("%w: key %x of an index", oncelog.ErrCorrupt, key)
				}
				if binary.BigEndian.Uint64(key[len(key)-8:]) < first { // both kinds of keys end with the block
					if err := b.Delete(key, nil); err != nil {
						return none, err
					}
				}
				if b.Count() == pruneBatch {
					if err := r.DB.Apply(b, pebble.NoSync); err != nil {
						return none, err
					}
					b.Reset()
				}
			}
			return none, nil
		})
		if err != nil {
			return err
		}
	}
	if ctx.Err() == nil {
		r.cleanedFloor = first
	}
	return r.DB.Apply(b, pebble.NoSync)
}
