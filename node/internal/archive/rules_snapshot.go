package archive

import (
	"context"
	"slices"
)

// A node can move by a snapshot of its disk. Until the old machine stops, it adds routine entries to the folder, such
// as the checkpoint of its stop. The new machine has other entries at those indexes, so it begins a folder of its own:
//
//	both           1-10
//	old machine          11          a checkpoint
//	new machine          11  12 ...  an election, and new events
//
// A clone for a test does the same, but its original keeps running. So the new folder only replaces the old one if that
// already ends with the note of a normal stop, and has no change after the last shared entry. Any later entry in the
// old folder voids the replacement, even a routine one.

// findShared returns the last entry that the log is known to share with each folder that it may have moved from. It
// also examines the segments after that entry.
func (w *writer) findShared(ctx context.Context, all catalog, in *folder) map[*folder]uint64 {
	if in.hasBegun() {
		return nil // a machine that stops now has run next to this one, and may only be restarting
	}
	shared := make(map[*folder]uint64)
	for _, d := range all {
		if d == in || d.log != in.log || d.isForked() || d.isLeft() || !d.endsWithStop() {
			continue
		}
		for _, f := range slices.Backward(d.files()) {
			if w.hasEntry(f.end.index, f.end.hash) {
				shared[d] = w.examineAfter(ctx, d, f.end.index)
				break
			}
		}
	}
	return shared
}

// examineAfter reads the segments after a shared entry, and returns that entry or a later shared one.
func (w *writer) examineAfter(ctx context.Context, d *folder, shared uint64) uint64 {
	// The snapshot may be from the middle of a round, so the next segment may begin with shared changes.
	if next := d.chain(shared); len(next) > 0 && w.examiner.read(ctx, next[0], nil) == nil {
		if c := next[0].content; c != nil && c.lastChange > shared && w.hasEntry(c.lastChange, c.lastChangeHash) {
			shared = c.lastChange
		}
	}
	// A segment that can't be read counts as a change, so its folder stays a rival.
	_ = w.examiner.readAfter(ctx, d, shared)
	return shared
}

// hasEntry returns false for an entry that the Raft log has dropped.
func (w *writer) hasEntry(index, hash uint64) bool {
	if index > w.Log.Applied() {
		return false
	}
	entry, err := w.Log.Entry(index)
	return err == nil && hashOf(entry) == hash
}

// toLeave returns the folders of the log's own id that need a .follows note, each with the entry for that note.
func toLeave(shared map[*folder]uint64, in *folder) map[*folder]uint64 {
	due := make(map[*folder]uint64)
	for d, through := range shared {
		end := d.end().index
		isNoted := slices.ContainsFunc(d.mentions, func(note *file) bool { return note.in == in && note.end.index >= end })
		if !isNoted && d.isIdleAfter(through) {
			due[d] = end
		}
	}
	return due
}

func (d *folder) endsWithStop() bool {
	return slices.ContainsFunc(d.notes, func(note *file) bool { return note.kind == kindStopped && note.end.index == d.end().index })
}

// runsNextToClone reports whether the folder has got more entries since a folder of the same log replaced it.
func (d *folder) runsNextToClone() bool {
	through, _ := d.replacedThrough()
	return d.end().index > through && slices.ContainsFunc(d.mentions, func(note *file) bool {
		return note.in.log == d.log && note.in.hasBegun() && note.end.index == through
	})
}

// hidesOriginalOf reports whether a folder may be a clone's, while another log has replaced its original. If the clone
// called that log off, a restore would return the clone.
func (c catalog) hidesOriginalOf(in *folder) bool {
	return slices.ContainsFunc(c, func(d *folder) bool {
		return d != in && d.log == in.log && d.hasBegun() && d.isReplaced() && !d.isLeft()
	})
}

// isLeft reports whether a folder of the same log has replaced this one, and so has all its changes.
func (d *folder) isLeft() bool {
	return slices.ContainsFunc(d.mentions, func(note *file) bool {
		return note.in.log == d.log && note.in.hasBegun() && d.isReplacedBy(note)
	})
}
