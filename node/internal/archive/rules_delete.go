package archive

import (
	"slices"
	"time"

	"github.com/google/uuid"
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

// toDelete returns the paths of the files that no restore after the horizon needs. own is the folder that the
// log writes to. The folders of other logs stay, unless this log or an ancestor has replaced them.
func (c catalog) toDelete(l Lineage, own *folder, h horizon) (paths []string) {
	if len(own.fulls) == 0 {
		return nil
	}
	for _, f := range own.expired(h) {
		paths = append(paths, own.pathOf(f))
	}
	for _, f := range own.replacements {
		if !slices.ContainsFunc(c, func(d *folder) bool { return d.name() == f.replaced }) {
			paths = append(paths, own.pathOf(f))
		}
	}
	// A restored log continues the time of its ancestors, but not that of other relatives.
	ancestors := c.where(func(d *folder) bool {
		return slices.ContainsFunc(l, func(id uuid.UUID) bool { return shortID(id) == d.log })
	})
	family := c.where(func(d *folder) bool { return d.family == own.family })
	fulls := len(family.fullTimes())
	for _, d := range family {
		isLongAgo := func(f *file) bool { return d.endsBy(f) && h.hasPassed(f) }
		if d == own || fulls-len(d.fulls) < keptFulls || !slices.ContainsFunc(ancestors.replacementsOf(d), isLongAgo) {
			continue
		}
		fulls -= len(d.fulls)
		for _, f := range slices.Concat(d.fulls, d.segments, d.replacements) {
			paths = append(paths, d.pathOf(f))
		}
	}
	return paths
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

// expired returns the files before the full backup from which a restore to the horizon would start.
func (d *folder) expired(h horizon) []*file {
	base := d.base(h)
	if base < 0 {
		return nil
	}
	expired := slices.Clone(d.fulls[:base])
	for _, f := range d.segments {
		if f.end.index <= d.fulls[base].end.index {
			expired = append(expired, f)
		}
	}
	return expired
}
