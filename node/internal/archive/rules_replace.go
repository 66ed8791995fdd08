package archive

import (
	"slices"
)

// A restored or recovered log begins a new folder, and records in three steps that it takes the old log's place:
//
//  1. Before its first full backup, a .follows note says how much of the old folder the restore has seen. The note
//     counts from the moment in which the full backup arrives, so no kill leaves two current folders.
//  2. After that backup, a .replaces note says the same in the form that version 0.6.0 knows. That version would
//     choose the new folder even without a full backup, so this note can't come first.
//  3. With its first own event, the log becomes the old log's [Successor].
//
// If the old folder has a change after the noted entry, that's its only copy. The notes are then void, and a person
// must decide. The old log also voids them if it continues after all (rules_resume.go).

// replacedThrough returns the last entry that a note about the folder covers. ok is false if no note counts.
func (d *folder) replacedThrough() (index uint64, ok bool) {
	for _, note := range d.mentions {
		if note.in.hasBegun() {
			index = max(index, note.end.index)
			ok = true
		}
	}
	return index, ok
}

// isReplaced reports whether another folder has taken this one's place.
func (d *folder) isReplaced() bool {
	through, ok := d.replacedThrough()
	return ok && d.isIdleAfter(through) && !d.hasResumedAfter(through) && !d.isMarked && !d.runsNextToClone()
}

// isIdleSinceReplaced is like isReplaced, but stays true if the log has merely started again.
func (d *folder) isIdleSinceReplaced() bool {
	through, ok := d.replacedThrough()
	return ok && d.isIdleAfter(through)
}

// isIdleAfter reports whether the folder has no change after an entry.
func (d *folder) isIdleAfter(index uint64) bool {
	reached := index
	for _, f := range d.chain(index) {
		if f.hasChangeAfter(index) {
			return false
		}
		reached = f.end.index
	}
	return !d.isForked() && reached >= d.end().index // a missing entry counts as a change
}

// hasChangeAfter also returns true if the segment couldn't be read.
func (f *file) hasChangeAfter(index uint64) bool {
	return f.content == nil || f.content.lastChange > index
}

// isCoveredBy reports whether a note replaces all of the folder, which then holds without reading any of its files.
func (d *folder) isCoveredBy(note *file) bool {
	return note.kind == kindReplacement && note.end.index >= d.end().index
}

// seenBy returns what a log that was restored from a folder knows at its start. The entries that a restore has seen
// are either in the new log, or were left out on purpose. That's not true of a rival, which was merely not chosen.
func (c catalog) seenBy(restored *folder, entry uint64) Origin {
	origin := Origin{
		Restored: entry, Seen: make(map[string]uint64), SeenEntries: make(map[string]uint64), LeftOut: make(map[string]uint64),
	}
	hasRivals := len(c.current()) > 1
	for _, d := range c {
		if d.isGivenUp() && d.end().position > restored.end().position { // by an earlier undo
			origin.LeftOut[d.log] = max(origin.LeftOut[d.log], d.end().position)
		}
		isChosen := d.name() == restored.name()
		if !isChosen && (d.isReplaced() || hasRivals && d.hasBegun()) {
			continue
		}
		if !d.hasBegun() {
			origin.SeenEntries[d.name()] = 0 // it becomes a rival if its first full backup still arrives
			continue
		}
		origin.Seen[d.name()] = d.end().position
		origin.SeenEntries[d.name()] = d.end().index
	}
	return origin
}

// toFollow returns the folders for which a log must write a .follows note, each with the entry for that note.
func (c catalog) toFollow(own ownLog, in *folder) map[*folder]uint64 {
	// Noting a later entry would hide that two logs are in use.
	isOurs := func(note *file) bool { return note.in == in || note.in.log == in.log && note.in.hasBegun() }
	due := make(map[*folder]uint64)
	for _, d := range c {
		if d.family != in.family || d.log == in.log || d.isReplaced() || slices.ContainsFunc(d.mentions, isOurs) {
			continue
		}
		if entry, ok := own.known.SeenEntries[d.name()]; ok {
			due[d] = entry
		} else if c.hasAllEventsOf(d, own, in) {
			due[d] = d.end().index
		}
	}
	return due
}

