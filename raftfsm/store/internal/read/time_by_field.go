package read

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Effort is counted in entries of the time index. Examining an event takes about as much as one entry.
const (
	// blockEffort is what it takes to fetch a small block, or to look up a rare value in a file.
	blockEffort = 8
	// trialEffort is what it can take to look up a frequent value, or to start over in the time index. A search only
	// risks that where it has as much to gain.
	trialEffort = 1 << 10
	// Before a search tries the time index, it reads fewFreeBlocks by parts, and two more for each wanted event, up to
	// MostFreeBlocks.
	fewFreeBlocks  = 32
	MostFreeBlocks = 256
)

// fieldScan finds the blocks of a [timeSearch] whose conditions the field index knows. There are two ways:
//
//   - By parts: it reads all candidates of one part of the field index after another, starting with the part whose
//     timestamps come first. That's fast for a small customer, however long the log is.
//   - By time: it follows the time index, and skips the blocks without a candidate. That's fast for a large customer,
//     or for a short span of time.
//
// Nothing tells in advance which is faster, so they take turns with equal effort until one of them is done. A search
// therefore takes at most about twice as long as the faster way. Both add to the same result, and each skips what the
// other has covered.
//
// For example, a page of 50 starts in three files without a candidate, which takes three lookups. The fourth file
// has candidates in 1,000 blocks. Before these are read, the time index may spend as much, beginning at that file's first
// timestamp. If it fills the page, the other 950 blocks are never read.
type fieldScan struct {
	search *timeSearch
	parts  *partList
	// queue contains the parts that may still have wanted events, in the order of their least keys.
	queue []*part
	// inPart reads the first part of the queue. It's nil until that begins.
	inPart *blockScan
	byTime *timeScan
	// lead is how much more effort the way by parts has spent than the way by time, or is about to spend.
	lead int
	// isBehind means that the way by parts has moved the search's key examined since byTime began.
	isBehind bool
	// reach is where the span of byTime's latest entry ends, in the direction of the query.
	reach layout.Instant
	// isSpanShort is the result of [partList.isSpanShort].
	isSpanShort bool
}

// newFieldScan returns the scan for a search that has just begun.
func newFieldScan(search *timeSearch) *fieldScan {
	sc := &fieldScan{search: search, parts: listParts(&search.plan), byTime: &timeScan{search: search}}
	sc.queue = sc.parts.inOrder(sc.wants)
	// The result needs up to one block for each event anyway, so a small customer's page needn't wait for the time index.
	sc.lead = -min(fewFreeBlocks+2*search.most, MostFreeBlocks) * blockEffort
	// But a short span of time may only have a few blocks, even if late events make it overlap every file.
	sc.isSpanShort = sc.parts.isSpanShort()
	if sc.isSpanShort {
		sc.lead = trialEffort
	}
	return sc
}

// next also returns no block after StepLookups lookups: see [partList.endStep].
func (sc *fieldScan) next(r *view.Reader) (b layout.Block, err error) {
	for b.IDs == 0 && err == nil && !r.IsSpent() && sc.parts.lookups < StepLookups {
		switch p := sc.firstPart(); {
		case p == nil:
			return b, nil
		case sc.lead > 0 || p.state == leftToTime:
			sc.catchUp(p)
			b, err = sc.nextByTime(r)
		case p.state == unknown:
			sc.parts.lookUp(p)
			sc.lead += blockEffort
		case sc.inPart == nil:
			sc.begin(p)
		default:
			b, err = sc.nextInPart(r, p)
		}
	}
	return b, err
}

// firstPart returns the first part that may have wanted events, or nil if the search is complete.
func (sc *fieldScan) firstPart() *part {
	for len(sc.queue) > 0 && !sc.wants(sc.queue[0]) {
		sc.dropFirst()
	}
	if len(sc.queue) == 0 {
		return nil
	}
	p := sc.queue[0]
	// All events before this part have been examined.
	if covered := sc.search.keyBefore(p.least); p.source.IsIndexed && covered.compare(sc.search.examined) > 0 {
		sc.search.examined = covered
		sc.isBehind = true
	}
	return p
}

// wants reports whether a part may have an event that the search still wants. It compares whole keys, or else each page
// would read all the parts that share one timestamp.
func (sc *fieldScan) wants(p *part) bool {
	s := sc.search
	if !s.plan.times.Overlaps(p.times) || p.greatest.compare(s.examined) <= 0 {
		return false
	}
	last := s.last()
	return last == nil || p.least.compare(*last) < 0
}

func (sc *fieldScan) dropFirst() {
	sc.parts.finish(sc.queue[0])
	sc.queue = sc.queue[1:]
	sc.inPart = nil
}

// begin prepares to read a part. Its candidates count in advance, so none is read if the time index is faster.
func (sc *fieldScan) begin(p *part) {
	// In this direction, the timestamp alone usually rules out the later events.
	sc.inPart = newBlockScan(p.first, p.last, sc.search.plan.Order == oncelog.ByTimeDescending)
	sc.inPart.long = true
	sc.inPart.values.current = p.stretch
	sc.lead += p.candidates.Blocks() * blockEffort
}

// nextInPart returns the next block of the queue's first part, or drops that part.
func (sc *fieldScan) nextInPart(r *view.Reader, p *part) (layout.Block, error) {
	b, err := sc.inPart.next(r)
	if err != nil {
		return b, err
	}
	if b.IDs == 0 {
		sc.dropFirst()
		return b, nil
	}
	// If the newest events haven't even filled a page, the time index would only read them a second time.
	if !p.isIndexed && (sc.isSpanShort || sc.search.last() != nil) {
		sc.lead += blockEffort + b.Len()
	}
	sc.search.within = layout.Always
	sc.search.known = p.stretch
	return b, nil
}

// catchUp lets the time index start over at the queue's first part.
func (sc *fieldScan) catchUp(p *part) {
	// It would never get anywhere if it did that for each short turn, or only to read the same wide blocks again.
	isLongTurn := sc.lead >= trialEffort || p.state == leftToTime
	isWorthIt := sc.byTime.classes == nil || isLongTurn && sc.reach < sc.search.examined.at
	if !sc.isBehind || !isWorthIt {
		return
	}
	sc.isBehind = false
	sc.search.after = sc.search.examined
	sc.byTime = &timeScan{search: sc.search}
}

// nextByTime takes one entry from the time index, and returns its block unless the field index rules it out.
func (sc *fieldScan) nextByTime(r *view.Reader) (b layout.Block, err error) {
	visits := r.Visits
	first, isWanted, err := sc.byTime.nextEntry(r)
	sc.lead -= r.Visits - visits
	if err != nil {
		return b, err
	}
	sc.reach = sc.search.within.Greatest
	if first == 0 { // the time index has no more wanted events
		sc.queue = nil
	}
	if !isWanted {
		return b, nil
	}
	p := sc.parts.at(first)
	if p.state == unknown && p.scanned >= trialEffort && sc.parts.canKeepMore() {
		sc.parts.lookUp(p)
	}
	if isNeeded, err := sc.parts.needsBlock(r, p, first); err != nil || !isNeeded {
		return b, err
	}
	if b, err = r.NextBlock(first); err != nil {
		return b, err
	}
	sc.lead -= blockEffort
	if !p.isIndexed {
		sc.lead -= b.Len()
		p.scanned += blockEffort + b.Len()
	}
	sc.search.known = p.stretch
	return b, nil
}

// readsParts reports whether the way by parts is still in the race.
func (sc *fieldScan) readsParts() bool { return len(sc.queue) > 0 && sc.queue[0].state != leftToTime }
