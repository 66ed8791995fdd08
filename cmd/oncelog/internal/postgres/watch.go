package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// watchEvery is how often the sink asks what a transaction waits for.
	watchEvery = 3 * time.Second
	// slow is how long a transaction can take for an unknown reason before people are told.
	slow = 15 * time.Second
)

// watch reports what the next transaction waits for, until stop is called.
func (s *Sink) watch(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for begun := time.Now(); ; {
			if !sleep.For(ctx, watchEvery) {
				return
			}
			reason := s.obstacle(ctx)
			if reason == nil && time.Since(begun) >= slow {
				reason = fmt.Errorf("a transaction has been running for more than %s", slow)
			}
			if reason != nil && ctx.Err() == nil {
				s.Waiting(reason)
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
		s.backend.Store(nil)
	}
}

// obstacle returns what the current transaction waits for, or nil if that's unknown. The sink's
// connection is busy, so obstacle opens another one.
func (s *Sink) obstacle(ctx context.Context) error {
	backend := s.backend.Load()
	if backend == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, watchEvery) // A pooler may have no connection to spare.
	defer cancel()
	conn, err := s.address.Connect(ctx, nil)
	if err != nil {
		return nil
	}
	defer Close(conn)
	row, _ := FirstRow(ctx, conn, `SELECT own.wait_event, other.pid, other.usename, other.application_name
		FROM pg_stat_activity own
		LEFT JOIN pg_stat_activity other ON other.pid = (pg_blocking_pids(own.pid))[1] WHERE own.pid = $1`, *backend)
	switch {
	case row == nil:
		return nil
	case row[0] == "SyncRep":
		return errors.New("no synchronous replica has confirmed the commit yet")
	case row[1] != "":
		return fmt.Errorf("process %s holds a lock (user %s, application %s)",
			row[1], cmp.Or(row[2], "unknown"), cmp.Or(row[3], "unknown"))
	}
	return nil
}
