package aggregate

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// A small container may have no room for the whole budget. That depends on what else the node does, so it's measured
// while a result grows. A smaller fixed budget would reject totals that fit.
const (
	// keptForOthers is the room that a growing result leaves for publishing and for small totals.
	keptForOthers = 8 << 20
	// buildingBytes is about the most that one step of the index's builder allocates.
	buildingBytes = 40 << 20
	// memoryInterval is the pause between two looks for room. Each may collect the garbage.
	memoryInterval = 500 * time.Millisecond
)

// WatchMemory keeps garbage and aggregations within the memory of the node's container, until ctx ends.
func (r *Runner) WatchMemory(ctx context.Context) { r.container.Watch(ctx) }

// fits reports whether the container has room for some bytes, next to the promised memory.
func (m *memory) fits(bytes int) bool {
	return m.canGrow(bytes + int(m.promised.Load()) + keptForOthers)
}

// promise sets how much of the share will only be allocated later, so that no measurement shows it yet.
func (s *share) promise(bytes int) {
	s.memory.promised.Add(int64(bytes - s.promised))
	s.promised = bytes
}

// awaitMemory returns once the container has room for the last bytes that were added to the share.
func (s *share) awaitMemory(ctx context.Context, added int) error {
	m := s.memory
	needed := 2 * added // A hash table that doubles is allocated before the old one is freed.
	if m.fits(needed) {
		return nil
	}
	if !m.stalled.TryLock() {
		return errNoMemory
	}
	defer m.stalled.Unlock()
	ctx, cancel := context.WithTimeoutCause(ctx, m.patience, errNoMemory)
	defer cancel()
	for sleep.For(ctx, memoryInterval) {
		isAlone := m.held.Load() == int64(s.bytes) // first, because another total may end during the measurement
		if m.fits(needed) {
			return nil
		}
		if isAlone {
			return tooLargeError{"more memory than the node's container has left"}
		}
	}
	return context.Cause(ctx)
}

// buildingPace is the pace of the index's builder. It can always wait, so it leaves a full container to the totals.
func (r *Runner) buildingPace(ctx context.Context, step func() error) error {
	for r.memory.held.Load() >= largeBytes && !r.memory.fits(buildingBytes) {
		if !sleep.For(ctx, memoryInterval) {
			return context.Cause(ctx)
		}
	}
	return r.cores.builder.run(ctx, step)
}
