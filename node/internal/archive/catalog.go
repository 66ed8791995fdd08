package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"sort"
	"time"

	"github.com/oncelog/oncelog/node/place"
)

// catalog is the listing of a place, or of a part of it. The oldest folder comes first.
type catalog []*folder

// folder has the files of one history.
type folder struct {
	cluster string
	// begun is when the folder was created, by its leader's clock.
	begun time.Time
	// family and log are those of the log's [Lineage].
	family, log string
	// The full backups and the segments are sorted by their last entries.
	fulls, segments, notes []*file
	// mentions are the other folders' notes that replace this one, even if they are void. remarks are their
	// other notes about it.
	mentions, remarks []*file
	// isMarked is set if its log has appended a mark after the listing, which voids those notes.
	isMarked bool

	// branches has a folder for each history if there are several, and branch tells those apart.
	branches catalog
	branch   string
	// unexamined is why a segment couldn't be examined, or nil.
	unexamined error
}

// listing is all that a listing shows.
type listing struct {
	folders catalog
	// successors has the time at which each file of a [Successor] was stored, by its path.
	successors map[string]time.Time
}

// readCatalog lists the folders below a path.
func readCatalog(ctx context.Context, p place.Place, below string) (catalog, error) {
	l, err := list(ctx, p, below)
	return l.folders, err
}

func list(ctx context.Context, p place.Place, below string) (listing, error) {
	l := listing{successors: make(map[string]time.Time)}
	folders := make(map[string]*folder)
	err := p.List(ctx, below, func(stored place.File) {
		if path.Ext(stored.Name) == string(kindSuccessor) {
			l.successors[stored.Name] = stored.Stored
		}
		f, ok := parseFile(path.Base(stored.Name))
		if !ok {
			return
		}
		f.size, f.stored = stored.Size, stored.Stored
		dir := path.Dir(stored.Name)
		if folders[dir] == nil {
			d, ok := parseFolder(dir)
			if !ok {
				return
			}
			folders[dir] = d
		}
		folders[dir].add(f)
	})
	if err != nil {
		return listing{}, fmt.Errorf("list %s: %w", p, err)
	}
	for dir, d := range folders {
		slices.SortFunc(d.fulls, byEnd)
		slices.SortFunc(d.segments, byEnd)
		for _, note := range d.notes {
			if old := folders[path.Dir(dir)+"/"+note.replaced]; old != nil {
				old.addNoteAbout(note)
			}
		}
	}
	l.folders = slices.SortedFunc(maps.Values(folders), func(a, b *folder) int { return cmp.Compare(a.name(), b.name()) })
	return l, nil
}

func byEnd(a, b *file) int {
	return cmp.Or(
		cmp.Compare(a.end.index, b.end.index), a.made.Compare(b.made), cmp.Compare(a.first, b.first),
		cmp.Compare(a.end.hash, b.end.hash),
	)
}

func (d *folder) add(f *file) {
	f.in = d
	switch f.kind {
	case kindFull:
		d.fulls = append(d.fulls, f)
	case kindSegment:
		d.segments = append(d.segments, f)
	default:
		d.notes = append(d.notes, f)
	}
}

// addNoteAbout adds another folder's note about this one.
func (d *folder) addNoteAbout(note *file) {
	if note.kind.replaces() {
		d.mentions = append(d.mentions, note)
		return
	}
	d.remarks = append(d.remarks, note)
}

// files returns the full backups and the segments, sorted by their last entries.
func (d *folder) files() []*file {
	return slices.SortedFunc(slices.Values(slices.Concat(d.fulls, d.segments)), byEnd)
}

// where returns the folders for which keep returns true.
func (c catalog) where(keep func(*folder) bool) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(d *folder) bool { return !keep(d) })
}

func (c catalog) named(cluster string) catalog {
	return c.where(func(d *folder) bool { return d.cluster == cluster })
}

// current returns the folders that a restore would have to choose from. Usually, there is one.
func (c catalog) current() catalog {
	begun := c.where((*folder).hasBegun)
	if len(begun) == 0 {
		return c
	}
	current := begun.where(func(d *folder) bool { return !d.isReplaced() })
	if len(current) == 0 { // two logs have replaced each other
		return begun
	}
	return current
}

// hasBegun reports whether the folder's first full backup has arrived. Before that, nothing is reported as copied.
// A replacement proves that there was a full backup, and its loss must not be passed over.
func (d *folder) hasBegun() bool {
	return len(d.fulls) > 0 || slices.ContainsFunc(d.notes, func(f *file) bool { return f.kind == kindReplacement })
}

// isUsed is false for a folder with nothing but notes that don't count.
func (d *folder) isUsed() bool { return d.hasBegun() || len(d.segments) > 0 }

// end returns the folder's last entry, even if that's after a gap.
func (d *folder) end() (end point) {
	for _, files := range [][]*file{d.fulls, d.segments} {
		if n := len(files); n > 0 && files[n-1].end.index > end.index {
			end = files[n-1].end
		}
	}
	return end
}

// chain returns segments that continue after an entry without a gap, as far as possible.
func (d *folder) chain(after uint64) (chain []*file) {
	start := sort.Search(len(d.segments), func(i int) bool { return d.segments[i].end.index > after })
	for _, f := range d.segments[start:] {
		if f.first <= after+1 && f.end.index > after {
			chain = append(chain, f)
			after = f.end.index
		}
	}
	return chain
}

// reach returns the last file that a full backup leads to, which may be the backup itself.
func (d *folder) reach(full *file) *file {
	chain := d.chain(full.end.index)
	if len(chain) == 0 {
		return full
	}
	return chain[len(chain)-1]
}

// lastCopied returns the file with the last copied entry, or nil.
func (d *folder) lastCopied() *file {
	if len(d.fulls) == 0 {
		return nil
	}
	return d.reach(d.fulls[len(d.fulls)-1])
}

// without returns a copy of the folder that lacks a file.
func (d *folder) without(f *file) *folder {
	return d.except(func(other *file) bool { return other == f })
}

// intact returns a copy of the folder without the files that are empty, or known to be damaged.
func (d *folder) intact(damaged []string) *folder {
	return d.except(func(f *file) bool { return f.size == 0 || len(damaged) > 0 && slices.Contains(damaged, f.name()) })
}

func (d *folder) except(isLeftOut func(*file) bool) *folder {
	rest := *d
	rest.fulls = slices.DeleteFunc(slices.Clone(d.fulls), isLeftOut)
	rest.segments = slices.DeleteFunc(slices.Clone(d.segments), isLeftOut)
	return &rest
}
