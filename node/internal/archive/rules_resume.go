package archive

import (
	"slices"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/raftfsm"
)

// A person can call a restore off, and a node can return to an earlier host. The old log then continues, although its
// folder is replaced. It records that in two steps, which all versions read in the same way:
//
//  1. It appends a mark to its log. That entry isn't routine, so it voids the notes, and both folders are current.
//  2. If the restored log has no change that the old one lacks, a .replaces note calls it off. Otherwise, a person
//     must decide. After an undo, this step waits for the old log's next event, because a start may be an accident.
//
// The restored log can do the same in return, so hosts can take turns. But once the old log has new events, the
// restored one yields to it. An old log that never stopped writes no mark, because nobody has chosen it.
var (
	// markResumed says that the log has started again. It's no change: the log still yields to a [Successor], and
	// another log may replace it again.
	markResumed = raftfsm.NewMark("resumed")
	// markChanged counts as a change, so only a person can delete its folder.
	markChanged = raftfsm.NewMark("changed")
)

// hasResumedAfter reports whether an examined segment has a markResumed after an entry.
func (d *folder) hasResumedAfter(index uint64) bool {
	return slices.ContainsFunc(d.chain(index), func(f *file) bool { return f.content != nil && f.content.lastResumed > index })
}

// replacements returns the other logs' folders that have ever replaced this one, or one of each other.
func (d *folder) replacements() catalog {
	found := catalog{d}
	for i := 0; i < len(found); i++ {
		for _, note := range found[i].mentions {
			if note.in.log != d.log && note.in.hasBegun() && !slices.Contains(found, note.in) {
				found = append(found, note.in)
			}
		}
	}
	return found[1:]
}

// toMark returns the mark that a log must append to continue in its folder. ok is false if it needs or deserves none.
func (l listing) toMark(own ownLog, in *folder) (mark raftfsm.Operation, ok bool) {
	if !own.isStarting || !in.isIdleSinceReplaced() {
		return mark, false
	}
	if slices.ContainsFunc(in.replacements(), own.hasOverruled) {
		return markChanged, true
	}
	// A log with a successor only starts if it can't read the place in time.
	return markResumed, in.isReplaced() && !l.isSucceeded(in)
}

func (own ownLog) hasOverruled(d *folder) bool {
	return own.overruled != uuid.Nil && d.log == shortID(own.overruled)
}

// isSucceeded reports whether one of a folder's replacements has become its log's [Successor].
func (l listing) isSucceeded(d *folder) bool {
	stored, exists := l.successors[successorPath(d.cluster, d.family, d.log)]
	// The file follows its log's first full backup. An older one is left from a log that a person has deleted.
	mayHaveWritten := func(other *folder) bool { return !other.hasFirstFull() || !stored.Before(other.fulls[0].stored) }
	return exists && slices.ContainsFunc(d.replacements(), mayHaveWritten)
}

// hasFirstFull reports whether the folder still reaches back to its beginning. A second full backup takes a day.
func (d *folder) hasFirstFull() bool {
	return len(d.fulls) > 0 && d.fulls[0].made.Sub(d.begun).Abs() < day
}

// accountsFor returns the entry through which this log or an ancestor has replaced a folder, if they ever have.
func (own ownLog) accountsFor(d *folder) (index uint64, ok bool) {
	ancestors := own.logs()
	for _, note := range d.mentions {
		if ancestors[note.in.log] && note.in.hasBegun() {
			index = max(index, note.end.index)
			ok = true
		}
	}
	return index, ok
}

// opponents returns the current folders that have replaced this log's folder, or that this log has once replaced.
func (c catalog) opponents(own ownLog, in *folder) catalog {
	if len(in.fulls) == 0 || in.isReplaced() || c.hidesOriginalOf(in) {
		return nil // a restore needs the others
	}
	replacements := in.replacements()
	_, others := c.relatives(own.Lineage)
	return others.where(func(d *folder) bool {
		_, wasReplaced := own.accountsFor(d)
		return wasReplaced || slices.Contains(replacements, d)
	})
}

// toCompare returns the folders that toCallOff needs to have examined, each with an entry. This log lacks any
// change after that entry.
func (c catalog) toCompare(own ownLog, in *folder) map[*folder]uint64 {
	opponents := c.opponents(own, in)
	if len(opponents) == 0 {
		return nil
	}
	after := make(map[*folder]uint64)
	for _, d := range slices.Concat(opponents, in.replacements()) {
		if index, ok := own.accountsFor(d); ok {
			after[d] = index
		} else if d.hasFirstFull() {
			after[d] = d.fulls[0].end.index // see markEarlyChanges
		}
	}
	return after
}

