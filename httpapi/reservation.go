package httpapi

import (
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
)

// reservation is the part of a budget that one request uses. A budget is a memory limit that all
// requests share. A reservation isn't safe for concurrent use.
type reservation struct {
	budget *semaphore.Weighted
	bytes  int64
	// spare, if set, replaces the budget once that has no room.
	spare *semaphore.Weighted
}

// freeBytes is the memory that each request, and each block of a stream, may use without a
// reservation. So small requests need no shared counter, and succeed even when the budget is used
// up.
const freeBytes = 16 << 10

// grow makes the reservation cover at least n bytes. If the budget has no room, it changes nothing
// and returns an [oncelog.ErrQueueFull].
func (r *reservation) grow(n int) error {
	more := int64(n) - freeBytes - r.bytes
	if more <= 0 {
		return nil
	}
	if !r.budget.TryAcquire(more) && !r.moveToSpare(more) {
		return fmt.Errorf("other requests use all memory for request bodies: %w", oncelog.ErrQueueFull)
	}
	r.bytes += more
	return nil
}

// moveToSpare takes the reserved bytes, and some more, from the spare budget instead. It reports whether they fit.
func (r *reservation) moveToSpare(more int64) bool {
	if r.spare == nil || !r.spare.TryAcquire(r.bytes+more) {
		return false
	}
	r.budget.Release(r.bytes)
	r.budget, r.spare = r.spare, nil
	return true
}

// shrink makes the reservation cover at most n bytes.
func (r *reservation) shrink(n int) {
	if less := r.bytes - max(int64(n)-freeBytes, 0); less > 0 {
		r.budget.Release(less)
		r.bytes -= less
	}
}

// release returns all bytes to the budget.
func (r *reservation) release() { r.shrink(0) }
