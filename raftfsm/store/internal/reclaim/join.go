package reclaim

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Each span of SpanIDs ids has its own tables: see [Spans]. A span within a run has no keys, and so no
// table. But a topic that keeps an event now and then would leave a tiny table in each span. So old spans with little
// data are joined. Nothing is stored about that, because the bounds of the tables show it.

const (
	// SpanIDs is the maximum range of event ids in one table of blocks, unless spans are joined. It's a power of two.
	SpanIDs = 1 << 16
	// joinedBytes is the size up to which spans are joined. Each change of a joined span rewrites that much.
	joinedBytes = 1 << 20
	// joinedTables is how many tables a merge needs to be worth a flush and a compaction.
	joinedTables = 4
)

// spansOf returns the range of the whole spans that r overlaps.
func spansOf(r layout.IDRange) layout.IDRange {
	return layout.IDRange{First: r.First &^ (SpanIDs - 1), Last: r.Last | (SpanIDs - 1)}
}

// Spans tells Pebble where the tables of blocks end. The zero value has no joined spans. It's safe for concurrent use.
type Spans struct {
	// joined has the spans that [Reclaimer.joinSpans] has chosen, in order.
	joined atomic.Pointer[[]layout.IDRange]
}

// At returns the span of a bound among the keys of blocks, including the spans that are joined with it.
func (s *Spans) At(bound []byte) layout.IDRange {
	id := idAt(bound)
	if joined := s.joined.Load(); joined != nil {
		if found, ok := layout.FindRange(*joined, id); ok {
			return found
		}
	}
	return spansOf(layout.IDRange{First: id, Last: id})
}

// idAt returns the id in a bound among the keys of blocks, which needn't be a valid key.
func idAt(bound []byte) uint64 {
	var id [8]byte
	copy(id[:], bound[1:])
	return binary.BigEndian.Uint64(id[:])
}

// tableGroup describes neighboring tables of blocks. Its range reaches from their first key to their last key.
type tableGroup struct {
	layout.IDRange
	tables int
	bytes  uint64
}

// groupTables divides the tables of the spans that end before an id into groups. No two groups share a span, and a
// group only exceeds joinedBytes if it can't be divided.
func groupTables(tables []pebble.SSTableInfo, before uint64) []tableGroup {
	var groups []tableGroup
	for _, t := range tables {
		keys := layout.IDRange{First: idAt(t.Smallest.UserKey), Last: idAt(t.Largest.UserKey)}
		if t.Largest.IsExclusiveSentinel() { // the end of a deleted range
			keys.Last--
		}
		if view.HasOnlyBlocks(&t) && spansOf(keys).Last < before {
			groups = append(groups, tableGroup{keys, 1, t.Size})
		}
	}
	slices.SortFunc(groups, func(a, b tableGroup) int { return cmp.Compare(a.First, b.First) })
	groups = joinNeighbors(groups, func(a, b tableGroup) bool { return b.First <= spansOf(a.IDRange).Last })
	return joinNeighbors(groups, func(a, b tableGroup) bool { return a.bytes+b.bytes <= joinedBytes })
}

func joinNeighbors(groups []tableGroup, shouldJoin func(a, b tableGroup) bool) (joined []tableGroup) {
	for _, g := range groups {
		if len(joined) == 0 || !shouldJoin(joined[len(joined)-1], g) {
			joined = append(joined, g)
			continue
		}
		previous := &joined[len(joined)-1]
		previous.Last = max(previous.Last, g.Last)
		previous.tables += g.tables
		previous.bytes += g.bytes
	}
	return joined
}

// joinSpans decides which spans will share their tables. It returns the groups of their present tables.
func (r *Reclaimer) joinSpans() ([]tableGroup, error) {
	if !r.State().MayHaveRuns {
		return nil, nil
	}
	levels, err := r.DB.SSTables(pebble.WithKeyRangeFilter([]byte{layout.KindBlock}, layout.KeyAfter(layout.KindBlock)))
	if err != nil {
		return nil, err
	}
	groups := groupTables(slices.Concat(levels...), r.State().Horizon.Last)
	joined := make([]layout.IDRange, len(groups))
	for i, g := range groups {
		joined[i] = spansOf(g.IDRange)
	}
	r.Spans.joined.Store(&joined)
	return groups, nil
}

// mergeSmallTables joins spans, and merges their tables.
func (r *Reclaimer) mergeSmallTables(ctx context.Context) error {
	groups, err := r.joinSpans()
	if err != nil {
		return err
	}
	for _, g := range groups {
		if g.tables < joinedTables || g.bytes > joinedBytes {
			continue
		}
		if err := r.awaitSpaceAndDelete(ctx); err != nil {
			return err
		}
		// Pebble only rewrites the tables of the last level that lie between the keys of a level above.
		for _, id := range []uint64{g.First, g.Last} {
			if err := r.touchBlock(layout.BlockKey(id)); err != nil {
				return err
			}
		}
		if err := r.Compact(ctx, layout.BlockKey(g.First), append(layout.BlockKey(g.Last), 0)); err != nil {
			return err
		}
	}
	return nil
}

// touchBlock repeats the last write of an old block's key, so that a compaction has to rewrite its tables. Only the
// goroutine of KeepDeleting may call it.
func (r *Reclaimer) touchBlock(key []byte) error {
	value, err := view.GetIfAny(r.DB, key)
	if err != nil {
		return err
	}
	if value == nil { // a run has absorbed the block
		return r.DB.Delete(key, pebble.NoSync)
	}
	return r.DB.Set(key, value, pebble.NoSync)
}
