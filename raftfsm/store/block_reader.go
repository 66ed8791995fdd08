package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// reader reads blocks and indexes of one generation.
type reader struct {
	gen *generation
	// it reads blocks, and index reads the keys of kind. Each is nil until it's needed.
	it, index *pebble.Iterator
	kind      byte
	// first and last are the ids of the events in the block iterator's current block, or 0.
	first, last uint64
	// previous is the argument of the last call of nextBlock. streak is how many calls in a row were for a
	// block near the previous one.
	previous uint64
	streak   int
	// value holds the memory of the last block that blockAt has read from Pebble.
	value io.Closer
	// visits counts the index entries and the blocks that a scan has visited with this reader.
	visits int
}

// isSpent reports whether the reader has done the work of one step, after which its query can be paced or canceled.
func (r *reader) isSpent() bool { return r.visits >= stepEntries }

// read calls visit with the next blocks of a scan until visit returns true or the reader is spent. The next
// reader continues after that block. A block is valid until visit returns.
func (r *reader) read(blocks scan, visit func(layout.Block) (enough bool)) (err error) {
	defer func() { err = r.close(err) }()
	for {
		b, err := blocks.next(r)
		r.visits++
		if err != nil || b.IDs == 0 || visit(b) || r.isSpent() {
			return err
		}
	}
}

// close frees the reader's resources. It returns err, or its own error if err is nil.
func (r *reader) close(err error) error {
	r.gen.visits.Add(int64(r.visits))
	freeErr := r.free()
	indexErr := r.closeIndex()
	err = cmp.Or(err, freeErr, indexErr)
	if r.it != nil {
		closeErr := r.it.Close()
		err = cmp.Or(err, closeErr)
		r.it = nil
	}
	return readError(err)
}

// closeIndex closes the iterator over an index, if there is one.
func (r *reader) closeIndex() error {
	if r.index == nil {
		return nil
	}
	err := r.index.Close()
	r.index = nil
	r.kind = 0
	return err
}

// free releases the block that blockAt has returned last.
func (r *reader) free() (err error) {
	if r.value != nil {
		err = r.value.Close()
		r.value = nil
	}
	return err
}

// over returns an iterator over the keys of a kind. The iterator shows the keys as they were at the
// first call. An iterator over an index is valid until a call for another index.
func (r *reader) over(kind byte) (it *pebble.Iterator, err error) {
	if kind == layout.KindBlock {
		if r.it == nil {
			r.it, err = r.gen.db.NewIter(layout.KeysOf(kind))
		}
		return r.it, err
	}
	if r.kind == kind {
		return r.index, nil
	}
	if err := r.closeIndex(); err != nil {
		return nil, err
	}
	r.kind = kind
	r.index, err = r.gen.db.NewIter(layout.KeysOf(kind))
	return r.index, err
}

// block returns the block that contains the event. It's valid until the reader is used again.
func (r *reader) block(id uint64) (b layout.Block, err error) {
	if b, err := r.newest(id); err != nil || b.IDs > 0 {
		return b, err
	}
	return r.iterated(id)
}

// nearIDs is the distance up to which stepping from block to block is cheaper than a seek or a Get.
// That matters for events that were published one at a time, because each has its own block.
const nearIDs = 16

// iterated is block without a look at the newest blocks in memory.
func (r *reader) iterated(id uint64) (b layout.Block, err error) {
	it, err := r.over(layout.KindBlock)
	if err != nil {
		return layout.Block{}, err
	}
	for {
		var ok, sought bool
		switch {
		case r.last != 0 && id > r.last && id-r.last <= nearIDs:
			ok = it.Next()
		case id < r.first && r.first-id <= nearIDs:
			ok = it.Prev()
		default:
			// A block's key is its first id, so the event is in the last block that begins at or before it.
			ok = it.SeekLT(layout.BlockKey(id + 1))
			sought = true
		}
		if !ok {
			r.first, r.last = 0, 0
			if err := it.Error(); err != nil {
				return layout.Block{}, err
			}
			return layout.Block{}, r.gen.missing(id)
		}
		if b, err = layout.CurrentBlock(it); err != nil {
			return layout.Block{}, err
		}
		wasBeyond, isBeyond := r.first > id, b.First > id
		r.first = b.First
		r.last = b.Last()
		if b.Has(id) {
			return b, nil
		}
		// A seek finds the only block that can have the event. And if a step has crossed the event, the
		// next one would lead back, forever.
		if sought || wasBeyond != isBeyond {
			return layout.Block{}, r.gen.missing(id)
		}
	}
}

// longStreak is how many nearby blocks a reader must need before an iterator pays off.
const longStreak = 8

// nextBlock is blockAt for a caller that may need many tiny blocks in a row. It then steps from one to the next,
// because each Get searches the levels again, and a larger log has more of them.
func (r *reader) nextBlock(first uint64) (layout.Block, error) {
	r.streak++
	if max(first, r.previous)-min(first, r.previous) > nearIDs {
		r.streak = 0
	}
	r.previous = first
	if r.streak < longStreak {
		return r.blockAt(first)
	}
	return r.block(first)
}

// blockAt returns the block that begins with the event first, or the run that has absorbed it. It's cheaper than
// block, because Pebble doesn't read any other keys.
func (r *reader) blockAt(first uint64) (b layout.Block, err error) {
	if err := r.free(); err != nil {
		return b, err
	}
	if b, err := r.newest(first); err != nil || b.IDs > 0 {
		return b, err
	}
	value, closer, err := r.gen.db.Get(layout.BlockKey(first))
	if errors.Is(err, pebble.ErrNotFound) {
		return r.absorbed(first)
	}
	if err != nil {
		return layout.Block{}, err
	}
	r.value = closer
	return layout.DecodeBlock(first, value)
}

// absorbed is blockAt for a block whose key is gone. If the reader's iterator is older than the run, it still has the block.
func (r *reader) absorbed(first uint64) (layout.Block, error) {
	b, err := r.iterated(first)
	if err == nil && !b.IsRun() && b.First != first {
		return layout.Block{}, r.gen.missing(first)
	}
	return b, err
}

// visitStored is visitBlock without the newest blocks in memory, which may have been rewritten since.
func (g *generation) visitStored(id uint64, visit func(*layout.Block) error) error {
	r := reader{gen: g}
	b, err := r.iterated(id)
	if err == nil {
		err = visit(&b)
	}
	return r.close(err)
}

// visitBlock calls visit with the block that contains the event.
func (g *generation) visitBlock(id uint64, visit func(layout.Block)) error {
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
