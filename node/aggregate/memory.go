package aggregate

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
)

const (
	// memoryBytes is the memory that all aggregations of a node share.
	memoryBytes = 256 << 20
	// memoryPatience is how long an aggregation waits for others to free memory.
	memoryPatience = 5 * time.Second
)

// memory is a budget of bytes.
type memory struct {
	limit    int
	patience time.Duration
	free     *semaphore.Weighted
	// stalled is locked by the one aggregation that may wait while it holds memory. Two of them could
	// wait for each other, so the second one fails, which frees its memory for the first.
	stalled sync.Mutex
	// held is the sum of all shares. collecting is locked while limitGarbage runs.
	held       atomic.Int64
	collecting sync.Mutex
}

func newMemory(limit int, patience time.Duration) *memory {
	return &memory{limit: limit, patience: patience, free: semaphore.NewWeighted(int64(limit))}
}

// share is the memory that one aggregation holds.
type share struct {
	memory *memory
	bytes  int
}

// errNoMemory is the error of an aggregation that would fit if it were alone.
var errNoMemory = busyError{&oncelog.QueueFullError{RetryAfter: time.Second}}

// busyError replaces the text of an error that is about publishing.
type busyError struct{ cause error }

func (e busyError) Unwrap() error { return e.cause }
func (e busyError) Error() string {
	return "other aggregations are using this node's memory; try again later, or ask another node"
}

// grow makes the share at least bytes large.
func (s *share) grow(ctx context.Context, bytes int) error {
	m, more := s.memory, int64(bytes-s.bytes)
	if bytes > m.limit {
		return fmt.Errorf("%w: the rows and distinct values need more than %d MiB; "+
			"group by fewer fields, use a longer window, "+
			"or aggregate a part of the events at a time, with since and until or with where",
			oncelog.ErrTooManyGroups, m.limit>>20)
	}
	if more <= 0 {
		return nil
	}
	if !m.free.TryAcquire(more) {
		if s.bytes > 0 {
			if !m.stalled.TryLock() {
				return errNoMemory
			}
			defer m.stalled.Unlock()
		}
		ctx, cancel := context.WithTimeoutCause(ctx, m.patience, errNoMemory)
		defer cancel()
		if err := m.free.Acquire(ctx, more); err != nil {
			return context.Cause(ctx)
		}
	}
	m.held.Add(more)
	s.bytes = bytes
	return nil
}

// shrink reduces the share to bytes.
func (s *share) shrink(bytes int) {
	less := int64(s.bytes - bytes)
	s.memory.held.Add(-less)
	s.memory.free.Release(less)
	s.bytes = bytes
}
