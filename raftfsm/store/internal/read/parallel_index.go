package read

import (
	"context"
	"errors"
	"math"
	"math/bits"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// FewIDs is the number of ids up to which a parallel scan reads all blocks without an index.
	FewIDs = 1 << 12
	// entriesPerFile is how many entries of an index are worth reading to avoid the columns of one file. They take a
	// fraction of the columns' time. If there are more, their blocks would take longer than the columns.
	entriesPerFile = 1 << 10
)

// blockSearch finds the blocks that a parallel scan needs. If both the topic index and the time index can help,
// they take turns, so the search costs about twice as much as the narrower one.
type blockSearch struct {
	plan *plan
	// rewrites is the store's value when the plan was made.
	rewrites uint64
	// walk fills found, unless it needs more entries than limit.
	walk  *indexWalk
	found *blockSet
	limit uint64
	// shortcut is nil, or reads the time index into inTime while walk reads the topic index. If it ends first,
	// walk only continues within its result.
	shortcut *indexWalk
	inTime   *blockSet
}

// newBlockSearch returns nil if no index would save much work.
func newBlockSearch(p *plan, rewrites uint64) *blockSearch {
	if p.byKey || p.hi < p.lo+FewIDs {
		return nil
	}
	x := &blockSearch{plan: p, rewrites: rewrites}
	switch {
	// Topics with more events are in nearly all blocks, unless the blocks are tiny. And tiny blocks
	// are about as quick to read as their entries.
	case !p.open && p.log.countEvents(p.topics) < p.log.countRetained()/4:
		x.walk = newTopicWalk(p, p.topics)
	case p.times != layout.Always:
		x.walk = newTimeWalk(p.times)
	// If some topics are kept for longer than others, most blocks may have no event left.
	case p.lo <= p.horizon.Last && p.mostEvents()+uint64(p.log.countTopics()) < (p.hi-p.lo)/2:
		x.walk = newTopicWalk(p, p.selectedTopics())
	default:
		return nil
	}
	return x
}

// selectedTopics returns the ids of the plan's topics, even if it has them all.
func (p *plan) selectedTopics() []uint32 {
	if !p.hasAllTopics() {
		return p.topics
	}
	all := make([]uint32, p.log.countTopics())
	for id := range all {
		all[id] = uint32(id)
	}
	return all
}

// findAll returns the blocks that may contain selected events, or nil for all blocks. It stops after about
// limit entries. The caller must have a turn in [view.Rewrites], or notice a rewrite itself.
func (x *blockSearch) findAll(ctx context.Context, pace view.Pace, limit uint64) (*blockSet, error) {
	p := x.plan
	x.limit = limit
	x.found = newBlockSet(p.lo, p.hi)
	if x.walk.kind == layout.KindTopic && p.times != layout.Always {
		x.shortcut = newTimeWalk(p.times)
		x.inTime = newBlockSet(p.lo, p.hi)
	}
	for !x.walk.isDone() {
		if x.walk.entries > min(limit, (p.hi-p.lo)/2) {
			return nil, nil // the index costs more than it saves
		}
		if err := pace(ctx, x.step); err != nil {
			return nil, err
		}
	}
	return x.found, nil
}

// findQuickly is findAll for a scan that can do without the result, so it doesn't wait for a turn. It returns nil if
// retention or a snapshot may have replaced entries in the meantime.
func (x *blockSearch) findQuickly(ctx context.Context, pace view.Pace, limit uint64) (*blockSet, error) {
	l := x.plan.log
	found, err := x.findAll(ctx, pace, limit)
	if err != nil && !errors.Is(err, view.ErrOvertaken) {
		return nil, err
	}
	if l.store.Rewrites().AnySince(x.rewrites) || l.store.Horizon() != x.plan.horizon {
		return nil, nil
	}
	return found, nil
}

