package store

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
	// rewriteBytes is about how many bytes of tables one step replaces. The limit keeps the extra disk space small,
	// and lets the node stop quickly.
	rewriteBytes = 64 << 20
	// spareShare leaves room for the store to grow by a tenth, because events keep arriving while rewriting waits.
	spareShare = 10
	// roomPoll is how often a waiting step checks the disk.
	roomPoll = 200 * time.Millisecond
)

// RewriteLacks returns how much more free disk space it would take to continue purging or shrinking blocks before
// the checkpoints are closed. It returns 0 unless that work is waiting.
func (s *Store) RewriteLacks() uint64 { return s.rewriteLacks.Load() }

// awaitRoom waits until the disk has room for a step, or no checkpoint keeps the old tables. In the meantime, it
// deletes the blocks that retention removes.
//
// The wait ends with the checkpoints, whose users close them once a backup or a copy stops advancing.
func (s *Store) awaitRoom(ctx context.Context, gen *generation) error {
	defer s.rewriteLacks.Store(0)
	for {
		lacks, err := s.lackOfRoom(gen)
		if err != nil || lacks == 0 {
			return err
		}
		if before := s.rewriteLacks.Swap(lacks); before == 0 {
			s.log.Warn("freeing erased and removed events waits for a backup or a copy to end, or for more disk space",
				"missing_bytes", lacks)
		}
		if err := s.deleteBlocks(ctx, gen, s.currentHorizon()); err != nil {
			return err
		}
		select {
		case <-time.After(roomPoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// lackOfRoom returns how many more bytes must be free for the next step.
func (s *Store) lackOfRoom(gen *generation) (uint64, error) {
	// Without a checkpoint, even a tight disk must not cause a wait: rewriting may be the only way to free space.
	if gen.checkpoints.Load() == 0 {
		return 0, nil
	}
	free, err := s.Free()
	if errors.Is(err, vfs.ErrUnsupported) { // an in-memory file system
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	// A step writes its blocks twice, first in a flush and then in a compaction.
	needed := s.opts.DiskReserve + 2*s.opts.rewriteBytes + gen.db.Metrics().DiskSpaceUsage()/spareShare
	return needed - min(needed, free), nil
}

// checkRoomToSweep returns an error if a step might fill the disk, which would stop the node. An erasure takes that risk
// because someone has asked for it, and shrinking because it frees space.
func (s *Store) checkRoomToSweep() error {
	free, err := s.Free()
	if errors.Is(err, vfs.ErrUnsupported) { // an in-memory file system
		return nil
	}
	if err != nil {
		return err
	}
	// A node that accepts events always sweeps, even if its disk is too small for the largest step.
	if needed := min(2*s.opts.rewriteBytes, s.opts.DiskReserve); free < needed {
		return fmt.Errorf("%w: purging what retention has removed needs %d free bytes, but there are %d",
			oncelog.ErrDiskFull, needed, free)
	}
	return nil
}