// toCallOff returns the opponents to replace now, and the opponents to replace with the next event.
func (l listing) toCallOff(own ownLog, in *folder) (now, later catalog) {
	copies, replacements := l.folders.copiesOf(in.log), in.replacements()
	for _, d := range l.idleOpponents(own, in) {
		hasEvents := !own.isUnusedAt(in.end().position)
		if slices.Contains(replacements, d) {
			hasEvents = own.hasReturnedTo(in)
		}
		// Without an undo between the two, an accidental start neither loses a change nor brings back a mistake.
		if hasEvents || copies[d.log] || own.hasOverruled(d) {
			now = append(now, d)
		} else {
			later = append(later, d)
		}
	}
	return now, later
}

// hasReturnedTo reports whether publishers use a replaced log again. An event from before its start doesn't show that,
// even if a crash has delayed its copy until now.
func (own ownLog) hasReturnedTo(in *folder) bool {
	return in.hasEventsSinceReplaced() && in.end().position > own.known.StartedAt
}

// decisivePosition returns the position of the next event if that may call another log off, and otherwise 0.
func (own ownLog) decisivePosition(in *folder) uint64 {
	last := in.end().position
	// The old log of an unused one may resume at any time.
	if in.hasBegun() && (own.isUnusedAt(last) || len(in.mentions) > 0 && !own.hasReturnedTo(in)) {
		return max(last, own.known.StartedAt) + 1
	}
	return 0
}

// idleOpponents returns the opponents that have no change that this log lacks.
func (l listing) idleOpponents(own ownLog, in *folder) catalog {
	after := l.folders.toCompare(own, in)
	hasChanges := func(d *folder) bool {
		index, ok := after[d]
		return !ok || d.unexamined != nil || !d.isIdleAfter(index)
	}
	return l.folders.opponents(own, in).where(func(d *folder) bool {
		if _, ok := own.accountsFor(d); ok {
			return !hasChanges(d)
		}
		// Its first full backup may have events of its own, and has the changes of the replacements before it.
		hasEvents := l.isSucceeded(in) || d.end().position > in.end().position
		return !hasEvents && !slices.ContainsFunc(in.replacements(), hasChanges)
	})
}

// isUnusedAt reports whether the log is restored or recovered, and has no event of its own by a position.
func (own ownLog) isUnusedAt(position uint64) bool {
	return len(own.parted) > 0 && position <= own.parted[len(own.parted)-1]
}

// toYield returns the folder of a log with more events, if this log has none of its own by its last position. That's
// rule 3 of package lineage.
func (c catalog) toYield(own ownLog, last uint64) *folder {
	if !own.isUnusedAt(last) {
		return nil
	}
	known := own.known
	if known.Folder != "" && !known.isOf(own.Lineage[len(own.Lineage)-1]) {
		known = Progress{} // it's from before a recovery
	}
	ours, others := c.relatives(own.Lineage)
	// Its folder may have expired since it was called off.
	hasBegun := known.Copied > 0 || slices.ContainsFunc(c, func(d *folder) bool { return d.log == own.log() && d.hasBegun() })
	isCalledOff := hasBegun && areIdleSinceReplaced(ours)
	ahead := c.where(func(d *folder) bool {
		position := d.end().position
		if d.family != own.family() || d.log == own.log() || len(d.fulls) == 0 || position <= last {
			return false
		}
		// A restore leaves out events on purpose if it has seen them, or if they are in a rival that it didn't choose.
		if seen, wasSeen := known.Seen[d.name()]; wasSeen {
			return position > max(seen, known.Late[d.name()].Position)
		}
		if position == known.LeftOut[d.log] { // the same events in another folder, or those of an earlier undo
			return false
		}
		isLater := len(ours) > 0 && d.begun.After(ours[0].begun)
		entry, ok := known.SeenEntries[d.name()]
		return slices.Contains(others, d) && (isCalledOff || isLater || ok && d.hasResumedAfter(entry))
	})
	if len(ahead) == 0 || slices.ContainsFunc(ahead, own.hasOverruled) {
		return nil
	}
	return ahead[len(ahead)-1]
}
