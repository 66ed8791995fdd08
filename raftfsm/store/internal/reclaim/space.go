package reclaim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
)

// Purging and shrinking replace tables. That usually takes little disk space, because each step frees the old
// tables. But a checkpoint keeps them, so rewriting a whole store during a backup would double its size.

const (
	// DefaultStepBytes is the usual [Config.StepBytes]. The limit keeps the extra disk space small,
	// and lets the node stop quickly.
	DefaultStepBytes = 64 << 20
	// spareShare leaves space for the store to grow by a tenth, because events keep arriving while rewriting waits.
	spareShare = 10
	// spacePoll is how often a waiting step checks the disk.
	spacePoll = 200 * time.Millisecond
)

// awaitSpaceAndDelete waits until the disk has space for a step, or no checkpoint keeps the old tables. In the
// meantime, it deletes the blocks that retention removes.
//
// The wait ends with the checkpoints, whose users close them once a backup or a copy stops advancing.
func (r *Reclaimer) awaitSpaceAndDelete(ctx context.Context) error {
	defer r.Waits.Lacks.Store(0)
	for {
		lacks, err := r.lackOfSpace()
		if err != nil || lacks == 0 {
			return err
		}
		if before := r.Waits.Lacks.Swap(lacks); before == 0 {
			r.Logger.Warn("freeing erased and removed events waits for a backup or a copy to end, or for more disk space",
				"missing_bytes", lacks)
		}
		if err := r.deleteBlocks(ctx, r.State().Horizon); err != nil {
			return err
		}
		select {
		case <-time.After(spacePoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// lackOfSpace returns how many more bytes must be free for the next step.
func (r *Reclaimer) lackOfSpace() (uint64, error) {
	// Without a checkpoint, even a tight disk must not cause a wait: rewriting may be the only way to free space.
	if r.Checkpoints.Load() == 0 {
		return 0, nil
	}
	free, err := r.Free()
	if errors.Is(err, vfs.ErrUnsupported) { // an in-memory file system
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	// A step writes its blocks twice, first in a flush and then in a compaction.
	needed := r.DiskReserve + 2*r.StepBytes + r.DB.Metrics().DiskSpaceUsage()/spareShare
	return needed - min(needed, free), nil
}

// checkSpaceToSweep returns an error if a step might fill the disk, which would stop the node. An erasure takes that risk
// because someone has asked for it, and shrinking because it frees space.
func (r *Reclaimer) checkSpaceToSweep() error {
	free, err := r.Free()
	if errors.Is(err, vfs.ErrUnsupported) { // an in-memory file system
		return nil
	}
	if err != nil {
		return err
	}
	// A node that accepts events always sweeps, even if its disk is too small for the largest step.
	if needed := min(2*r.StepBytes, r.DiskReserve); free < needed {
		return fmt.Errorf("%w: purging what retention has removed needs %d free bytes, but there are %d",
			oncelog.ErrDiskFull, needed, free)
	}
	return nil
}

// AwaitSpace waits until the disk has space for a step, or no checkpoint keeps the old tables. It leaves the blocks
// alone, so any goroutine may call it.
func (r *Reclaimer) AwaitSpace(ctx context.Context) error {
	for ctx.Err() == nil {
		if lacks, err := r.lackOfSpace(); err != nil || lacks == 0 {
			return err
		}
		select {
		case <-time.After(spacePoll):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
