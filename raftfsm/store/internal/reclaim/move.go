package reclaim

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

const (
	// moveBytes is the size from which a table is moved immediately. Compactions may merge smaller tables.
	moveBytes = 1 << 20
	// strandedTables is how many smaller tables may stay in L0. In a large store, no compaction picks them up,
	// and with about 500 files in L0, Pebble would merge each flush of dedup keys on its own.
	strandedTables = 32
)

// KeepMoving moves the tables of blocks from L0 to a lower level, now and after each signal of a flush. No
// other table has blocks in such a table's key range, so Pebble moves the file without rewriting it. If the
// table stayed in L0, Pebble could rewrite it once together with the dedup keys, because it adds a table to a
// compaction if that doesn't require another table of the level below.
func (r *Reclaimer) KeepMoving(ctx context.Context, flushed <-chan struct{}) {
	for {
		if err := r.moveBlocks(ctx); err != nil && ctx.Err() == nil {
			r.Logger.Warn("a table of blocks was not moved", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-flushed:
		}
	}
}

func (r *Reclaimer) moveBlocks(ctx context.Context) error {
	levels, err := r.DB.SSTables(pebble.WithKeyRangeFilter([]byte{layout.KindBlock}, layout.KeyAfter(layout.KindBlock)))
	if err != nil {
		return err
	}
	for _, keys := range rangesToMove(levels) {
		if ctx.Err() != nil {
			break
		}
		if err := r.Compact(ctx, keys.Start, keys.End); err != nil {
			return err
		}
	}
	return nil
}

// rangesToMove returns the keys of the tables that should leave L0. Adjacent small tables share a range, so they
// are merged on the way. Otherwise, frequent flushes would leave thousands of tiny files.
func rangesToMove(levels [][]pebble.SSTableInfo) (ranges []pebble.KeyRange) {
	var small []pebble.KeyRange
	for _, t := range levels[0] {
		// Compact rejects an end that equals the start, as it would for a table with a single block.
		keys := pebble.KeyRange{Start: t.Smallest.UserKey, End: slices.Concat(t.Largest.UserKey, []byte{0})}
		if t.Size >= moveBytes {
			ranges = append(ranges, keys)
		} else {
			small = append(small, keys)
		}
	}
	if len(small) <= strandedTables {
		return ranges
	}
	slices.SortFunc(small, func(a, b pebble.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	all := slices.Concat(levels...)
	for i, keys := range small {
		if i > 0 && areAdjacent(small[i-1], keys, all) {
			ranges[len(ranges)-1].End = keys.End
		} else {
			ranges = append(ranges, keys)
		}
	}
	return ranges
}

// areAdjacent reports whether b follows a, with none of the tables in between.
func areAdjacent(a, b pebble.KeyRange, tables []pebble.SSTableInfo) bool {
	gap := pebble.KeyRange{Start: a.End, End: b.Start}
	isInGap := func(t pebble.SSTableInfo) bool { return overlaps(&t.TableInfo, gap) }
	return bytes.Compare(gap.Start, gap.End) < 0 && !slices.ContainsFunc(tables, isInGap)
}
