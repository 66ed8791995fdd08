package read

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// eventsPerCandidate is how many events a scan examines in the time that it takes to read one candidate's block.
const eventsPerCandidate = 200

// errPrefersTimeIndex ends a [candidateSearch] that would take longer than a search of the time index.
var errPrefersTimeIndex = errors.New("the time index is faster")

// candidateSearch completes a [timeSearch] with the field index instead of the time index. It reads the candidates of
// one part after another, starting with the part whose timestamps come first, and skips the parts that can no longer
// have a wanted event. If the timestamps are roughly sorted, a page needs about one file more than it has events from.
type candidateSearch struct {
	search *timeSearch
	index  *fieldindex.Index
	// parts are still to be read, in this order.
	parts []fieldindex.Part
	// current is the search's plan, limited to the part that is being read. Its scan is nil between two parts.
	current plan
	// ids and candidates are sums over the indexed parts so far.
	ids        uint64
	candidates int
}

// searchByField runs a search that has just begun. After errPrefersTimeIndex, what it has found is incomplete.
//
//nolint:forbidigo // the clock only decides which index a query uses
func (l *Log) searchByField(ctx context.Context, search *timeSearch, pace view.Pace) error {
	c := candidateSearch{search: search, index: l.indexer.Live(), current: search.plan}
	c.current.scan = nil
	if err := c.listParts(); err != nil {
		return err
	}
	begun := time.Now()
	deadline, hasDeadline := ctx.Deadline()
	for isFirst := true; !c.isDone(); isFirst = false {
		// Only the time index can tell a late search where to continue, so it gets half of the time to make progress.
		isLate := hasDeadline && time.Since(begun) >= time.Until(deadline)
		if !isFirst && isLate {
			return errPrefersTimeIndex
		}
		if err := interruption(ctx, &search.plan.Query, oncelog.Moment{}); err != nil {
			return err
		}
		if err := stepIf(ctx, pace, !isFirst, c.step); err != nil {
			return err
		}
	}
	return nil
}

func (c *candidateSearch) isDone() bool { return len(c.parts) == 0 && c.current.scan == nil }

// listParts sets parts.
func (c *candidateSearch) listParts() error {
	p := &c.search.plan
	var uncovered []fieldindex.Part
	var uncoveredIDs uint64
	selected, partial := timesOf(&oncelog.Query{Since: p.Since, Until: p.Until}), 0
	for id := p.lo; id <= p.hi; {
		part := c.index.PartAt(id, p.horizon)
		part.IDRange = layout.IDRange{First: id, Last: min(part.Last, p.hi)}
		id = part.Last + 1
		switch {
		case !part.IsIndexed:
			uncovered = append(uncovered, part)
			uncoveredIDs += part.Last - part.First + 1
		case c.wants(&part):
			c.parts = append(c.parts, part)
			if !selected.Encloses(part.Times) {
				partial++
			}
		}
	}
	if uncoveredIDs > 0 {
		p.scan.values.noteUncovered()
	}
	if uncoveredIDs > p.log.indexer.UsualLag() || partial > partialFiles {
		return errPrefersTimeIndex
	}
	slices.SortFunc(c.parts, func(a, b fieldindex.Part) int { return c.leastKey(&a).compare(c.leastKey(&b)) })
	// These must be read completely. They come last, so that a large customer's search falls back before that.
	c.parts = append(c.parts, uncovered...)
	return nil
}

// leastKey returns a key that no event of a part comes before.
func (c *candidateSearch) leastKey(part *fieldindex.Part) sortKey {
	return sortKey{at: directedSpan(c.search.plan.Order, part.Times).Least, id: part.First}
}

// wants reports whether a part may have an event that the search still wants. It compares whole keys, or else each page
// would read all the parts that share one timestamp.
func (c *candidateSearch) wants(part *fieldindex.Part) bool {
	s := c.search
	greatest := sortKey{at: directedSpan(s.plan.Order, part.Times).Greatest, id: part.Last}
	if !s.plan.times.Overlaps(part.Times) || greatest.compare(s.after) <= 0 {
		return false
	}
	last := s.last()
	return last == nil || c.leastKey(part).compare(*last) < 0
}

// step reads about stepBytes.
func (c *candidateSearch) step() (err error) {
	db, err := c.current.store.Borrow()
	if err != nil {
		return err
	}
	defer c.current.store.Return()
	r := view.Reader{DB: db}
	defer func() { err = r.Close(err) }()
	for cost := 0; cost < stepBytes && !c.isDone(); {
		if c.current.scan == nil {
			cost += stepBytes / StepLookups
			if err := c.nextPart(); err != nil {
				return err
			}
			continue
		}
		b, err := c.current.scan.next(&r)
		if err != nil {
			return err
		}
		if b.IDs == 0 {
			c.current.scan = nil
			continue
		}
		r.Visits++
		cost += workOf(&b) + blockCost
		c.visit(&b)
	}
	return nil
}

// visit adds the wanted events that a block has in the current part.
func (c *candidateSearch) visit(b *layout.Block) {
	if b.IsRun() {
		return
	}
	p := &c.current
	known, last := &p.scan.values.current, min(b.Last(), p.hi)
	for id := known.next(max(b.First, p.lo)); id <= last; id = known.next(id + 1) {
		i := int(id - b.First)
		r := b.Record(i)
		if len(r) == 0 {
			continue
		}
		// The cheap comparison comes first, because match may have to parse the payload.
		if key := keyOf(p.Order, b, i, r); c.search.wants(key) && p.match(id, r) {
			c.search.add(key)
		}
	}
}

// nextPart begins to read the next wanted part, if there is one.
func (c *candidateSearch) nextPart() error {
	for len(c.parts) > 0 && !c.wants(&c.parts[0]) {
		c.parts = c.parts[1:]
	}
	if len(c.parts) == 0 {
		return nil
	}
	part := c.parts[0]
	c.parts = c.parts[1:]
	s := stretch{first: part.First, last: part.Last}
	if part.IsIndexed {
		c.ids += part.Last - part.First + 1
		s.candidates, s.isIndexed = c.index.Find(part, c.search.plan.scan.values.required, c.mostCandidates()-c.candidates)
		if !s.isIndexed {
			return errPrefersTimeIndex
		}
		c.candidates += len(s.candidates)
	}
	c.current.lo, c.current.hi = part.First, part.Last
	c.current.scan = newBlockScan(part.First, part.Last, false)
	c.current.scan.long = true
	c.current.scan.values.current = s
	return nil
}

// mostCandidates returns how many candidates are worth reading in the parts so far. With n of them, the time index
// examines ids/n events for each that it finds, so both ways cost the same if n × eventsPerCandidate = most × ids/n.
// For a page of 50 events, that allows 256 candidates in one file, or 2,560 in a hundred.
func (c *candidateSearch) mostCandidates() int {
	ids := max(c.ids, c.search.plan.log.indexer.FileIDs()) // a short part says little about the others
	return int(math.Sqrt(float64(c.search.most) * float64(ids) / eventsPerCandidate))
}
