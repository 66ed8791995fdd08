package read

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// PayloadsAt calls visit with the payloads of the live events at some ascending positions.
func (l *Log) PayloadsAt(ctx context.Context, ids []uint64, visit func(id uint64, payload []byte)) error {
	for len(ids) > 0 && ids[0] <= l.store.LastID() {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		found, last, err := l.liveInFirstBlock(ids)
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
func (l *Log) liveInFirstBlock(ids []uint64) (found []layout.Found, last uint64, err error) {
	if first := l.store.Horizon().First; ids[0] < first {
		return nil, first - 1, nil
	}
	db, err := l.store.Borrow()
	if err != nil {
		return nil, 0, err
	}
	defer l.store.Return()
	err = db.VisitBlock(ids[0], func(b layout.Block) {
		// The horizon is newer than the block, so it knows of each record that a purge has overwritten.
		live := selector{times: layout.Always, store: l.store, horizon: l.store.Horizon()}
		last = b.Last()
		end, _ := slices.BinarySearch(ids, last+1)
		for _, id := range ids[:end] {
			f := b.At(int(id - b.First))
			if live.judge(id, f.Record, &live.horizon.Erased) != selected {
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
