package archive

import (
	"fmt"
	"maps"
	"slices"
	"sort"
)

// A clone has its original's id and past, so both may continue one folder. The folder is then forked: two of its
// files give one entry different hashes. Overlap alone is normal after an election.
//
//	both      1-10
//	clone           11-12  13-15
//	original        11----14  15----20
//
// A name only has the hash of the last entry. Here, the hash of entry 12 must be read from the segment 11-14, and so on.

// overlaps returns the entries whose hashes must be read from each segment, to compare it with the other files.
func (d *folder) overlaps() map[*file][]uint64 {
	files := d.files()
	wanted := make(map[*file][]uint64)
	for _, f := range d.segments {
		from := sort.Search(len(files), func(i int) bool { return files[i].end.index+1 >= f.first })
		var ends []point
		for i := from; i < len(files) && files[i].end.index < f.end.index; i++ {
			ends = append(ends, files[i].end)
		}
		// Usually, no file ends within the segment, and there is only one entry that it can continue.
		if !slices.ContainsFunc(ends, func(p point) bool { return p.index >= f.first || p.hash != ends[0].hash }) {
			continue
		}
		for _, p := range ends {
			wanted[f] = append(wanted[f], p.index)
		}
	}
	return wanted
}

// findBranches returns nil unless the folder is forked. Its overlaps must have been examined.
func (d *folder) findBranches() (branches catalog) {
	files := d.files()
	uses := make(map[*file]int)
	for i, last := range slices.Backward(files) {
		if uses[last] > 0 {
			continue
		}
		history := historyOfLast(files[:i+1])
		if len(history) == len(files) {
			return nil
		}
		for f := range history {
			uses[f]++
		}
		branches = append(branches, d.except(func(f *file) bool { return !history[f] }))
	}
	for _, b := range branches {
		// A branch is named after its first own file, so that it keeps its name while it grows.
		own := slices.DeleteFunc(b.files(), func(f *file) bool { return uses[f] > 1 })
		b.branch = fmt.Sprintf("%08x", own[0].end.hash>>32)
	}
	return branches
}

// historyOfLast returns the files that agree with the last of them. Two logs that share an entry also share all
// entries before it, so it's enough to compare each file's last entry.
func historyOfLast(files []*file) map[*file]bool {
	history := make(map[*file]bool)
	hashes := make(map[uint64]uint64)
	for _, f := range slices.Backward(files) {
		if hash, isKnown := hashes[f.end.index]; isKnown && hash != f.end.hash {
			continue
		}
		history[f] = true
		hashes[f.end.index] = f.end.hash
		if f.content != nil {
			maps.Copy(hashes, f.content.hashes)
		}
	}
	return history
}

// mayHideFork reports whether a recent overlap couldn't be read. Older files may be in cold storage, which must not
// prevent a restore.
func (d *folder) mayHideFork() bool {
	if d.unexamined == nil || len(d.fulls) == 0 {
		return false
	}
	recent := d.fulls[max(len(d.fulls)-keptFulls, 0)].end.index
	for f := range d.overlaps() {
		if f.content == nil && f.first > recent {
			return true
		}
	}
	return false
}

func (d *folder) isForked() bool { return len(d.branches) > 0 }

// histories returns the folders, with each forked one replaced by its branches.
func (c catalog) histories() (all catalog) {
	for _, d := range c {
		if d.isForked() {
			all = append(all, d.branches...)
		} else {
			all = append(all, d)
		}
	}
	return all
}
