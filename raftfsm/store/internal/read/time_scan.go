package read

import (
	"bytes"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// EntriesAhead is how many entries of a class are read together.
const EntriesAhead = 32

// timeScan uses the time index to read blocks, starting with those that have the first keys. It
// ends when no other block can contain a wanted event.
type timeScan struct {
	search *timeSearch
	// from is the first id of the block with the first event that can match.
	from uint64
	// resume is the first id of the block that contains the event search.after, or 0 until it's
	// needed. Earlier blocks have no wanted events with the same timestamp.
	resume uint64
	// classes is nil before the first read.
	classes []*timeClass
}

// timeClass reads the entries of one class in the direction of a query.
type timeClass struct {
	class      uint8
	descending bool
	// key is where to continue reading. It's nil at the end.
	key []byte
	// tiesEnd is set while a descending query reads many entries of one instant, and is the key after them. Events
	// with the same timestamp are sorted by id in both directions, so it reads these entries forward.
	tiesEnd []byte
	// ahead contains the next entries.
	ahead []layout.TimeEntry
}

func (sc *timeScan) next(r *view.Reader) (layout.Block, error) {
	for !r.IsSpent() {
		switch first, isWanted, err := sc.nextEntry(r); {
		case err != nil || first == 0:
			return layout.Block{}, err
		case isWanted:
			return r.NextBlock(first)
		}
	}
	return layout.Block{}, nil
}

// nextEntry returns the first id of the next entry's block, or 0 at the end.
func (sc *timeScan) nextEntry(r *view.Reader) (first uint64, isWanted bool, err error) {
	if sc.classes == nil {
		// Entries name a block by its first id. Comparing that with lo would skip a block that has lo in its
		// middle.
		err := r.DB.VisitBlock(sc.search.plan.lo, func(b layout.Block) { sc.from = b.First })
		if err != nil {
			return 0, false, err
		}
		if err := sc.open(r); err != nil {
			return 0, false, err
		}
	}
	class, err := sc.nearest(r)
	if err != nil || class == nil {
		return 0, false, err
	}
	e := class.ahead[0]
	if sc.search.whole[e.First] {
		class.ahead = class.ahead[1:]
		return e.First, false, nil
	}
	// This must happen while the entry is still in ahead, because its block hasn't been examined yet.
	if sc.search.plan.isSearch() || sc.search.isLong() {
		sc.noteExamined()
		sc.search.countEntry()
	}
	class.ahead = class.ahead[1:]
	sc.search.within = directedSpan(sc.search.plan.Order, e.Span)
	isWanted, err = sc.wants(r, e.First)
	return e.First, isWanted, err
}

// noteExamined moves the search's key examined as far as no entry that is still to be read has an event. Call it after
// nearest.
func (sc *timeScan) noteExamined() {
	next := sortKey{at: math.MaxUint64, id: math.MaxUint64}
	for _, class := range sc.classes {
		if len(class.ahead) == 0 {
			continue
		}
		if m := class.leastKey(); m.compare(next) < 0 {
			next = m
		}
	}
	// next itself may be an unread event.
	if examined := sc.search.keyBefore(next); examined.compare(sc.search.examined) > 0 {
		sc.search.examined = examined
	}
}

// wants reports whether the block that begins with first can contain wanted events in the span
// search.within.
func (sc *timeScan) wants(r *view.Reader, first uint64) (bool, error) {
	s := sc.search
	if first < sc.from || first > s.plan.hi || !s.within.Overlaps(s.wanted()) {
		return false, nil
	}
	if s.within.Greatest == s.after.at && first < s.after.id {
		// The block can only contain wanted events with the same timestamp as the last one, and
		// they must come after it.
		if err := sc.findResumeBlock(r); err != nil || first < sc.resume {
			return false, err
		}
	}
	last := s.last()
	// Ties are sorted by id, so a span that begins at the last key's instant only helps if it has lower ids.
	// Otherwise, each page would read all the blocks that share one timestamp.
	return last == nil || s.within.Least < last.at || first < last.id, nil
}

// findResumeBlock sets resume.
func (sc *timeScan) findResumeBlock(r *view.Reader) error {
	id := sc.search.after.id
	if sc.resume != 0 {
		return nil
	}
	// The id comes from the client's cursor. If no block has it, looking it up would report corruption.
	if id > sc.search.plan.hi {
		sc.resume = id
		return nil
	}
	return r.DB.VisitBlock(id, func(b layout.Block) { sc.resume = b.First })
}

// open finds the first entry of each class that may be wanted.
func (sc *timeScan) open(r *view.Reader) error {
	it, err := r.Over(layout.KindTime)
	if err != nil {
		return err
	}
	sc.classes = []*timeClass{} // not nil, even if there are none
	at, descending := sc.search.wanted().Least, sc.search.plan.Order == oncelog.ByTimeDescending
	return layout.TimeClasses(it, func(class uint8) error {
		c := &timeClass{class: class, descending: descending}
		sc.classes = append(sc.classes, c)
		switch {
		// In a descending query, ^at is the latest wanted instant. Entries that begin after it can't match,
		// however wide they are.
		case descending:
			c.key = layout.TimeKey(class, ^at, math.MaxUint64)
		case class == 0:
			c.key, err = sc.firstTie(r, at)
		default:
			c.key = layout.OpenAt(class, at)
		}
		return err
	})
}

// firstTie returns the first key to read among the blocks whose events all have one timestamp. It skips the blocks
// that earlier pages have returned, which may be the whole log.
func (sc *timeScan) firstTie(r *view.Reader, at layout.Instant) ([]byte, error) {
	s := sc.search
	if directed(s.plan.Order, at) != s.after.at || s.after.id <= sc.from {
		return layout.TimeKey(0, at, sc.from), nil
	}
	err := sc.findResumeBlock(r)
	return layout.TimeKey(0, at, sc.resume), err
}

// nearest returns the class whose next entry has the first key. It returns nil if no entry can
// contain a wanted key.
func (sc *timeScan) nearest(r *view.Reader) (*timeClass, error) {
	var best *timeClass
	var least layout.Instant
	end := sortKey{at: sc.search.wanted().Greatest, id: math.MaxUint64}
	if last := sc.search.last(); last != nil {
		end = *last
	}
	for _, class := range sc.classes {
		if err := sc.fill(r, class); err != nil {
			return nil, err
		}
		// The next entry's own span can't rule out a class: in a descending query, a wider one may follow it.
		if len(class.ahead) == 0 || class.leastKey().compare(end) > 0 {
			continue
		}
		if at := directedSpan(sc.search.plan.Order, class.ahead[0].Span).Least; best == nil || at < least {
			best, least = class, at
		}
	}
	return best, nil
}

// fill reads the next entries of a class if none are left.
func (sc *timeScan) fill(r *view.Reader, c *timeClass) error {
	for len(c.ahead) == 0 && c.key != nil {
		isBackward := c.isBackward()
		err := c.read(r)
		if err == nil && isBackward && c.hasOnlyTies() {
			last := c.ahead[0]
			c.ahead = nil
			c.tiesEnd = layout.TimeKey(0, last.Least, last.First+1)
			c.key, err = sc.firstTie(r, last.Least)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isBackward reports whether the entries come in the reverse order of their keys.
func (c *timeClass) isBackward() bool { return c.descending && c.tiesEnd == nil }

// hasOnlyTies reports whether ahead is full of blocks whose events all have the same timestamp.
func (c *timeClass) hasOnlyTies() bool {
	return c.class == 0 && len(c.ahead) == EntriesAhead && c.ahead[0].Span == c.ahead[EntriesAhead-1].Span
}

// read reads the next entries.
func (c *timeClass) read(r *view.Reader) error {
	it, err := r.Over(layout.KindTime)
	if err != nil {
		return err
	}
	var ok bool
	step := it.Next
	if c.isBackward() {
		step = it.Prev
		ok = it.SeekLT(c.key)
	} else {
		ok = it.SeekGE(c.key)
	}
	c.key = nil
	for ; ok && it.Key()[1] == c.class; ok = step() {
		if c.tiesEnd != nil && bytes.Compare(it.Key(), c.tiesEnd) >= 0 {
			break
		}
		r.Visits++
		if len(c.ahead) == EntriesAhead {
			c.key = slices.Clone(it.Key())
			if c.isBackward() {
				c.key = append(c.key, 0) // SeekLT finds the entry itself
			}
			return nil
		}
		e, err := layout.CurrentTimeEntry(it)
		if err != nil {
			return err
		}
		c.ahead = append(c.ahead, e)
	}
	if c.tiesEnd != nil {
		// Without its block, the key sorts before all entries of the instant.
		c.key = c.tiesEnd[:layout.TimeKeyLen-8]
		c.tiesEnd = nil
	}
	return it.Error()
}

// leastKey returns a key that no event of the next entry, or of any later one, comes before.
func (c *timeClass) leastKey() sortKey {
	if c.isBackward() {
		return sortKey{at: c.reach(), id: 1}
	}
	return sortKey{at: c.reach(), id: c.ahead[0].First} // entries of the same instant come in the order of their ids
}

// reach returns the first instant, in the direction of the query, that the next entry or any later
// entry can contain. In a descending query, entries are sorted by their start, so a later entry may
// end later, but only by the width of the class.
func (c *timeClass) reach() layout.Instant {
	least := c.ahead[0].Least
	if !c.descending {
		return least
	}
	// min keeps the sum from wrapping around.
	return ^(least + min(^least, layout.ClassWidth(c.class)))
}
