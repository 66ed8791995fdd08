package reclaim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// shrinkSpan is how many ids are examined together. Their blocks are rewritten if retention has
	// removed at least half of their data. So less data is written than was removed.
	shrinkSpan = 1 << 14
	// shrinkBatch is how many bytes are rewritten in one commit.
	shrinkBatch = 1 << 20
)

// share is how much of a range of events retention has kept and removed, in bytes of records.
type share struct{ kept, removed uint64 }

// shrinkBlocks rewrites blocks without the events that retention has removed, if that saves at
// least half of their data. That helps if some topics are kept much longer than others: blocks with
// events of both can't be deleted.
func (r *Reclaimer) shrinkBlocks(ctx context.Context, h *view.Horizon) error {
	shares, err := r.sharesOf(ctx, h)
	if err != nil {
		return err
	}
	maps.DeleteFunc(shares, func(_ uint64, of share) bool { return of.removed < of.kept || of.removed == 0 })
	last := uint64(0)
	for _, n := range slices.Sorted(maps.Keys(shares)) {
		// This range was already rewritten together with the ones before it.
		if n < last {
			continue
		}
		for last = n + 1; shares[last].removed > 0; last++ { // treat consecutive ranges as one
		}
		for from, end := n*shrinkSpan, last*shrinkSpan; from < end; {
			if from, err = r.shrinkStep(ctx, h, from, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// shrinkStep calls shrinkSome, frees the old blocks, and does the work that can't wait for all steps.
func (r *Reclaimer) shrinkStep(
	ctx context.Context, h *view.Horizon, from, end uint64,
) (next uint64, err error) {
	if err := r.awaitSpaceAndDelete(ctx); err != nil {
		return 0, err
	}
	if next, err = r.shrinkSome(ctx, h, from, end); err != nil {
		return 0, err
	}
	if err := r.mergeShrunk(ctx); err != nil {
		return 0, err
	}
	// Long searches may delay the steps, and the disk must not fill up in the meantime.
	if err := r.deleteBlocks(ctx, r.State().Horizon); err != nil {
		return 0, err
	}
	// Someone may be waiting for a purge.
	return next, r.purgeQueued(ctx)
}

// sharesOf adds up the entries of the topic index. The index has an entry for each topic in each
// block, until the block is rewritten without the topic.
func (r *Reclaimer) sharesOf(ctx context.Context, h *view.Horizon) (map[uint64]share, error) {
	shares, floor := make(map[uint64]share), r.Blocks.Floor()
	return view.Iterate(r.DB, layout.KeysOf(layout.KindTopic), func(it *pebble.Iterator) (map[uint64]share, error) {
		for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
			topic, first, err := layout.ParseTopicKey(it.Key())
			if err != nil {
				return nil, err
			}
			e, err := layout.CurrentTopicEntry(it)
			if err != nil {
				return nil, err
			}
			of := shares[first/shrinkSpan]
			// A trim takes all of a topic's events in a block or none, so the block's first id decides.
			if first <= h.LastRemoved(topic) {
				of.removed += uint64(e.Bytes)
			} else {
				of.kept += uint64(e.Bytes)
			}
			// Deleted blocks may still have entries, but there is nothing left of them to rewrite.
			if first >= floor {
				shares[first/shrinkSpan] = of
			}
		}
		return shares, context.Cause(ctx)
	})
}

// shrinkSome rewrites the blocks that begin at from or later and below end, up to StepBytes of
// them. It returns where to continue.
func (r *Reclaimer) shrinkSome(
	ctx context.Context, h *view.Horizon, from, end uint64,
) (next uint64, err error) {
	resume, err := r.Rewrites.Begin(ctx)
	if err != nil {
		return end, err
	}
	defer resume()
	b := r.DB.NewBatch()
	defer func() { _ = b.Close() }()
	runs := r.newRunWriter(b)
	reached := from
	commit := func() error {
		if err := runs.write(); err != nil {
			return err
		}
		// Rewritten blocks reach the disk together with the range where old blocks must be freed.
		if err := b.Set(ShrunkKey(), binary.BigEndian.AppendUint64(layout.BlockKey(from)[1:], reached), nil); err != nil {
			return err
		}
		return r.DB.Apply(b, pebble.NoSync)
	}
	blocks := &pebble.IterOptions{LowerBound: layout.BlockKey(from), UpperBound: layout.BlockKey(end)}
	return view.Iterate(r.DB, blocks, func(it *pebble.Iterator) (uint64, error) {
		read := uint64(0)
		for ok := it.First(); ok; ok = it.Next() {
			if err := context.Cause(ctx); err != nil {
				return end, err
			}
			old, err := layout.CurrentBlock(it)
			if err != nil {
				return end, err
			}
			// The key and the header matter, because they are all that is left of a block without events.
			read += uint64(len(it.Key()) + len(it.Value()))
			// Stopping at from itself would make the caller repeat this call forever.
			if read > r.StepBytes && old.First > from {
				return old.First, commit()
			}
			if err := r.shrink(h, b, runs, old, it.Value()); err != nil {
				return end, err
			}
			reached = min(old.Last()+1, end) // a run can reach far beyond end
			if b.Len() > shrinkBatch {
				if err := commit(); err != nil {
					return end, err
				}
				b.Reset()
			}
		}
		if err := runs.addNextRun(r.State().LastID); err != nil {
			return end, err
		}
		return end, commit()
	})
}

// mergeShrunk merges the blocks that were last shrunk with their old versions on disk, which frees
// the old versions. If the node was stopped in between, that happens after its next start.
func (r *Reclaimer) mergeShrunk(ctx context.Context) error {
	value, closer, err := r.DB.Get(ShrunkKey())
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	value = slices.Clone(value)
	if err := closer.Close(); err != nil {
		return err
	}
	if len(value) != 8+8 {
		return fmt.Errorf("%w: range %x of shrunk blocks", oncelog.ErrCorrupt, value)
	}
	from, end := binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])
	// A compaction can't be canceled, so each takes only one span. An earlier version may have left a range
	// that covers the whole log.
	var ranges []pebble.KeyRange
	for from < end {
		next := min(end, (from/SpanIDs+1)*SpanIDs)
		// A compaction includes its end, so layout.BlockKey(next) could add a table of the next span.
		ranges = append(ranges, pebble.KeyRange{Start: layout.BlockKey(from), End: append(layout.BlockKey(next-1), 0)})
		from = next
	}
	// No old version may remain, because no sweep would find it: a shrunk block has left the removed topics' index.
	if err := r.newPurge(r.State().Horizon).merge(ctx, ranges...); err != nil {
		return err
	}
	return r.DB.Delete(ShrunkKey(), pebble.NoSync)
}

// shrink writes a block without its removed events, or adds it to a run, and updates its index entries.
func (r *Reclaimer) shrink(
	h *view.Horizon, batch *pebble.Batch, runs *runWriter, old layout.Block, value []byte,
) error {
	gone := make(map[uint32]uint64) // the last id of each topic
	kept := make([]layout.Record, old.Len())
	isEmptied := true
	for i, record := range old.Events() {
		if id := old.First + uint64(i); h.HasRemoved(id, record, r.TopicID) {
			gone[r.TopicID(record.Topic())] = id
		} else {
			kept[i] = record
			isEmptied = false
		}
	}
	if err := runs.add(&old, value, isEmptied); err != nil || len(gone) == 0 {
		return err
	}
	for topic, last := range gone {
		r.Owner.NoteDropped(topic, last)
		if err := batch.Delete(layout.TopicKey(topic, old.First), nil); err != nil {
			return err
		}
	}
	if isEmptied && runs != nil {
		return replaceTimes(batch, old, layout.Block{})
	}
	shrunk := layout.ShrinkValue(value, old, kept)
	if err := batch.Set(layout.BlockKey(old.First), shrunk, nil); err != nil {
		return err
	}
	next, err := layout.DecodeBlock(old.First, shrunk)
	if err != nil {
		return err
	}
	return replaceTimes(batch, old, next)
}

// replaceTimes replaces the block's entries in the time index.
func replaceTimes(batch *pebble.Batch, old, next layout.Block) error {
	// The deletions come first, because a new entry may have the same key as an old one.
	for _, s := range layout.AppendSpans(nil, old.AppendTimes(nil)) {
		if err := batch.Delete(layout.TimeKey(s.Class(), s.Least, old.First), nil); err != nil {
			return err
		}
	}
	for _, s := range layout.AppendSpans(nil, next.AppendTimes(nil)) {
		key, value := make([]byte, layout.TimeKeyLen), make([]byte, layout.TimeValueLen)
		layout.TimeEntry{Span: s, First: next.First}.Put(key, value)
		if err := batch.Set(key, value, nil); err != nil {
			return err
		}
	}
	return nil
}
