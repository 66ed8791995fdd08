package store

import (
	"bytes"
	"context"
	"math"
	"math/bits"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// fewIDs is the number of ids up to which a parallel scan reads all blocks without an index.
	fewIDs = 1 << 12
	// stepEntries is how many entries of an index are read while genMu is locked once. A seek costs
	// as much as seekCost entries.
	stepEntries = 1 << 14
	seekCost    = 64
)

// indexWalk finds the blocks that a parallel scan needs, in the topic index or the time index. The
// index of a [blockScan] can't do that: it finds a few blocks at a time, and for that, it reads all
// matching entries of the time index again.
type indexWalk struct {
	plan *plan
	// rewrites is the store's value when the plan was made.
	rewrites uint64
	kind     byte
	// left contains the ranges of keys that remain to be read.
	left []pebble.KeyRange
	// found contains the blocks that have been found, in entries entries.
	found   *blockSet
	entries uint64
}

// newIndexWalk returns nil if no index would save much work.
func newIndexWalk(p *plan, rewrites uint64) *indexWalk {
	if p.hi < p.lo+fewIDs {
		return nil
	}
	x := &indexWalk{plan: p, rewrites: rewrites}
	switch {
	// Topics with more events are in nearly all blocks, unless the blocks are tiny. And tiny blocks
	// are about as quick to read as their entries.
	case !p.open && p.store.countEvents(p.topics) < p.store.Progress().Retained/4:
		x.kind = kindTopic
		for _, topic := range p.topics {
			x.left = append(x.left, pebble.KeyRange{Start: topicKey(topic, p.lo), End: topicKey(topic, p.hi+1)})
		}
	case p.times != always:
		x.kind = kindTime
		// An entry that begins before the query's span can reach into it, so each range starts earlier by the
		// width of its class.
		for class := range uint8(maxClass + 1) {
			x.left = append(x.left, pebble.KeyRange{
				Start: openAt(class, p.times.least), End: timeKey(class, p.times.greatest, math.MaxUint64),
			})
		}
	default:
		return nil
	}
	return x
}

// findAll returns the blocks that may contain selected events, or nil for all blocks. The caller
// must have a turn in [Store.searches].
func (x *indexWalk) findAll(ctx context.Context, pace Pace) (*blockSet, error) {
	p := x.plan
	x.found = newBlockSet(p.lo, p.hi)
	x.found.add(p.lo) // its block may begin earlier
	for len(x.left) > 0 {
		if x.entries > (p.hi-p.lo)/2 {
			return nil, nil // the index costs more than it saves
		}
		if err := pace(ctx, x.step); err != nil {
			return nil, err
		}
	}
	return x.found, nil
}

func (x *indexWalk) step() error {
	s := x.plan.store
	gen, err := s.borrow()
	if err != nil {
		return err
	}
	defer s.genMu.RUnlock()
	before := x.entries
	_, err = iterate(gen.db, keysOf(x.kind), func(it *pebble.Iterator) (none struct{}, err error) {
		return none, x.read(it)
	})
	gen.visits.Add(int64(x.entries - before))
	if err != nil {
		return err
	}
	// Entries may be missing if their blocks were deleted, or if a snapshot has replaced the index.
	if gen.floor.Load() > x.plan.lo || s.rewrites.Load() != x.rewrites {
		return errOvertaken
	}
	return nil
}

// read reads the entries of one step.
func (x *indexWalk) read(it *pebble.Iterator) error {
	for cost := 0; len(x.left) > 0 && cost < stepEntries; cost += seekCost {
		keys := &x.left[0]
		for ok := it.SeekGE(keys.Start); ok && bytes.Compare(it.Key(), keys.End) < 0; ok = it.Next() {
			cost++
			if cost > stepEntries {
				// The next step has a new iterator, and this one's key doesn't outlive it.
				keys.Start = slices.Clone(it.Key())
				return nil
			}
			e, err := x.current(it)
			if err != nil {
				return err
			}
			x.entries++
			// The time index isn't sorted by id, so it also yields blocks for which the set has no bits.
			if x.plan.lo <= e.first && e.first <= x.plan.hi && e.overlaps(x.plan.times) {
				x.found.add(e.first)
			}
		}
		if err := it.Error(); err != nil {
			return err
		}
		x.left = x.left[1:]
	}
	return nil
}

// current returns the block and the span of the entry at the iterator's position.
func (x *indexWalk) current(it *pebble.Iterator) (timeEntry, error) {
	if x.kind == kindTime {
		return currentTimeEntry(it)
	}
	_, first, err := parseTopicKey(it.Key())
	if err != nil {
		return timeEntry{}, err
	}
	e, err := currentTopicEntry(it)
	return timeEntry{e.span, first}, err
}

// blockSetBits limits the size of a blockSet to 128 KiB.
const blockSetBits = 1 << 20

// blockSet is a set of blocks, given by their first ids. To stay small for any number of events, it
// has one bit for 2^shift ids, and so it may contain more ids than were added. The nil set contains
// all ids.
type blockSet struct {
	lo    uint64
	shift int
	words []uint64
}

func newBlockSet(lo, hi uint64) *blockSet {
	shift := bits.Len64((hi - lo) / blockSetBits)
	return &blockSet{lo: lo, shift: shift, words: make([]uint64, (hi-lo)>>shift/64+1)}
}

func (s *blockSet) add(id uint64) {
	bit := (id - s.lo) >> s.shift
	s.words[bit/64] |= 1 << (bit % 64)
}

// next returns the set's first id that is at least from. If there is none up to end, it returns an
// id above end.
func (s *blockSet) next(from, end uint64) uint64 {
	for s != nil && from <= end {
		bit := (from - s.lo) >> s.shift
		if word := s.words[bit/64] >> (bit % 64); word != 0 {
			// A bit can stand for several ids, and the first of them may be below from.
			return max(from, s.lo+(bit+uint64(bits.TrailingZeros64(word)))<<s.shift)
		}
		from = s.lo + (bit/64+1)*64<<s.shift
	}
	return from
}

// mayContinueAt reports whether one of the set's blocks may contain an event.
func (s *blockSet) mayContinueAt(id uint64) bool {
	const blockEvents = maxBlockBytes / recordHeader // no block has more
	// The set only knows where blocks begin, so look back as far as a block can reach.
	return s == nil || s.next(id-min(id-s.lo, blockEvents), id) <= id
}
