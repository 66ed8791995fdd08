package read

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// EventsAt yields the live events at some ascending positions.
func (l *Log) EventsAt(ctx context.Context, ids []uint64) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for left := ids; len(left) > 0 && left[0] <= l.store.LastID(); {
			found, last, err := l.liveInFirstBlock(left)
			if err := cmp.Or(err, context.Cause(ctx)); err != nil {
				yield(oncelog.Record{}, err)
				return
			}
			for i := range found {
				if !yield(found[i].Event(), nil) {
					return
				}
			}
			done, _ := slices.BinarySearch(left, last+1)
			left = left[done:]
		}
	}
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
