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
	// The files are sorted by their last entries.
	fulls, segments, replacements []*file
}

// readCatalog lists the folders below a path.
func readCatalog(ctx context.Context, p place.Place, below string) (catalog, error) {
	folders := make(map[string]*folder)
	err := p.List(ctx, below, func(stored place.File) {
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
		return nil, fmt.Errorf("list %s: %w", p, err)
	}
	for _, d := range folders {
		slices.SortFunc(d.fulls, byEnd)
		slices.SortFunc(d.segments, byEnd)
	}
	return slices.SortedFunc(maps.Values(folders), func(a, b *folder) int { return cmp.Compare(a.name(), b.name()) }), nil
}

func byEnd(a, b *file) int {
	return cmp.Or(cmp.Compare(a.end.index, b.end.index), a.made.Compare(b.made), cmp.Compare(a.first, b.first))
}

func (d *folder) add(f *file) {
	switch f.kind {
	case kindFull:
		d.fulls = append(d.fulls, f)
	case kindSegment:
		d.segments = append(d.segments, f)
	case kindReplacement:
		d.replacements = append(d.replacements, f)
	}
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
	// A folder whose first full backup never arrived has nothing that was reported as copied. But a
	// replacement proves that there was one, and its loss must not be passed over.
	begun := c.where(func(d *folder) bool { return len(d.fulls) > 0 || len(d.replacements) > 0 })
	if len(begun) == 0 {
		return c
	}
	current := begun.where(func(d *folder) bool { return !c.replaces(d) })
	if len(current) == 0 { // two logs have replaced each other
		return begun
	}
	return current
}

// replaces reports whether one of the folders has replaced d.
func (c catalog) replaces(d *folder) bool { return slices.ContainsFunc(c.replacementsOf(d), d.endsBy) }

// replacementsOf includes the replacements that are void.
func (c catalog) replacementsOf(d *folder) (found []*file) {
	name := d.name()
	for _, other := range c {
		for _, f := range other.replacements {
			if f.replaced == name {
				found = append(found, f)
			}
		}
	}
	return found
}

// endsBy reports whether a replacement still holds. Later entries void it, because the old log is then in use.
func (d *folder) endsBy(replacement *file) bool { return d.end().index <= replacement.end.index }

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
	is := func(other *file) bool { return other == f }
	rest := *d
	rest.fulls = slices.DeleteFunc(slices.Clone(d.fulls), is)
	rest.segments = slices.DeleteFunc(slices.Clone(d.segments), is)
	return &rest
}
