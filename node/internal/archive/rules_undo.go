package archive

import (
	"maps"
	"slices"
)

// An undo is a restore that leaves out a log's last entries on purpose. The old log may still store a few late events
// before the restored one starts for the first time:
//
//	old log        1-10  11-14  15   16 ...
//	                     seen   late
//	restored log   1-10            ^ first start
//
// Neither the seen nor the late events fence the restored log, or show that a person has returned to the old one. But
// nobody may have saved the late events, so their folder stays current until a person deletes it.

// atFirstStart adds the late events to the origin of an undo that starts for the first time.
func (o Origin) atFirstStart(c catalog) Origin {
	if !o.IsNewUndo {
		return o
	}
	leftOut := make(map[string]uint64)
	maps.Copy(leftOut, o.LeftOut)
	late := make(map[string]Point)
	for _, d := range c {
		seen, wasSeen := o.Seen[d.name()]
		// If another restore has replaced the folder in the meantime, this undo is out of date.
		if !wasSeen || d.isReplaced() {
			continue
		}
		leftOut[d.log] = max(leftOut[d.log], d.end().position)
		if d.end().position > seen {
			late[d.name()] = d.moment(d.end())
		}
	}
	o.IsNewUndo, o.LeftOut, o.Late = false, leftOut, late
	return o
}

// toRemark returns the .copies or .omits note that a log must write about a folder. ok is false if none is due.
func (o Origin) toRemark(d, in *folder) (k kind, through uint64, ok bool) {
	if slices.ContainsFunc(d.remarks, func(note *file) bool { return note.in == in }) {
		return "", 0, false
	}
	if late, isLate := o.Late[d.name()]; isLate {
		return kindOmits, late.Entry, true
	}
	// A restore that has seen two folders has taken an earlier one, and left out the current one.
	_, wasSeen := o.Seen[d.name()]
	isCopy := wasSeen && len(o.Seen) == 1 && o.Restored > 0 && o.SeenEntries[d.name()] == o.Restored
	return kindCopies, o.Restored, isCopy
}

// copiesOf returns a log, and the logs that are linked to it by restores that left nothing out. A restore without a
// .copies note counts as an undo, because neither a backup file nor version 0.8.0 tells the two apart.
func (c catalog) copiesOf(log string) map[string]bool {
	copies := map[string]bool{log: true}
	for count := 0; count < len(copies); {
		count = len(copies)
		for _, d := range c {
			for _, note := range d.remarks {
				if note.kind == kindCopies && (copies[d.log] || copies[note.in.log]) {
					copies[d.log], copies[note.in.log] = true, true
				}
			}
		}
	}
	return copies
}

// omittedThrough returns the folder's last entry when an undo started despite its late events, or 0.
func (d *folder) omittedThrough() (index uint64) {
	for _, note := range d.remarks {
		if note.kind == kindOmits && note.in.hasBegun() {
			index = max(index, note.end.index)
		}
	}
	return index
}

// hasEventsSinceReplaced reports whether the folder has events that no other log has taken over or left out.
func (d *folder) hasEventsSinceReplaced() bool {
	through, _ := d.replacedThrough()
	through = max(through, d.omittedThrough())
	for _, f := range d.files() {
		if f.end.index >= through { // a note names the end of a file, which may have expired since
			return d.end().position > f.end.position
		}
	}
	return false
}