func (x *blockSearch) step() error {
	l := x.plan.log
	db, err := l.store.Borrow()
	if err != nil {
		return err
	}
	defer l.store.Return()
	r := view.Reader{DB: db}
	for err == nil && !x.walk.isDone() && !r.IsSpent() && x.walk.entries <= x.limit {
		err = x.advance(&r)
	}
	if err := r.Close(err); err != nil {
		return err
	}
	// Entries may be missing if a snapshot has replaced the index.
	if l.store.Rewrites().Count() != x.rewrites {
		return view.ErrOvertaken
	}
	return nil
}

// advance reads one stride of the walk that is behind.
func (x *blockSearch) advance(r *view.Reader) error {
	if x.shortcut == nil || x.walk.entries < x.shortcut.entries {
		return x.walk.advance(r, x.found.add)
	}
	if err := x.shortcut.advance(r, x.inTime.add); err != nil {
		return err
	}
	if x.shortcut.isDone() {
		x.walk.within = x.inTime
		x.shortcut = nil
	}
	return nil
}

// blockSetBits limits the size of a blockSet to 128 KiB.
const blockSetBits = 1 << 20

// blockSet is a set of blocks, given by their first ids. To stay small for any number of events, it
// has one bit for 2^shift ids, and so it may contain more ids than were added. The nil set contains
// all ids.
type blockSet struct {
	// lo and hi are the ids for which the set has bits.
	lo, hi uint64
	shift  int
	words  []uint64
	// least and greatest are the extremes of the ids that were added. In an empty set, least is the greater one.
	least, greatest uint64
}

func newBlockSet(lo, hi uint64) *blockSet {
	shift := bits.Len64((hi - lo) / blockSetBits)
	lastBit := (hi - lo) >> shift
	return &blockSet{lo: lo, hi: hi, shift: shift, words: make([]uint64, lastBit/64+1), least: math.MaxUint64}
}

// add adds a block, unless it can't have an event from lo to hi. If the block begins below lo, lo stands for it.
func (s *blockSet) add(first uint64) {
	if first+layout.MaxBlockEvents < s.lo || first > s.hi {
		return
	}
	id := max(first, s.lo)
	s.least = min(s.least, id)
	s.greatest = max(s.greatest, id)
	bit := (id - s.lo) >> s.shift
	s.words[bit/64] |= 1 << (bit % 64)
}

// extended returns a set that reaches up to hi. Beyond the old range, it contains all ids that are at least from.
func (s *blockSet) extended(from, hi uint64) *blockSet {
	if s == nil || hi <= s.hi {
		return s
	}
	wider := newBlockSet(s.lo, hi)
	// Both sets begin at lo, so each old bit lies within one new bit.
	for id := s.next(s.lo, s.hi); id <= s.hi; id = s.next(id+(1<<s.shift), s.hi) {
		wider.add(id)
	}
	for id := max(from, s.hi+1); id <= hi; id++ {
		wider.add(id)
	}
	return wider
}

// next returns the set's first id that is at least from. If there is none up to end, it returns an
// id above end.
func (s *blockSet) next(from, end uint64) uint64 {
	for s != nil && from <= end {
		bit := (from - s.lo) >> s.shift
		if word := s.words[bit/64] >> (bit % 64); word != 0 {
			// A bit can stand for several ids, and the first of them may be below from.
			return max(from, s.idOf(bit+uint64(bits.TrailingZeros64(word))))
		}
		from = s.idOf((bit/64 + 1) * 64)
	}
	return from
}

// idOf returns the first of the ids that a bit stands for.
func (s *blockSet) idOf(bit uint64) uint64 { return s.lo + (bit << s.shift) }

// mayContinueAt reports whether one of the set's blocks may contain an event.
func (s *blockSet) mayContinueAt(id uint64) bool {
	// The set only knows where blocks begin, so look back as far as a block can reach.
	return s == nil || s.next(id-min(id-s.lo, layout.MaxBlockEvents), id) <= id
}
