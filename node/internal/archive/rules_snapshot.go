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
// If the old folder has no change after the last shared entry, the new one replaces it, as after a restore
// (rules_replace.go). A later change in the old folder voids that in the same way.

// findShared returns the last entry that the log is known to share with each other folder of its id. It also examines
// the segments after that entry.
func (w *writer) findShared(ctx context.Context, all catalog, in *folder) map[*folder]uint64 {
	shared := make(map[*folder]uint64)
	for _, d := range all {
		if d == in || d.log != in.log || d.isForked() || d.isReplaced() {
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
	// A segment that can't be read counts as a change, so its folder stays a rival until a later survey.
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
		isNoted := slices.ContainsFunc(d.mentions, func(note *file) bool { return note.in == in && note.end.index >= through })
		// The note counts as soon as its folder has a full backup, so the shared entries must be there by then.
		hasShared := !in.hasBegun() || in.end().index >= through
		if !isNoted && hasShared && !in.isReplaced() && d.isIdleAfter(through) {
			due[d] = through
		}
	}
	return due
}

// isLeft reports whether a folder of the same log has replaced this one, and so has all its changes.
func (d *folder) isLeft() bool {
	return slices.ContainsFunc(d.mentions, func(note *file) bool {
		return note.in.log == d.log && note.in.hasBegun() && d.isReplacedBy(note)
	})
}
