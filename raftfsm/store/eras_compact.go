package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Pebble compacts where writes pile up, and nothing writes to an era after its end. So its last tables would stay in
// L0, where each costs a filter per lookup, and a drop wouldn't free them. This file compacts such eras. It finds its
// work in the list of tables, so it resumes after a restart or a snapshot.

// Pebble gets dropPatience to delete the tables of dropped eras on its own. The store checks after each dropPoll.
const (
	dropPatience = 30 * time.Second
	dropPoll     = 200 * time.Millisecond
)

// noteEraChange wakes keepCompactingEras. It never blocks.
func (g *generation) noteEraChange() {
	select {
	case g.erasChanged <- struct{}{}:
	default:
	}
}

// keepCompactingEras calls compactEras now and after each change of an era, until ctx ends.
func (s *Store) keepCompactingEras(ctx context.Context, gen *generation) {
	for {
		// Close and Swap interrupt this work, which must not fail the store.
		if err := s.compactEras(ctx, gen); err != nil && ctx.Err() == nil {
			s.fail(fmt.Errorf("compact old keys: %w", view.ReadError(err)))
			return
		}
		select {
		case <-gen.erasChanged:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Store) compactEras(ctx context.Context, gen *generation) error {
	topics := s.Eras()
	if len(topics) == 0 {
		return nil
	}
	// The last keys of an era, or its deletion, may still be in a memtable.
	if err := s.flushMemTables(gen); err != nil {
		return err
	}
	levels, err := gen.db.SSTables(pebble.WithKeyRangeFilter([]byte{kindDedup}, layout.KeyAfter(kindDedup)))
	if err != nil {
		return err
	}
	patience, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	isDropped := erasToCompact(levels, topics)
	for _, number := range slices.Sorted(maps.Keys(isDropped)) {
		if isDropped[number] {
			if err := gen.awaitDeletedTables(patience, number); err != nil {
				return err
			}
		}
		if err := s.compactEra(ctx, gen, number); err != nil {
			return err
		}
	}
	return nil
}

// erasToCompact returns the dropped eras at either end of a table, and such closed eras in L0. An era in the
// middle of a table is small, and gets compacted with its neighbors. The result shows which eras are dropped.
func erasToCompact(levels [][]pebble.SSTableInfo, topics []era.Topic) map[uint32]bool {
	isDropped := make(map[uint32]bool)
	isFirst, isClosed, isCurrent := make(map[uint32]bool), make(map[uint32]bool), make(map[uint32]bool)
	for _, t := range topics {
		isFirst[t.ID] = true
		isCurrent[t.Current.Number] = true
		for i := range t.Closed {
			isClosed[t.Closed[i].Number] = true
		}
	}
	consider := func(level int, bound []byte) {
		if len(bound) < 1+4 || bound[0] != kindDedup {
			return
		}
		n := binary.BigEndian.Uint32(bound[1:])
		hasEnded := (isFirst[n] || n >= era.FirstNumber) && !isCurrent[n]
		if hasEnded && (level == 0 || !isClosed[n]) {
			isDropped[n] = !isClosed[n]
		}
	}
	for level, tables := range levels {
		for i := range tables {
			consider(level, tables[i].Smallest.UserKey)
			consider(level, tables[i].Largest.UserKey)
		}
	}
	return isDropped
}

// awaitDeletedTables waits until little is left of a dropped era, or ctx ends. Soon after a flush, Pebble deletes the
// tables within a deleted range without reading them. A compaction that came first could read them all in one step.
func (g *generation) awaitDeletedTables(ctx context.Context, number uint32) error {
	keys := eraRange(number)
	for {
		if size, err := g.db.EstimateDiskUsage(keys.Start, keys.End); err != nil || size <= reclaim.DefaultStepBytes {
			return err
		}
		select {
		case <-time.After(dropPoll):
		case <-ctx.Done():
			return nil
		}
	}
}

// compactEra compacts an era in steps of about rewriteBytes. Its keys are hashes, so equal ranges have equal sizes.
func (s *Store) compactEra(ctx context.Context, gen *generation, number uint32) error {
	keys := eraRange(number)
	size, err := gen.db.EstimateDiskUsage(keys.Start, keys.End)
	if err != nil {
		return err
	}
	steps, start := size/s.opts.rewriteBytes+1, keys.Start
	for step := uint64(1); step <= steps; step++ {
		end := keys.End
		if step < steps {
			end = binary.BigEndian.AppendUint64(slices.Clone(keys.Start), math.MaxUint64/steps*step)
		}
		if err := gen.reclaimer.AwaitSpace(ctx); err != nil {
			return err
		}
		if err := gen.compact(ctx, start, end); err != nil {
			return err
		}
		start = end
	}
	return nil
}
