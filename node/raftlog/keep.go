package raftlog

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot lets the log drop its entries up to a cut. This file keeps some of them longer for readers that
// are behind, and drops the rest.

// Keep keeps the entries from an index onward, until the next call. The caller must limit their size.
func (r *Truncation) Keep(from uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepFrom = from
	r.requestDrop()
}

// hold keeps the entries after index in the log while their size is at most bytes. total is the
// log's total up to index.
type hold struct {
	index        uint64
	total, bytes int64
}

// holdTime is the minimum time that a follower gets to fetch the entries after its copy of the
// store.
const holdTime = time.Minute

// Hold keeps the entries after index in the log while a follower receives a copy of the store, as
// long as their size is at most the given number of bytes. Without these entries, the follower
// would need another copy afterwards, and then another one. After release, the follower has as much
// time to fetch the entries as the copy took, but at least holdTime.
func (r *Truncation) Hold(index uint64, bytes int64) (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &hold{index: index, total: r.upTo(index), bytes: bytes}
	begun := time.Now()
	r.holds[h] = true
	return func() {
		time.AfterFunc(max(holdTime, time.Since(begun)), func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.holds, h)
			r.requestDrop() // an idle node would otherwise keep the entries
		})
	}
}

// WouldDrop reports whether an entry is only in the log because something keeps it.
func (r *Truncation) WouldDrop(index uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return index <= r.cut
}

// Size estimates the size of some entries in bytes: of their data, and in the log's file.
type Size struct{ Data, Disk int64 }

// SizeFrom returns the size of the entries from an index onward.
func (r *Truncation) SizeFrom(index uint64) Size {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sizeFrom(index)
}

func (r *Truncation) sizeFrom(index uint64) Size {
	// raft-boltdb and bbolt add about this much to each chunk.
	const overhead, page = 100, 4096
	index = max(index, r.dropped)
	entries := int64(r.last - min(r.last, index))
	data := r.total - r.upTo(index)
	values := data + overhead*(entries+data/chunkBytes)
	// bbolt leaves a page of small values more than half empty. A large entry wastes no more than a page.
	return Size{Data: data, Disk: values + min(values*3/2, entries*page)}
}

// IsWasteful reports whether the log's file is much larger than a healthy cluster needs, although the log no
// longer is.
func (r *Truncation) IsWasteful(fileSize int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Under load, the log grows by its backlog between two cuts, and would soon take that space again.
	const least = 1 << 20
	slack := max(backlogSnapshots*r.snapshotBytes, least)
	// A long log is about to be dropped or to grow, and copying it would be expensive.
	used := r.sizeFrom(0).Disk
	isShort := r.dropped >= r.cut || used < fileSize/4
	return isShort && fileSize > used+max(slack, used/2)
}

// HeldFrom returns the first entry that [Truncation.Hold] keeps, or math.MaxUint64.
func (r *Truncation) HeldFrom() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heldFrom()
}

func (r *Truncation) heldFrom() uint64 {
	from := uint64(math.MaxUint64)
	for h := range r.holds {
		// A hold only counts within its size, so that a slow follower can't fill the disk.
		if r.total-h.total <= h.bytes {
			from = min(from, h.index)
		}
	}
	return from
}

// droppable returns the last entry that the log may drop. The caller must hold mu.
func (r *Truncation) droppable() uint64 {
	from := min(r.keepFrom, r.heldFrom())
	return min(r.cut, max(from, 1)-1)
}

// requestDrop wakes Run if it can drop entries. The caller must hold mu.
func (r *Truncation) requestDrop() {
	if r.droppable() <= r.dropped {
		return
	}
	select {
	case r.released <- struct{}{}:
	default:
	}
}

// These bound what one call of drop removes, so that a long log delays neither a snapshot nor a write.
const (
	dropEntries = 2 * snapshotEntries
	dropBytes   = 64 << 20
)

// drop removes entries that nothing needs from the start of the log.
func (r *Truncation) drop(ctx context.Context, log raft.LogStore) error {
	first, err := log.FirstIndex()
	if err != nil || ctx.Err() != nil {
		return err
	}
	r.mu.Lock()
	through := r.droppable()
	limit := r.upTo(max(first, r.dropped)) + dropBytes
	if i := slices.IndexFunc(r.marks, func(m mark) bool { return m.total > limit }); i >= 0 {
		through = min(through, r.marks[i].index)
	}
	r.mu.Unlock()
	// A purge or a snapshot from the leader may have removed them already.
	if first != 0 && first <= through {
		through = min(through, first+dropEntries)
		if err := log.DeleteRange(first, through); err != nil {
			return err
		}
	}
	r.noteDropped(through)
	return nil
}

func (r *Truncation) noteDropped(through uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropped = max(r.dropped, through)
	// upTo needs the last mark before the log's beginning.
	if i := slices.IndexFunc(r.marks, func(m mark) bool { return m.index > through }); i > 0 {
		r.marks = r.marks[i-1:]
	}
	r.requestDrop()
}
