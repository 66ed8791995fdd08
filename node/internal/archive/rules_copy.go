package archive

import (
	"slices"
	"time"
)

const (
	day = 24 * time.Hour
	// freeFulls is how many full backups a day may have before they are limited to one per hour.
	freeFulls = 5
)

// ownLog is what a leader knows about its history.
type ownLog struct {
	Lineage
	// parted is [Log.Parted].
	parted []uint64
	// applied is at least the last entry that any leader of this history had copied at the listing.
	applied uint64
	// hashes has the hash of each folder's last entry by its index, if the Raft log still contains that entry.
	hashes map[uint64]uint64
	// known is what the members remember of earlier rounds.
	known Progress
}

// toContinue returns the folder with a log's history, or nil if the log must begin a new one.
func (c catalog) toContinue(own ownLog) (found *folder) {
	for _, d := range c {
		// If two leaders have each begun a folder, the folder that got further wins.
		if own.continues(d) && (found == nil || d.end().index >= found.end().index) {
			found = d
		}
	}
	return found
}

// continues reports whether all entries in a folder are the log's. The log's id isn't enough: after a disk
// was rolled back, the log has the same id, and soon the same indexes and terms, but other entries.
func (own ownLog) continues(d *folder) bool {
	end := d.end()
	if d.log != own.log() || end.index > own.applied {
		return false
	}
	if hash, ok := own.hashes[end.index]; ok {
		return hash == end.hash
	}
	// The entry was dropped during a long outage. A rolled-back disk would remember less than the folder has.
	return d.name() == own.known.Folder && end.index <= own.known.Written
}

// unusedTime returns the first time, starting with at, that isn't in a folder's name.
func (c catalog) unusedTime(at time.Time) time.Time {
	at = at.Truncate(time.Millisecond)
	for slices.ContainsFunc(c, func(d *folder) bool { return d.begun.Equal(at) }) {
		at = at.Add(time.Millisecond)
	}
	return at
}

// hasLost reports whether the place lacks something that was reported as copied, and is still needed.
func (c catalog) hasLost(known Progress) bool {
	isWhole := func(r Range) bool {
		return r.Through.Entry >= known.Copied && (known.KeptFrom == 0 || r.From.Entry <= known.KeptFrom)
	}
	hasAll := func(d *folder) bool { return d.name() == known.Folder && slices.ContainsFunc(d.ranges(), isWhole) }
	return known.Copied > 0 && !slices.ContainsFunc(c, hasAll)
}

// toReplace returns the folders for which a log must now record in its own folder that it replaces them.
func (c catalog) toReplace(own ownLog, in *folder) catalog {
	if len(in.fulls) == 0 {
		return nil // a restore still needs the others
	}
	ours := c.where(func(d *folder) bool { return d.log == in.log })
	return c.where(func(d *folder) bool {
		switch {
		// Recording a void replacement again would hide that two logs are in use.
		case d == in || d.family != in.family || len(ours.replacementsOf(d)) > 0:
			return false
		// Before a rollback, this log may have acknowledged events that only d has. A person must decide.
		case d.log == in.log:
			return own.continues(d)
		}
		// An earlier replacement is repeated, because it disappears with its folder.
		return c.replaces(d) || c.isAccountedFor(d, own)
	})
}

// isAccountedFor reports whether each event in another log's folder is either in this log, or was knowingly left
// out by its restore. Otherwise, the old cluster has kept running during the restore, or a recovery has lost
// events. The folder then has their only copy, and must not be replaced and deleted.
func (c catalog) isAccountedFor(d *folder, own ownLog) bool {
	if seen, ok := own.known.Seen[d.name()]; ok {
		return d.end().position <= seen
	}
	// If a log has several histories, positions don't show which of them this log continues.
	if slices.ContainsFunc(c.current(), func(other *folder) bool { return other != d && other.log == d.log }) {
		return false
	}
	for i, position := range own.parted {
		if shortID(own.Lineage[i]) == d.log {
			return d.end().position <= position
		}
	}
	return false
}

// positions returns the last position of each folder, by its name.
func (c catalog) positions() map[string]uint64 {
	positions := make(map[string]uint64)
	for _, d := range c {
		positions[d.name()] = d.end().position
	}
	return positions
}

// fullTimes returns when the full backups were created.
func (c catalog) fullTimes() (made []time.Time) {
	for _, d := range c {
		for _, f := range d.fulls {
			made = append(made, f.made)
		}
	}
	return made
}

// isFullDue reports whether a folder whose full backups were made at these times needs its daily one.
func isFullDue(made []time.Time, now time.Time) bool { return countNear(made, now, day) == 0 }

// isFullAllowed keeps a crash loop from running up a bill.
func isFullAllowed(made []time.Time, now time.Time) bool {
	return countNear(made, now, day) < freeFulls || countNear(made, now, time.Hour) == 0
}

// countNear looks in both directions, so that a time from a clock that was years ahead prevents no backup.
func countNear(times []time.Time, now time.Time, distance time.Duration) (count int) {
	for _, at := range times {
		if now.Sub(at).Abs() < distance {
			count++
		}
	}
	return count
}