// hasAllEventsOf decides by positions. A log knows no more after a recovery, a restore from a file, or a restore by
// version 0.6.0.
func (c catalog) hasAllEventsOf(d *folder, own ownLog, in *folder) bool {
	if len(own.known.Seen) > 0 {
		seen, ok := own.known.Seen[d.name()]
		return ok && d.end().position <= seen
	}
	// Positions don't show which of several histories this log continues. And once it has two full backups, it may
	// have deleted the right one.
	hasRival := slices.ContainsFunc(c.current(), func(other *folder) bool { return other != d && other.log == d.log })
	if hasRival || len(in.fulls) >= keptFulls {
		return false
	}
	for i, position := range slices.Backward(own.parted) {
		log := shortID(own.Lineage[i])
		if log == d.log {
			return d.end().position <= position
		}
		if d.hasBegun() && slices.ContainsFunc(c, func(later *folder) bool { return later.log == log && later.hasBegun() }) {
			return false // a later ancestor has had a reason not to replace d
		}
	}
	return false
}

// toReplace returns the folders for which a log must write a .replaces note, through their last entries.
func (c catalog) toReplace(own ownLog, in *folder) catalog {
	if len(in.fulls) == 0 || in.isReplaced() {
		return nil // a restore needs the others
	}
	ancestors, latest := own.logs(), in.lastCopied().stored.Add(day)
	return c.where(func(d *folder) bool {
		isEnough := func(note *file) bool {
			if !d.isCoveredBy(note) || note.stored.After(latest) { // the place's clock was ahead, so it wouldn't expire
				return false
			}
			// Deleting needs a note from this log's own past. And a person may delete a rival with its notes.
			return note.in == in || ancestors[note.in.log] && note.tick <= own.tick && note.in.isReplaced()
		}
		if d == in || d.family != in.family || d.unexamined != nil || slices.ContainsFunc(d.mentions, isEnough) {
			return false
		}
		// Before a rollback, this log may have acknowledged events that only d has.
		if d.log == in.log {
			return own.continues(d) || d.isLeft()
		}
		return d.isReplaced()
	})
}

// predecessor is a log that needs a [Successor].
type predecessor struct {
	path string
	// shared is [Successor.Shared].
	shared uint64
	// hasOther is set if the file already exists.
	hasOther bool
}

// toSucceed returns the logs whose successor this log becomes, as soon as it has events of its own.
func (l listing) toSucceed(own ownLog, in *folder) (due []predecessor) {
	if len(own.parted) == 0 || len(in.fulls) == 0 || in.isReplaced() {
		return nil
	}
	shared := make(map[string]uint64)
	calledOff := in.replacements() // this log's events may be older than those logs, so they yield by toYield instead
	for _, d := range l.folders {
		if d.family == in.family && d.log != in.log && d.isReplaced() && !slices.Contains(calledOff, d) {
			shared[d.log] = 0 // unknown, unless it's an ancestor
		}
	}
	for i, position := range own.parted {
		shared[shortID(own.Lineage[i])] = position
	}
	for log, position := range shared {
		path := successorPath(in.cluster, in.family, log)
		stored, exists := l.successors[path]
		// A person may have let this log's parent continue despite an earlier successor.
		isOutdated := position == own.parted[len(own.parted)-1] && stored.Before(in.fulls[0].stored)
		if !exists || isOutdated {
			due = append(due, predecessor{path: path, shared: position, hasOther: exists})
		}
	}
	return due
}

// relatives returns the current folders of a log's family: the log's own, and those of the other logs.
func (c catalog) relatives(l Lineage) (own, others catalog) {
	family := c.current().where(func(d *folder) bool { return d.family == l.family() && d.hasBegun() })
	isOwn := func(d *folder) bool { return d.log == l.log() }
	return family.where(isOwn), family.where(func(d *folder) bool { return !isOwn(d) })
}

// supersedes reports whether a log with a [Successor] must not start. It may start if it has made changes since, or
// if a person has deleted the other log's folder.
func (c catalog) supersedes(l Lineage) bool {
	own, others := c.relatives(l)
	return len(own.where((*folder).isGivenUp)) == len(own) && len(others) > 0
}

// isGivenUp is like isIdleSinceReplaced, but is also true if the folder is only kept for the late events of an undo.
func (d *folder) isGivenUp() bool {
	return d.isIdleSinceReplaced() || d.omittedThrough() > 0 && !d.hasEventsSinceReplaced()
}

func areIdleSinceReplaced(c catalog) bool {
	return len(c.where((*folder).isIdleSinceReplaced)) == len(c)
}
