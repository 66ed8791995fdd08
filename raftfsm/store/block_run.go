package store

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// While one topic keeps an old event, the blocks after it can't be deleted, only emptied. From erasVersion on,
// consecutive blocks without events become one run, so the store doesn't grow with what it has removed.
//
// A run has the key of its first block, and keeps that block's anchor if there is one. The other keys and anchors are
// deleted in the same commit. Readers get a run as a block that has many ids, but no records.

const (
	// runLen is the length of a run's value, which begins like a shrunk block of 0 events:
	//
	//	 0  i64  processed_at of its last block
	//	 8  u32  shrunkBit
	//	12  u64  number of ids
	//	20  u64  number of blocks
	//	28  32   the digest chain before its first block
	//	60  32   the digest chain after its last block
	runLen = blockHeader + 2*8 + 2*sha256.Size
	// rangeBlocks is the smallest number of blocks to delete as a range. Until the next compaction, each
	// deleted key slows down a seek in the run, but each deleted range slows down all reads of the memtable.
	rangeBlocks = 256
)

// run is what is left of consecutive blocks whose events are all removed.
type run struct {
	first, ids, blocks uint64
	processedAt        int64
	before, after      chain
}

func (r *run) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, runLen), uint64(r.processedAt))
	b = binary.BigEndian.AppendUint32(b, shrunkBit)
	b = binary.BigEndian.AppendUint64(b, r.ids)
	b = binary.BigEndian.AppendUint64(b, r.blocks)
	b = append(b, r.before[:]...)
	return append(b, r.after[:]...)
}

// decodeRun is [block.decode] for a run.
func (b *block) decodeRun(first uint64, value []byte) error {
	if len(value) != runLen {
		return fmt.Errorf("block %d: %w: a run of %d bytes", first, oncelog.ErrCorrupt, len(value))
	}
	*b = block{
		first: first, ids: binary.BigEndian.Uint64(value[blockHeader:]),
		processedAt: int64(binary.BigEndian.Uint64(value)), records: value[blockHeader:],
	}
	if r := b.run(); first == 0 || r.blocks == 0 || r.blocks > r.ids || first+r.ids < first {
		return fmt.Errorf("block %d: %w: a run of %d events in %d blocks", first, oncelog.ErrCorrupt, r.ids, r.blocks)
	}
	return nil
}

func (b *block) isRun() bool { return len(b.ends) == 0 }

// run returns the content of a block that is a run.
func (b *block) run() run {
	return run{
		first: b.first, ids: b.ids, blocks: binary.BigEndian.Uint64(b.records[8:]), processedAt: b.processedAt,
		before: chain(b.records[16:]), after: chain(b.records[16+sha256.Size:]),
	}
}

// runWriter gets consecutive blocks, and adds to a batch the runs that replace the emptied ones. A nil runWriter
// replaces nothing.
type runWriter struct {
	gen   *generation
	batch *pebble.Batch
	hash  hash.Hash
	// next is the first id of the next block, or 0 at the start. chain is the chain before that block.
	next  uint64
	chain chain
	// open is the run that ends before next, or zero. isChanged means that it still has to be written, and that the
	// blocks that begin with the ids in absorbed still have to be deleted.
	open      run
	isChanged bool
	absorbed  []uint64
}

// newRunWriter returns nil while programs that would call a run corrupted can open the store. The commit that raises
// the version reaches the disk before any later write.
func (s *Store) newRunWriter(gen *generation, batch *pebble.Batch) *runWriter {
	if !s.UsesEras() {
		return nil
	}
	return &runWriter{gen: gen, batch: batch, hash: sha256.New()}
}

// begin prepares for the first block. If a run ends before that block, the writer continues it.
func (w *runWriter) begin(first uint64) (err error) {
	w.next = first
	w.chain, err = iterate(w.gen.db, nil, func(it *pebble.Iterator) (chain, error) { return chainBefore(it, first) })
	if err != nil || first <= max(w.gen.floor.Load(), 1) {
		return err
	}
	return w.gen.visitStored(first-1, func(b *block) error {
		if b.isRun() {
			w.open = b.run()
		}
		return nil
	})
}

// add adds the next block, which may be a run. isEmptied means that none of its records is to be kept.
func (w *runWriter) add(b *block, value []byte, isEmptied bool) error {
	if w == nil {
		return nil
	}
	if w.next == 0 {
		if err := w.begin(b.first); err != nil {
			return err
		}
	}
	if b.first != w.next {
		return missing(w.next)
	}
	before := w.chain
	if err := w.chain.add(w.hash, b, value); err != nil {
		return err
	}
	w.next = b.last() + 1
	switch {
	case b.isRun():
		w.extend(b.run())
		// A deleted range must not cross a long run, because its flush would write a table for each span.
		return w.write()
	case isEmptied:
		w.extend(run{first: b.first, ids: b.ids, blocks: 1, processedAt: b.processedAt, before: before, after: w.chain})
		return nil
	}
	err := w.write()
	w.open = run{}
	return err
}

func (w *runWriter) extend(next run) {
	w.isChanged = true
	if w.open.ids == 0 {
		w.open = next
		return
	}
	w.absorbed = append(w.absorbed, next.first)
	w.open.ids += next.ids
	w.open.blocks += next.blocks
	w.open.processedAt = next.processedAt
	w.open.after = next.after
}

// addNextRun adds the run that follows the open one, if there is one. newest is the store's last id.
func (w *runWriter) addNextRun(newest uint64) error {
	if w == nil || w.open.ids == 0 || w.next > newest {
		return nil
	}
	return w.gen.visitStored(w.next, func(b *block) error {
		if !b.isRun() {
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
	return w.batch.Set(blockKey(w.open.first), w.open.encode(), nil)
}

// deleteAbsorbed deletes the absorbed blocks and their anchors.
func (w *runWriter) deleteAbsorbed() error {
	for _, key := range []func(uint64) []byte{blockKey, anchorKey} {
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
func (s *Store) replaceEarlierEmptied(ctx context.Context, gen *generation, h *horizon) error {
	if !s.UsesEras() {
		return nil
	}
	from, err := gen.readNumber(emptiedKey())
	if err != nil {
		return err
	}
	from = max(from, gen.floor.Load())
	for from <= h.last {
		// With this horizon, no event counts as removed, so the other blocks stay as they are.
		if from, err = s.shrinkStep(ctx, gen, new(horizon), from, h.last+1); err != nil {
			return err
		}
		if from > h.last {
			from = math.MaxUint64
		}
		if err := gen.writeNumber(emptiedKey(), from); err != nil {
			return err
		}
	}
	return nil
}
