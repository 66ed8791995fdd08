package archive

import (
	"slices"
	"time"

	"github.com/google/uuid"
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
	// tick is [Log.Tick].
	tick time.Duration
	// applied is at least the last entry that any leader of this history had copied at the listing.
	applied uint64
	// hashes has the hash of each folder's last entry by its index, if the Raft log still contains that entry.
	hashes map[uint64]uint64
	// known is what the members remember of earlier rounds.
	known Progress
	// isStarting is set at the first survey after the log has started.
	isStarting bool
	// overruled is [Log.Overruled].
	overruled uuid.UUID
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
	if d.log != own.log() || d.isForked() || end.index > own.applied {
		return false
	}
	if hash, ok := own.hashes[end.index]; ok {
		return hash == end.hash
	}
	// The entry was dropped during a long outage. A rolled-back disk would remember less than the folder has.
	if d.name() == own.known.Folder {
		return end.index <= own.known.Written
	}
	written, wasUsed := own.known.Elsewhere[d.name()]
	return wasUsed && end.index <= written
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
	hasAll := func(d *folder) bool {
		return d.name() == known.Folder && slices.ContainsFunc(d.intact(known.Damaged).ranges(), isWhole)
	}
	return known.Copied > 0 && !slices.ContainsFunc(c.histories(), hasAll)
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

// fullHistory is what decides when a folder needs its next full backup.
type fullHistory struct {
	made []time.Time
	// index and size are those of the newest full backup, and laterBytes is the size of the segments after it.
	index            uint64
	size, laterBytes int64
}

func (d *folder) fullHistory() fullHistory {
	if len(d.fulls) == 0 {
		return fullHistory{}
	}
	newest := d.fulls[len(d.fulls)-1]
	h := fullHistory{made: catalog{d}.fullTimes(), index: newest.end.index, size: newest.size}
	for _, f := range d.chain(h.index) {
		h.laterBytes += f.size
	}
	return h
}

// isDue reports whether the folder needs its regular full backup. purgeDue is [Log.PurgeDue].
func (h fullHistory) isDue(now time.Time, every, keep time.Duration, purgeDue uint64) bool {
	isOlderThan := func(age time.Duration) bool { return countNear(h.made, now, age) == 0 }
	switch {
	case !isOlderThan(day):
		return false
	// Erased events only leave the place once there are two later full backups.
	case purgeDue > h.index, keep > 0 && isOlderThan(keep):
		return true
	// Applying segments takes much longer than loading a full backup.
	case h.laterBytes >= h.size/2:
		return true
	}
	return isOlderThan(every)
}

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
