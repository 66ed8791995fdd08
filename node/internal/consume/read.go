package consume

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog"
)

// maxReadTime is about how long a node reads the log at a time. The events found by then are
// useful, while a request that times out would lose all of them.
const maxReadTime = time.Second

// soon returns the deadline for a read that starts now.
func (k *Keeper) soon() time.Time { return time.Now().Add(k.readTime) }

// read is [store.Store.Read] up to the event last, and until a time, or without a limit if that is
// zero. If q.Whole is 0, it skips the events that retention removes in the meantime.
func (k *Keeper) read(
	ctx context.Context, until time.Time, q oncelog.Query, last uint64, visit func(oncelog.Record) (more bool),
) (reached uint64, err error) {
	q.Before = last + 1
	isOver := func() bool { return !until.IsZero() && !time.Now().Before(until) }
	for {
		q.After, err = k.Store.Read(ctx, q, isOver, visit)
		if q.Whole > 0 || !errors.Is(err, oncelog.ErrTrimmed) {
			return q.After, err
		}
	}
}

// event returns one event, unless retention has removed it or the settings don't select it.
func (k *Keeper) event(
	ctx context.Context, s *oncelog.ConsumerSettings, id uint64,
) (r oncelog.Record, found bool, err error) {
	q := queryOf(s, id-1)
	q.Before = id + 1
	for r, err := range k.Store.Events(ctx, q) {
		return r, err == nil, err
	}
	return r, false, nil
}

// nearby is how far apart two events can be for one read of both to be quicker than two reads.
const nearby = 32

// visitEvents calls visit with the index of each of the sorted positions, and with its event. That is nil if retention has
// removed it, or the settings don't select it.
func (k *Keeper) visitEvents(
	ctx context.Context, s *oncelog.ConsumerSettings, ids []uint64, visit func(i int, r *oncelog.Record) (more bool),
) error {
	next, more := 0, true
	// visitBefore passes over the events that a read hasn't found.
	visitBefore := func(id uint64) {
		for ; more && next < len(ids) && ids[next] < id; next++ {
			more = visit(next, nil)
		}
	}
	for more && next < len(ids) {
		last := next
		for last+1 < len(ids) && ids[last+1]-ids[last] <= nearby {
			last++
		}
		_, err := k.read(ctx, time.Time{}, queryOf(s, ids[next]-1), ids[last], func(r oncelog.Record) bool {
			visitBefore(r.ID)
			for ; more && next <= last && ids[next] == r.ID; next++ {
				more = visit(next, &r)
			}
			return more
		})
		if err != nil {
			return err
		}
		visitBefore(ids[last] + 1)
	}
	return nil
}

// sortOut divides sorted positions into those of the events that the settings select, and the others.
func (k *Keeper) sortOut(ctx context.Context, s *oncelog.ConsumerSettings, ids []uint64) (kept, gone []uint64, err error) {
	err = k.visitEvents(ctx, s, ids, func(i int, r *oncelog.Record) (more bool) {
		if r == nil {
			gone = append(gone, ids[i])
		} else {
			kept = append(kept, ids[i])
		}
		return true
	})
	return kept, gone, err
}
