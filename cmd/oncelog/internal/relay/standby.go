package relay

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
)

const (
	// frozenAfter is how long a row can stay first before the relay with the lock counts as frozen.
	frozenAfter = 20 * time.Second
	// lookInterval is how often a relay without the lock looks at the first row, which can be as slow as a poll.
	lookInterval = 2 * time.Second
)

// standby is what a relay has seen since it last had the lock.
type standby struct {
	// first has been the first row from since to lookedAt.
	first           oncelog.Key
	since, lookedAt time.Time
	// isWaiting is set while the relay waits for the lock, and isOver once it continues without it.
	isWaiting, isOver bool
}

// watchLock lets the relay wait, unless it has the lock, or has waited long enough for it.
func (r *Relay) watchLock(ctx context.Context, s outbox.State) error {
	w := &r.standby
	if s.HasLock {
		*w = standby{}
		return nil
	}
	w.isWaiting = !w.isOver
	if w.isOver || time.Since(w.lookedAt) < lookInterval {
		return nil
	}
	rows, err := r.outbox.Read(ctx, s, 1, 1, nil)
	if err != nil {
		return err
	}
	w.lookedAt = time.Now()
	switch {
	case len(rows) == 0:
		w.since = time.Time{}
	case w.since.IsZero() || rows[0].Event.Key() != w.first:
		w.first, w.since = rows[0].Event.Key(), w.lookedAt
	case w.lookedAt.Sub(w.since) >= frozenAfter:
		holder, err := r.outbox.LockHolder(ctx)
		if err != nil {
			return err
		}
		if holder == "" { // The lock was just released, so the next round can take it.
			return nil
		}
		r.Say("another relay has the lock, in the database's process %s, but row %d has been first for %s; continuing without the lock",
			holder, rows[0].ID, frozenAfter)
		w.isWaiting, w.isOver = false, true
	}
	return nil
}
