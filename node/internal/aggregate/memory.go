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
	// canGrow reports whether the node's container has room for some bytes. promised is the sum for [share.promise].
	canGrow  func(bytes int) bool
	promised atomic.Int64
}

func newMemory(limit int, patience time.Duration) *memory {
	return &memory{
		limit: limit, patience: patience, free: semaphore.NewWeighted(int64(limit)),
		canGrow: func(int) bool { return true },
	}
}

// share is the memory that one aggregation holds.
type share struct {
	memory          *memory
	bytes, promised int
	// beforeWait, if set, is called before the share waits for other shares.
	beforeWait func()
}

// errNoMemory is the error of an aggregation that would fit if it were alone.
var errNoMemory = busyError{&oncelog.QueueFullError{RetryAfter: time.Second}}

// busyError replaces the text of an error that is about publishing.
type busyError struct{ cause error }

func (e busyError) Unwrap() error { return e.cause }
func (e busyError) Error() string {
	return "other aggregations are using this node's memory; try again later, or ask another node"
}

// tooLargeError is the error of an aggregation that doesn't fit even if it's alone.
type tooLargeError struct{ need string }

func (e tooLargeError) Unwrap() error { return oncelog.ErrTooManyGroups }
func (e tooLargeError) Error() string {
	return fmt.Sprintf("%v: the rows and distinct values need %s; group by fewer fields, use a longer window, "+
		"or aggregate a part of the events at a time, with since and until or with where", e.Unwrap(), e.need)
}

// grow makes the share at least bytes large.
func (s *share) grow(ctx context.Context, bytes int) error {
	before := s.bytes
	if err := s.take(ctx, bytes); err != nil {
		return err
	}
	// Most totals never use much of their first share. After that, one measurement for each MiB is enough.
	if before == 0 || s.bytes>>20 == before>>20 {
		return nil
	}
	err := s.awaitMemory(ctx, s.bytes-before)
	if err != nil {
		s.shrink(before) // or another worker would use the memory
	}
	return err
}

// take is grow without a look at the container.
func (s *share) take(ctx context.Context, bytes int) error {
	m, more := s.memory, int64(bytes-s.bytes)
	if bytes > m.limit {
		return tooLargeError{fmt.Sprintf("more than %d MiB", m.limit>>20)}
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
		if s.beforeWait != nil {
			s.beforeWait()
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
	s.promise(min(s.promised, bytes))
	less := int64(s.bytes - bytes)
	s.memory.held.Add(-less)
	s.memory.free.Release(less)
	s.bytes = bytes
}
