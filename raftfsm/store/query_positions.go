package store

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// PayloadsAt calls visit with the payload of the event at each of some ascending positions. It leaves out events that
// were removed or erased, or aren't stored yet. It reads each block once, and the caller may keep the payloads.
func (s *Store) PayloadsAt(ctx context.Context, ids []uint64, visit func(id uint64, payload []byte)) error {
	for len(ids) > 0 && ids[0] <= s.LastID() {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		found, last, err := s.liveInFirstBlock(ids)
		if err != nil {
			return err
		}
		for _, f := range found {
			visit(f.ID, f.Record.Payload())
		}
		done, _ := slices.BinarySearch(ids, last+1)
		ids = ids[done:]
	}
	return nil
}

// liveInFirstBlock copies the live events among ids from the block with the first id. It covers the ids up to last.
func (s *Store) liveInFirstBlock(ids []uint64) (found []layout.Found, last uint64, err error) {
	if first := s.currentHorizon().First; ids[0] < first {
		return nil, first - 1, nil
	}
	gen, err := s.borrow()
	if err != nil {
		return nil, 0, err
	}
	defer s.genMu.RUnlock()
	err = gen.blocks.VisitBlock(ids[0], func(b layout.Block) {
		// The horizon is newer than the block, so it knows of each record that a purge has overwritten.
		p := plan{store: s, horizon: s.currentHorizon()}
		last = b.Last()
		end, _ := slices.BinarySearch(ids, last+1)
		for _, id := range ids[:end] {
			f := b.At(int(id - b.First))
			if len(f.Record) == 0 || p.horizon.Erased.Has(id) || p.isRemoved(id, f.Record) {
				continue
			}
			f.Record = slices.Clone(f.Record)
			found = append(found, f)
		}
	})
	if errors.Is(err, view.ErrRemoved) {
		return nil, ids[0], nil
	}
	return found, last, err
}
