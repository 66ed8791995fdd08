package read

import (
	"slices"
	"sort"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// keptCandidates is about how many candidates a search keeps in memory, with 16 bytes for each. If the timestamps
// aren't sorted, the time index leads through all parts at the same time.
const keptCandidates = 1 << 16

// partState determines what a search can do with a part.
type partState uint8

const (
	// unknown means that the part hasn't been looked up yet.
	unknown partState = iota
	// readable means that the part has its candidates, or is short enough to be read without them.
	readable
	// leftToTime means that the value is too frequent in the part, or that its file is missing.
	leftToTime
)

// part is a part of the field index, with what a [fieldScan] knows about it.
type part struct {
	stretch
	source fieldindex.Part
	state  partState
	// The keys of the part's events are between least and greatest.
	least, greatest sortKey
	// scanned is the effort that the time index has spent in the part without knowing its candidates.
	scanned int
	// lastBlock is the first id of the block with the part's last event, or 0 until it's needed.
	lastBlock uint64
}

// partList divides the ids of a plan into parts.
type partList struct {
	plan  *plan
	index *fieldindex.Index
	byID  []part
	// candidates is how many the parts have now, and lookups how many lookups the current step has made.
	candidates, lookups int
}

// listParts doesn't read the disk.
func listParts(p *plan) *partList {
	l := &partList{plan: p, index: p.log.indexer.Live()}
	var uncovered uint64
	for id := p.lo; id <= p.hi; {
		source := l.index.PartAt(id, p.horizon)
		source.IDRange = layout.IDRange{First: id, Last: min(source.Last, p.hi)}
		times := directedSpan(p.Order, source.Times)
		l.byID = append(l.byID, part{
			stretch:  stretch{first: source.First, last: source.Last, times: source.Times},
			source:   source,
			least:    sortKey{at: times.Least, id: source.First},
			greatest: sortKey{at: times.Greatest, id: source.Last},
		})
		if !source.IsIndexed {
			uncovered += source.Last - source.First + 1
		}
		id = source.Last + 1
	}
	if uncovered > 0 {
		l.markUncovered(uncovered)
	}
	return l
}

// markUncovered decides what happens to the ids that the index lacks. They can have any timestamp, so they would all
// have to be read.
func (l *partList) markUncovered(ids uint64) {
	l.plan.scan.values.noteUncovered()
	state := readable
	if ids > l.plan.log.indexer.UsualLag() {
		state = leftToTime
	}
	for i := range l.byID {
		if p := &l.byID[i]; !p.source.IsIndexed {
			p.state = state
		}
	}
}

// inOrder returns the wanted parts, sorted by their least keys. It finishes the others.
func (l *partList) inOrder(wants func(*part) bool) (wanted []*part) {
	for i := range l.byID {
		p := &l.byID[i]
		if !wants(p) {
			l.finish(p)
			continue
		}
		wanted = append(wanted, p)
	}
	slices.SortFunc(wanted, func(a, b *part) int { return a.least.compare(b.least) })
	return wanted
}

// isSpanShort reports whether the query's since and until may select fewer events than a file has.
func (l *partList) isSpanShort() bool {
	selected := timesOf(&oncelog.Query{Since: l.plan.Since, Until: l.plan.Until})
	var enclosed uint64
	for i := range l.byID {
		if p := &l.byID[i]; p.times != layout.Never && selected.Encloses(p.times) {
			enclosed += p.last - p.first + 1
		}
	}
	return selected != layout.Always && enclosed < l.plan.log.indexer.FileIDs()
}

// at returns the part with an id, or the first part for an earlier id.
func (l *partList) at(id uint64) *part {
	return &l.byID[sort.Search(len(l.byID), func(i int) bool { return l.byID[i].last >= id })]
}

// lookUp finds the candidates of a part.
func (l *partList) lookUp(p *part) {
	l.lookups++
	p.candidates, p.isIndexed = l.index.Find(l.index.Renew(p.source, l.plan.horizon), l.plan.scan.values.required, manyCandidates)
	l.candidates += len(p.candidates)
	p.state = leftToTime
	if p.isIndexed {
		p.state = readable
	}
}

func (l *partList) canKeepMore() bool { return l.candidates < keptCandidates }

// finish notes that a part has no more wanted events, so the time index can skip all of its blocks.
func (l *partList) finish(p *part) {
	l.candidates -= len(p.candidates)
	p.candidates = nil
	p.isIndexed = true
	p.state = readable
}

// endStep returns the number of lookups since its last call.
func (l *partList) endStep() (lookups int) {
	lookups = l.lookups
	l.lookups = 0
	return lookups
}

// needsBlock reports whether the block that begins with first may have a candidate. p is the result of [partList.at].
func (l *partList) needsBlock(r *view.Reader, p *part, first uint64) (bool, error) {
	if !p.isIndexed || p.candidates.HasBlock(first) {
		return true, nil
	}
	if first+layout.MaxBlockEvents <= p.last || p.last == l.plan.hi {
		return false, nil
	}
	// The part's last block may reach into the next parts, whose candidates are unknown here.
	var err error
	if p.lastBlock == 0 {
		err = r.DB.VisitBlock(p.last, func(b layout.Block) { p.lastBlock = b.First })
	}
	return first == p.lastBlock, err
}
