package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Each span of tableIDs ids has its own tables: see [generation.spanPolicy]. A span within a run has no keys, and so no
// table. But a topic that keeps an event now and then would leave a tiny table in each span. So old spans with little
// data are joined. Nothing is stored about that, because the bounds of the tables show it.

const (
	// joinedBytes is the size up to which spans are joined. Each change of a joined span rewrites that much.
	joinedBytes = 1 << 20
	// joinedTables is how many tables a merge needs to be worth a flush and a compaction.
	joinedTables = 4
)

// spansOf returns the range of the whole spans that r overlaps.
func spansOf(r layout.IDRange) layout.IDRange {
	return layout.IDRange{First: r.First &^ (tableIDs - 1), Last: r.Last | (tableIDs - 1)}
}

// spanOf returns the span with an id, including the spans that are joined with it.
func (g *generation) spanOf(id uint64) layout.IDRange {
	if joined := g.joined.Load(); joined != nil {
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
		if hasOnlyBlocks(&t) && spansOf(keys).Last < before {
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
func (s *Store) joinSpans(gen *generation) ([]tableGroup, error) {
	if !s.UsesEras() {
		return nil, nil
	}
	levels, err := gen.db.SSTables(pebble.WithKeyRangeFilter([]byte{kindBlock}, layout.KeyAfter(kindBlock)))
	if err != nil {
		return nil, err
	}
	groups := groupTables(slices.Concat(levels...), s.currentHorizon().Last)
	joined := make([]layout.IDRange, len(groups))
	for i, g := range groups {
		joined[i] = spansOf(g.IDRange)
	}
	gen.joined.Store(&joined)
	return groups, nil
}

// mergeSmallTables joins spans, and merges their tables.
func (s *Store) mergeSmallTables(ctx context.Context, gen *generation) error {
	groups, err := s.joinSpans(gen)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if g.tables < joinedTables || g.bytes > joinedBytes {
			continue
		}
		if err := s.awaitRoom(ctx, gen); err != nil {
			return err
		}
		// Pebble only rewrites the tables of the last level that lie between the keys of a level above.
		for _, id := range []uint64{g.First, g.Last} {
			if err := gen.touchBlock(layout.BlockKey(id)); err != nil {
				return err
			}
		}
		if err := gen.compact(ctx, layout.BlockKey(g.First), append(layout.BlockKey(g.Last), 0)); err != nil {
			return err
		}
	}
	return nil
}

// touchBlock repeats the last write of an old block's key, so that a compaction has to rewrite its tables. Only the
// goroutine of deleteRemoved may call it.
func (g *generation) touchBlock(key []byte) error {
	value, err := getIfAny(g.db, key)
	if err != nil {
		return err
	}
	if value == nil { // a run has absorbed the block
		return g.db.Delete(key, pebble.NoSync)
	}
	return g.db.Set(key, value, pebble.NoSync)
}
