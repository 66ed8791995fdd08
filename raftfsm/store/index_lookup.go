package store

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// manyCandidates is how many events of a file are worth reading one by one. A value with more is in
	// nearly all blocks, which a scan reads faster.
	manyCandidates = indexFileIDs / 32
	// manyCandidatesInTime takes its place if the query selects only a part of the file's time, because the
	// time index may then find far fewer blocks.
	manyCandidatesInTime = indexFileIDs / 256
	// stepLookups is how many files a query consults in one step, which takes a few milliseconds.
	stepLookups = 128
	// partialFiles is how many files a total may read although it only selects a part of their time. With a few
	// late events in each file, even the shortest span overlaps them all, and only the time index can rule them out.
	partialFiles = 64
)

// candidate is an event that may match a query.
type candidate struct {
	id uint64
	// block is the first id of the event's block, or 0 if that is unknown. Without this key, Pebble must seek
	// backward, and usually decompresses the following block too.
	block uint64
}

// candidates is sorted by id.
type candidates []candidate

func (c candidates) sort() {
	slices.SortFunc(c, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
}

func (c candidates) search(id uint64) (i int, found bool) {
	return slices.BinarySearchFunc(c, id, func(a candidate, id uint64) int { return cmp.Compare(a.id, id) })
}

func (c candidates) lacks(other candidate) bool {
	_, found := c.search(other.id)
	return !found
}

// blockOf returns [candidate.block] for any event.
func (c candidates) blockOf(id uint64) uint64 {
	if i, found := c.search(id); found {
		return c[i].block
	}
	return 0
}

// stretch is a range of ids, with what the field index knows about a query's events in it.
type stretch struct {
	first, last uint64
	// If isIndexed is set, only the candidates can match. Otherwise any event can.
	isIndexed  bool
	candidates candidates
	// times encloses the timestamps in an indexed stretch.
	times layout.Span
	// file is set if a worker can read its columns instead of the blocks.
	file *indexFile
}

func (s *stretch) has(id uint64) bool { return s.first <= id && id <= s.last }

// next returns the first id at or after id that the stretch doesn't rule out. It may be outside of the stretch.
func (s *stretch) next(id uint64) uint64 {
	if !s.isIndexed { // the usual case, which this check lets the compiler inline
		return id
	}
	return s.seek(id, false)
}

// seek is next for either direction.
func (s *stretch) seek(id uint64, descending bool) uint64 {
	if !s.isIndexed || !s.has(id) {
		return id
	}
	switch i, found := s.candidates.search(id); {
	case found:
		return id
	case descending && i > 0:
		return s.candidates[i-1].id
	case descending:
		return s.first - 1
	case i < len(s.candidates):
		return s.candidates[i].id
	}
	return s.last + 1
}

// indexCursor looks up a query in one file of the index after another. The zero value rules out nothing.
type indexCursor struct {
	store *Store
	// required is the result of [eval.IndexFields.Required].
	required [][]uint64
	times    layout.Span
	horizon  *view.Horizon
	// limit is the most candidates that are of use in one file.
	limit int
	// columns is the result of [ParallelScan.neededColumns].
	columns []int

	// current is the stretch of the last lookup, and lookups counts them.
	current stretch
	lookups int
}

// newIndexCursor returns a cursor for a plan with these conditions.
func newIndexCursor(p *plan, where []string) indexCursor {
	s := p.store
	if s.indexed == nil || p.byKey || len(where) == 0 && p.Source == "" {
		return indexCursor{}
	}
	c := indexCursor{
		store: s, required: s.indexed.Required(where, p.Source),
		times: p.times, horizon: p.horizon, limit: manyCandidates,
	}
	if !p.open {
		// If the topics are rarer than the value, the topic index finds fewer blocks.
		files := (s.LastID()-p.horizon.First)/s.opts.indexFileIDs + 1
		c.limit = int(min(s.countEvents(p.topics)/files, manyCandidates))
	}
	return c
}

// useColumns makes the cursor look for files with these columns too.
func (c *indexCursor) useColumns(p *plan, needed []int) {
	if needed == nil {
		return
	}
	c.store = p.store
	c.times = p.times
	c.horizon = p.horizon
	c.columns = needed
}

func (c *indexCursor) isUsed() bool { return len(c.required) > 0 || c.columns != nil }

// at returns the stretch with an event. It's valid until the next call.
func (c *indexCursor) at(id uint64) *stretch {
	if !c.current.has(id) {
		c.current = c.lookUp(id)
		c.lookups++
	}
	return &c.current
}

func (c *indexCursor) lookUp(id uint64) stretch {
	if !c.isUsed() {
		return stretch{first: 1, last: math.MaxUint64}
	}
	x := c.store.index.Load()
	if gap, ok := x.gapAt(id, c.horizon); ok {
		return stretch{first: gap.First, last: gap.Last, times: layout.Never, isIndexed: true}
	}
	first, last := x.rangeOf(id)
	f := x.file(first)
	switch {
	case f == nil || !f.verified.Load() || f.missing > c.horizon.Missing:
		return stretch{first: first, last: last}
	case id > f.Last:
		return stretch{first: f.Last + 1, last: last}
	}
	s := stretch{first: first, last: f.Last, times: f.times(), isIndexed: true}
	if !c.times.Overlaps(s.times) {
		return s
	}
	s.candidates, s.isIndexed = c.candidatesIn(x, f)
	if f.suits(c.columns, &s) {
		s.file = f
	}
	return s
}

// candidatesIn returns the events of a file that may match. ok is false if the file can't be read, or if all
// required values are too frequent.
func (c *indexCursor) candidatesIn(x *fieldIndex, f *indexFile) (common candidates, ok bool) {
	if len(c.required) == 0 {
		return nil, false
	}
	limit := c.limit
	if !c.times.Encloses(f.times()) {
		limit = min(limit, manyCandidatesInTime)
	}
	isIntact := x.read(f, func(file vfs.File) error {
		r := newIndexReader(file, &f.indexHeader)
		for _, hashes := range c.required {
			switch found, areFew, err := r.find(hashes, limit); {
			case err != nil:
				return err
			case areFew && ok:
				common = slices.DeleteFunc(common, found.lacks)
			case areFew:
				common, ok = found, true
			}
		}
		return nil
	})
	return common, ok && isIntact
}

// skip moves from an id past the events that can't match, until it's outside of lo to hi. It stops early after
// stepLookups files, so that a search for an absent value can be paced and canceled like any other.
func (c *indexCursor) skip(id, lo, hi uint64, descending bool) uint64 {
	for end := c.lookups + stepLookups; lo <= id && id <= hi && c.lookups < end; {
		s := c.at(id)
		id = s.seek(id, descending)
		if s.has(id) {
			break
		}
	}
	return id
}

// survey is what the index's files know about a query's range of ids.
type survey struct {
	// The events before first are outside of the query's span of time.
	first uint64
	// coversNearlyAll is set if the files have the candidates or the columns, except for so few events that a scan
	// reads them in a few milliseconds.
	coversNearlyAll bool
	// whole and partial count the files with columns and without candidates, by how much of their time is selected.
	whole, partial uint64
}

// usualLag returns how many of the newest events the files may lack while the builder keeps up.
func (s *Store) usualLag() uint64 {
	lag := s.opts.indexFileIDs / 8 // These can arrive between two rounds.
	if s.columns != nil {
		lag += s.opts.indexFileIDs / busyParts
	}
	return lag
}

// survey looks at the files from lo to hi. It stops as soon as they don't cover nearly all events.
func (c *indexCursor) survey(ctx context.Context, pace Pace, lo, hi uint64) (survey, error) {
	v := survey{first: lo, coversNearlyAll: c.isUsed()}
	var unknown uint64
	for v.coversNearlyAll && lo <= hi {
		err := pace(ctx, func() error {
			for end := c.lookups + stepLookups; v.coversNearlyAll && lo <= hi && c.lookups < end; lo = c.current.last + 1 {
				switch s := c.at(lo); {
				case s.file != nil && !s.isIndexed && c.times.Encloses(s.times):
					v.whole++
				case s.file != nil && !s.isIndexed:
					v.partial++
				case !s.isIndexed:
					unknown += min(s.last, hi) - lo + 1
				case lo == v.first && !c.times.Overlaps(s.times):
					v.first = min(s.last, hi) + 1
				}
				v.coversNearlyAll = unknown <= c.store.usualLag() && v.partial <= partialFiles
			}
			return nil
		})
		if err != nil {
			return v, err
		}
	}
	return v, nil
}
