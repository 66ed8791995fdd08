package archive

import (
	"slices"
	"time"
)

// keptFulls is how many full backups always stay, in case one of them is damaged.
const keptFulls = 2

// horizon is the oldest moment that must stay restorable, on two independent clocks.
type horizon struct {
	// tick is the log's own time, and stored is the place's.
	tick   time.Duration
	stored time.Time
}

// hasPassed requires both clocks to agree, so that a wrong one deletes nothing.
func (h horizon) hasPassed(f *file) bool { return f.tick <= h.tick && !f.stored.After(h.stored) }

// deletion is a file that no restore needs anymore.
type deletion struct {
	*file
	// after is nil, or a folder that must be gone first, because it would be current again without this note.
	after *folder
}

// toDelete returns the files that no restore after the horizon needs. own is the folder that the log writes to, and
// intact is that folder without its damaged files. Other folders stay, unless this log or an ancestor has replaced them.
func (c catalog) toDelete(l Lineage, own, intact *folder, h horizon) (due []deletion) {
	if len(intact.fulls) == 0 {
		return nil
	}
	if base := intact.base(h); base >= 0 {
		for _, f := range own.before(intact.fulls[base]) {
			due = append(due, deletion{file: f})
		}
	}
	subjects := make(map[*file]*folder)
	for _, d := range c {
		for _, note := range slices.Concat(d.mentions, d.remarks) {
			subjects[note] = d
		}
	}
	for _, d := range c.expired(l, own, len(own.fulls)-len(intact.fulls), h) {
		for _, f := range slices.Concat(d.fulls, d.segments, d.notes) {
			next := deletion{file: f}
			if old := subjects[f]; old != nil && f.kind.replaces() && old.isReplacedBy(f) && !own.covers(old) {
				next.after = old
			}
			due = append(due, next)
		}
	}
	for _, note := range own.notes {
		if !own.needs(note, subjects[note], h) {
			due = append(due, deletion{file: note})
		}
	}
	return due
}

// needs reports whether one of the folder's notes must stay. old is the folder that the note is about, or nil.
func (d *folder) needs(note *file, old *folder, h horizon) bool {
	switch {
	case note.kind == kindStopped:
		return !h.hasPassed(note) // a bucket may lock recent files
	case old == nil:
		return false
	}
	return !note.kind.replaces() || !d.covers(old) || old.isCoveredBy(note)
}

// isReplacedBy is false for an outdated note. Two folders that have taken turns would otherwise wait for each other.
func (d *folder) isReplacedBy(note *file) bool {
	through, _ := d.replacedThrough()
	return d.isReplaced() && note.end.index >= through
}

// covers reports whether one of the folder's notes replaces all of another folder.
func (d *folder) covers(old *folder) bool {
	return slices.ContainsFunc(old.mentions, func(note *file) bool { return note.in == d && old.isCoveredBy(note) })
}

// expired returns the other folders that can be deleted as a whole.
func (c catalog) expired(l Lineage, own *folder, damagedFulls int, h horizon) (expired catalog) {
	ancestors := l.logs()
	family := c.where(func(d *folder) bool { return d.family == own.family })
	fulls := len(family.fullTimes()) - damagedFulls
	for _, d := range family {
		if d == own || d.isForked() || d.unexamined != nil || fulls-len(d.fulls) < keptFulls {
			continue
		}
		// A restored log continues the time of its ancestors, but not that of other relatives.
		isLongAgo := func(note *file) bool {
			return ancestors[note.in.log] && h.hasPassed(note) && (d.isCoveredBy(note) || !d.hasBegun())
		}
		// Such notes are left by a kill before the first full backup, or by the deletions of version 0.6.0.
		isAbandoned := !d.isUsed() && slices.ContainsFunc(d.notes, h.hasPassed)
		if isAbandoned || slices.ContainsFunc(d.mentions, isLongAgo) {
			fulls -= len(d.fulls)
			expired = append(expired, d)
		}
	}
	return expired
}

// base returns the number of the oldest full backup that must stay, or -1 if none is old enough to tell.
func (d *folder) base(h horizon) int {
	for i := len(d.fulls) - keptFulls; i >= 0; i-- {
		if h.hasPassed(d.fulls[i]) {
			return i
		}
	}
	return -1
}

// keptFrom returns where the folder's newest range begins after the deletions. The folder must have a range.
func (d *folder) keptFrom(h horizon) uint64 {
	ranges := d.ranges()
	return max(ranges[len(ranges)-1].From.Entry, d.fulls[max(d.base(h), 0)].end.index)
}

// expiredBefore returns the entry before which a leader may have deleted the files, given its horizon's tick, or 0.
func (d *folder) expiredBefore(tick time.Duration) uint64 {
	for i := len(d.fulls) - keptFulls; i >= 0; i-- {
		if d.fulls[i].tick <= tick {
			return d.fulls[i].end.index
		}
	}
	return 0
}

// before returns the files that a restore from a full backup doesn't need.
func (d *folder) before(full *file) []*file {
	files := slices.Clone(d.fulls[:slices.Index(d.fulls, full)])
	for _, f := range d.segments {
		if f.end.index <= full.end.index {
			files = append(files, f)
		}
	}
	return files
}
