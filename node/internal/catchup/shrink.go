package catchup

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// wastefulChecks is how many checks in a row must find the file too large. Under load, the log's length
	// swings, and each attempt copies the log.
	wastefulChecks = 3
	// shrinkRetry is the pause after a failure.
	shrinkRetry = time.Minute
)

// shrink rewrites the log's file whenever most of it is unused, until ctx ends.
func (t *Tracker) shrink(ctx context.Context) {
	log := t.Group.Log
	for t.awaitWaste(ctx) {
		before := t.sizes()
		err := log.Shrink(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.Logger.Warn("the Raft log's file couldn't be shrunk; retrying", "error", err)
			sleep.For(ctx, shrinkRetry)
			continue
		}
		after := sizes{file: log.FileSize(), entries: before.entries}
		t.Logger.Info("shrank the Raft log's file", "from", before.file, "to", after.file)
		for !t.sizes().haveChangedSince(after) && t.Group.Truncation.IsWasteful(after.file) && ctx.Err() == nil {
			sleep.For(ctx, interval)
		}
	}
}

// sizes has the size of the log's file, and the estimate for its entries, in bytes.
type sizes struct{ file, entries int64 }

func (t *Tracker) sizes() sizes {
	return sizes{file: t.Group.Log.FileSize(), entries: t.Group.Truncation.SizeFrom(0).Disk}
}

// haveChangedSince reports whether another attempt could help. It doesn't if the entries are simply larger than
// their estimate. It does if the last attempt copied entries that were about to be dropped.
func (s sizes) haveChangedSince(attempt sizes) bool {
	return s.file != attempt.file || s.entries < attempt.entries*3/4
}

// CanSpareCopy reports whether the log's entries from an index onward can be copied to a new file, and still be kept
// for the members and backups that need them.
func (t *Tracker) CanSpareCopy(from uint64) bool {
	return t.hasSpaceToCopy(from) && !t.currentLimits().isExceededByCopy(t.Group.Truncation.SizeFrom(from))
}

// hasSpaceToCopy reports whether the log's entries from an index onward fit into a new file. A copy that fills
// the disk would stop the node.
func (t *Tracker) hasSpaceToCopy(from uint64) bool {
	return t.Disk.LastFree() > 2*uint64(t.Group.Truncation.SizeFrom(from).Disk)
}

// awaitWaste waits until the file is worth rewriting. It returns false if ctx ends first.
func (t *Tracker) awaitWaste(ctx context.Context) bool {
	truncation := t.Group.Truncation
	for checks := 0; checks < wastefulChecks; {
		if !sleep.For(ctx, membership.UntilNext(interval)) {
			return false
		}
		if t.hasSpaceToCopy(0) && truncation.IsWasteful(t.Group.Log.FileSize()) {
			checks++
		} else {
			checks = 0
		}
	}
	return true
}
