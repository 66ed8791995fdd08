package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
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

// idRange is a range of ids that includes both ends.
type idRange struct{ first, last uint64 }

// findRange returns the range with an id. The ranges must be sorted, and must not overlap.
func findRange(ranges []idRange, id uint64) (found idRange, ok bool) {
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].last >= id })
	if i == len(ranges) || ranges[i].first > id {
		return idRange{}, false
	}
	return ranges[i], true
}

// spans returns the range of the whole spans that r overlaps.
func (r idRange) spans() idRange { return idRange{r.first &^ (tableIDs - 1), r.last | (tableIDs - 1)} }

// spanOf returns the span with an id, including the spans that are joined with it.
func (g *generation) spanOf(id uint64) idRange {
	if joined := g.joined.Load(); joined != nil {
		if found, ok := findRange(*joined, id); ok {
			return found
		}
	}
	return idRange{id, id}.spans()
}

// idAt returns the id in a bound among the keys of blocks, which needn't be a valid key.
func idAt(bound []byte) uint64 {
	var id [8]byte
	copy(id[:], bound[1:])
	return binary.BigEndian.Uint64(id[:])
}

// tableGroup describes neighboring tables of blocks. Its range reaches from their first key to their last key.
type tableGroup struct {
	idRange
	tables int
	bytes  uint64
}

// groupTables divides the tables of the spans that end before an id into groups. No two groups share a span, and a
// group only exceeds joinedBytes if it can't be divided.
func groupTables(tables []pebble.SSTableInfo, before uint64) []tableGroup {
	var groups []tableGroup
	for _, t := range tables {
		keys := idRange{idAt(t.Smallest.UserKey), idAt(t.Largest.UserKey)}
		if t.Largest.IsExclusiveSentinel() { // the end of a deleted range
			keys.last--
		}
		if hasOnlyBlocks(&t) && keys.spans().last < before {
			groups = append(groups, tableGroup{keys, 1, t.Size})
		}
	}
	slices.SortFunc(groups, func(a, b tableGroup) int { return cmp.Compare(a.first, b.first) })
	groups = joinNeighbors(groups, func(a, b tableGroup) bool { return b.first <= a.spans().last })
	return joinNeighbors(groups, func(a, b tableGroup) bool { return a.bytes+b.bytes <= joinedBytes })
}

func joinNeighbors(groups []tableGroup, shouldJoin func(a, b tableGroup) bool) (joined []tableGroup) {
	for _, g := range groups {
		if len(joined) == 0 || !shouldJoin(joined[len(joined)-1], g) {
			joined = append(joined, g)
			continue
		}
		previous := &joined[len(joined)-1]
		previous.last = max(previous.last, g.last)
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
	levels, err := gen.db.SSTables(pebble.WithKeyRangeFilter([]byte{kindBlock}, after(kindBlock)))
	if err != nil {
		return nil, err
	}
	groups := groupTables(slices.Concat(levels...), s.currentHorizon().last)
	joined := make([]idRange, len(groups))
	for i, g := range groups {
		joined[i] = g.spans()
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
		for _, id := range []uint64{g.first, g.last} {
			if err := gen.touchBlock(blockKey(id)); err != nil {
				return err
			}
		}
		if err := gen.compact(ctx, blockKey(g.first), append(blockKey(g.last), 0)); err != nil {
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
