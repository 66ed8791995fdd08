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
