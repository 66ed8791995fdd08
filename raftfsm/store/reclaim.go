package store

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

// A trim only hides events. This file frees their disk space, which each node does at its own pace.

const (
	// pruneBatch is how many index entries are deleted in one commit.
	pruneBatch = 1 << 12
	// cleanShare limits how often indexes and blocks are cleaned, which requires a pass over the
	// indexes. That happens when at least one byte was removed since the last time for every
	// cleanShare bytes that are kept.
	cleanShare = 8
)

// prune makes deleteRemoved look for blocks to delete or purge. It never blocks.
func (g *generation) prune() {
	select {
	case g.trimmed <- struct{}{}:
	default:
	}
}

// deleteRemoved deletes from the disk what is removed or erased, now and after each trim and
// erasure. Each node does that at its own pace, because readers only depend on the horizon.
func (s *Store) deleteRemoved(ctx context.Context, gen *generation) {
	err := s.keepDeleting(ctx, gen)
	// Close and Swap interrupt this work, which must not fail the store.
	if err != nil && ctx.Err() == nil {
		s.fail(fmt.Errorf("delete what retention has removed or what was erased: %w", view.ReadError(err)))
	}
}

// keepDeleting does the work of deleteRemoved, until ctx ends or a step fails.
func (s *Store) keepDeleting(ctx context.Context, gen *generation) error {
	// Without the joined spans, a compaction would divide their tables again.
	if _, err := s.joinSpans(gen); err != nil {
		return err
	}
	// The node may have stopped after it shrank blocks, but before it freed their old versions.
	if err := s.mergeShrunk(ctx, gen); err != nil {
		return err
	}
	cleaned, err := readNumber(gen.db, cleanedKey())
	if err != nil {
		return err
	}
	for {
		if err := s.awaitLastRequest(ctx, gen); err != nil {
			return err
		}
		h := s.currentHorizon()
		if err := s.deleteBlocks(ctx, gen, h); err != nil {
			return err
		}
		if err := s.purge(ctx, gen); err != nil {
			return err
		}
		if isWorthCleaning(h, cleaned) {
			if err := s.clean(ctx, gen, h); err != nil {
				return err
			}
			cleaned = h.RemovedBytes
		}
		// This comes last, because whatever was deleted or shrunk needn't be overwritten.
		if err := s.sweep(ctx, gen); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-gen.trimmed:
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
func (s *Store) clean(ctx context.Context, gen *generation, h *view.Horizon) error {
	if err := s.indexer.Live().Clean(); err != nil {
		return err
	}
	if err := cleanIndexes(ctx, gen, gen.blocks.Floor()); err != nil {
		return err
	}
	if err := s.replaceEarlierEmptied(ctx, gen, h); err != nil {
		return err
	}
	if err := s.shrinkBlocks(ctx, gen, h); err != nil {
		return err
	}
	if err := s.mergeSmallTables(ctx, gen); err != nil {
		return err
	}
	// An interrupted step may return no error, but the next start must repeat it.
	if err := context.Cause(ctx); err != nil {
		return err
	}
	// This reaches the disk after the trims of h, and after the work above.
	return gen.writeNumber(cleanedKey(), h.RemovedBytes)
}

func (g *generation) writeNumber(key []byte, n uint64) error {
	return g.db.Set(key, binary.BigEndian.AppendUint64(nil, n), pebble.NoSync)
}

// readNumber returns what writeNumber has written, or 0.
func readNumber(db pebble.Reader, key []byte) (uint64, error) {
	value, err := getIfAny(db, key)
	if err != nil || value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: number %x under the key %q", oncelog.ErrCorrupt, value, key)
	}
	return binary.BigEndian.Uint64(value), nil
}

// deleteBlocks deletes the blocks before the last anchor at or below the horizon. The block with
// the anchor stays, so that the remaining blocks can still be verified.
func (s *Store) deleteBlocks(ctx context.Context, gen *generation, h *view.Horizon) error {
	first, err := lastAnchor(gen.db, h.First)
	if err != nil || first <= gen.blocks.Floor() {
		return err
	}
	// Excise drops whole tables, immediately and durably. So the trim must be on disk first.
	// Otherwise, a crash would leave a store that lacks events.
	if err := s.flushMemTables(gen); err != nil {
		return err
	}
	// A reader that can't find a block checks floor, so floor must be set first.
	gen.owner.SetFloor(first)
	deleted := pebble.KeyRange{Start: layout.BlockKey(0), End: layout.BlockKey(first)}
	return gen.db.Excise(context.WithoutCancel(ctx), deleted)
}

// lastAnchor returns the first id of the last block that has an anchor and begins at id or below.
// It returns 0 if there's no such block.
func lastAnchor(db pebble.Reader, id uint64) (uint64, error) {
	anchors := &pebble.IterOptions{LowerBound: anchorKey(0), UpperBound: anchorKey(id + 1)}
	return iterate(db, anchors, func(it *pebble.Iterator) (uint64, error) {
		if !it.Last() {
			return 0, it.Error()
		}
		return parseAnchorKey(it.Key())
	})
}

// cleanIndexes deletes the anchors of the blocks that begin below first, and their entries in the
// topic index and the time index.
func cleanIndexes(ctx context.Context, gen *generation, first uint64) error {
	// While a topic keeps an old event, no further block is deleted.
	if first <= gen.cleanedFloor {
		return nil
	}
	if err := gen.db.DeleteRange(anchorKey(0), anchorKey(first), pebble.NoSync); err != nil {
		return err
	}
	b := gen.db.NewBatch()
	defer func() { _ = b.Close() }()
	for _, kind := range []byte{kindTime, kindTopic} {
		_, err := iterate(gen.db, layout.KeysOf(kind), func(it *pebble.Iterator) (none struct{}, err error) {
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
					if err := gen.db.Apply(b, pebble.NoSync); err != nil {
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
		gen.cleanedFloor = first
	}
	return gen.db.Apply(b, pebble.NoSync)
}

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
func (s *Store) shrinkBlocks(ctx context.Context, gen *generation, h *view.Horizon) error {
	shares, err := sharesOf(ctx, gen, h)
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
			if from, err = s.shrinkStep(ctx, gen, h, from, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// shrinkStep calls shrinkSome, frees the old blocks, and does the work that can't wait for all steps.
func (s *Store) shrinkStep(
	ctx context.Context, gen *generation, h *view.Horizon, from, end uint64,
) (next uint64, err error) {
	if err := s.awaitRoom(ctx, gen); err != nil {
		return 0, err
	}
	if next, err = s.shrinkSome(ctx, gen, h, from, end); err != nil {
		return 0, err
	}
	if err := s.mergeShrunk(ctx, gen); err != nil {
		return 0, err
	}
	// Long searches may delay the steps, and the disk must not fill up in the meantime.
	if err := s.deleteBlocks(ctx, gen, s.currentHorizon()); err != nil {
		return 0, err
	}
	// Someone may be waiting for a purge.
	return next, s.purge(ctx, gen)
}

// sharesOf adds up the entries of the topic index. The index has an entry for each topic in each
// block, until the block is rewritten without the topic.
func sharesOf(ctx context.Context, gen *generation, h *view.Horizon) (map[uint64]share, error) {
	shares, floor := make(map[uint64]share), gen.blocks.Floor()
	return iterate(gen.db, layout.KeysOf(kindTopic), func(it *pebble.Iterator) (map[uint64]share, error) {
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

// shrinkSome rewrites the blocks that begin at from or later and below end, up to rewriteBytes of
// them. It returns where to continue.
func (s *Store) shrinkSome(
	ctx context.Context, gen *generation, h *view.Horizon, from, end uint64,
) (next uint64, err error) {
	resume, err := s.rewrites.Begin(ctx)
	if err != nil {
		return end, err
	}
	defer resume()
	b := gen.db.NewBatch()
	defer func() { _ = b.Close() }()
	runs := s.newRunWriter(gen, b)
	reached := from
	commit := func() error {
		if err := runs.write(); err != nil {
			return err
		}
		// Rewritten blocks reach the disk together with the range in which old blocks must be freed.
		if err := b.Set(shrunkKey(), binary.BigEndian.AppendUint64(layout.BlockKey(from)[1:], reached), nil); err != nil {
			return err
		}
		return gen.db.Apply(b, pebble.NoSync)
	}
	blocks := &pebble.IterOptions{LowerBound: layout.BlockKey(from), UpperBound: layout.BlockKey(end)}
	return iterate(gen.db, blocks, func(it *pebble.Iterator) (uint64, error) {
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
			if read > s.opts.rewriteBytes && old.First > from {
				return old.First, commit()
			}
			if err := s.shrink(gen, h, b, runs, old, it.Value()); err != nil {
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
		if err := runs.addNextRun(s.LastID()); err != nil {
			return end, err
		}
		return end, commit()
	})
}

// mergeShrunk merges the blocks that were last shrunk with their old versions on disk, which frees
// the old versions. If the node was stopped in between, that happens after its next start.
func (s *Store) mergeShrunk(ctx context.Context, gen *generation) error {
	value, closer, err := gen.db.Get(shrunkKey())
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
		next := min(end, (from/tableIDs+1)*tableIDs)
		// A compaction includes its end, so layout.BlockKey(next) could add a table of the next span.
		ranges = append(ranges, pebble.KeyRange{Start: layout.BlockKey(from), End: append(layout.BlockKey(next-1), 0)})
		from = next
	}
	// No old version may remain, because no sweep would find it: a shrunk block has left the removed topics' index.
	if err := s.newPurge(gen, s.currentHorizon()).merge(ctx, ranges...); err != nil {
		return err
	}
	return gen.db.Delete(shrunkKey(), pebble.NoSync)
}

// shrink writes a block without its removed events, or adds it to a run, and updates its index entries.
func (s *Store) shrink(
	gen *generation, h *view.Horizon, batch *pebble.Batch, runs *runWriter, old layout.Block, value []byte,
) error {
	gone := make(map[uint32]uint64) // the last id of each topic
	kept := make([]layout.Record, old.Len())
	isEmptied := true
	for i, r := range old.Events() {
		if id := old.First + uint64(i); h.HasRemoved(id, r, s.idOfTopic) {
			gone[s.topicID(r)] = id
		} else {
			kept[i] = r
			isEmptied = false
		}
	}
	if err := runs.add(&old, value, isEmptied); err != nil || len(gone) == 0 {
		return err
	}
	for topic, last := range gone {
		gen.owner.NoteDropped(topic, last)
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
