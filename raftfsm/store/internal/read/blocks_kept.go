package read

import (
	"errors"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Retention can't delete the blocks between the events of a topic that it keeps for longer than the others. With
// one topic that stays forever, nearly all blocks of an old log have no event left.
//
// A query for all topics still reads one block after the other, which is fastest wherever most events are kept.
// But after some blocks without events, it jumps to the next event of any topic. It first spends about the
// cost of the jump on blocks, so a gap never takes much more than twice the cheaper way, however long it is.

// topicsPerBlock is how many topics a jump examines in memory in the time that it takes to read a block.
const topicsPerBlock = 128

// gapSkipper is the part of a scan of all topics that skips the blocks whose events are all removed.
type gapSkipper struct {
	store   view.Store
	horizon *view.Horizon
	// idle counts the blocks since the last one with an event. A jump isn't worth it below patience.
	idle, patience int
}

// note records a block that the scan has read.
func (g *gapSkipper) note(b *layout.Block) {
	g.idle++
	for i, r := range b.Events() {
		if !g.horizon.HasRemoved(b.First+uint64(i), r, g.store.TopicID) {
			g.idle = 0
			return
		}
	}
}

// find is the index of a scan.
func (g *gapSkipper) find(r *view.Reader, sc *blockScan) error {
	if g.idle < max(g.patience, FewBlocks) {
		return everyBlock(r, sc)
	}
	next := blockScan{at: sc.at, lo: sc.lo, hi: sc.hi, descending: sc.descending, maxAhead: 1}
	begun, all := g.addNearestTopics(&next)
	g.patience = len(begun) + all/topicsPerBlock
	if g.idle < g.patience {
		return everyBlock(r, sc)
	}
	if err := (topicIndex{begun, layout.Always, g.horizon}).findEach(r, &next); err != nil {
		return err
	}
	sc.ahead = next.ahead
	sc.firsts = false // a topic's first or last event may be anywhere in its block
	return nil
}

// addNearestTopics adds the nearest event of each topic that lies entirely ahead of a scan. It returns the topics
// that the scan is in the middle of, whose next events only the topic index knows, and the number of all topics.
func (g *gapSkipper) addNearestTopics(sc *blockScan) (begun []uint32, all int) {
	state := g.store.LockState()
	defer g.store.UnlockState()
	for id := range state.Topics {
		near, far := state.Topics[id].First, state.Topics[id].Last
		if sc.descending {
			near, far = far, near
		}
		switch {
		case state.Topics[id].First == 0 || sc.compare(far, sc.at) < 0: // the topic has no event left to read
		case sc.compare(near, sc.at) < 0:
			begun = append(begun, uint32(id))
		case sc.lo <= near && near <= sc.hi:
			sc.add(near)
		}
	}
	return begun, len(state.Topics)
}

// VisitBlocks calls visit with each block that has events from first to last, until visit returns true.
// It skips the blocks that retention has deleted, and may skip others whose events are all removed.
func (l *Log) VisitBlocks(db *view.DB, first, last uint64, visit func(layout.Block) (enough bool)) error {
	r, sc := view.Reader{DB: db}, newBlockScan(first, last, false)
	// One step can cross a run of any length, so every node must be able to skip that far. Earlier versions can't.
	if l.store.MayHaveRuns() {
		sc.gaps = &gapSkipper{store: l.store, horizon: l.store.Horizon()}
	}
	for sc.at <= last {
		sc.ahead = sc.ahead[:0]
		if err := keptBlocks(&r, sc); err != nil || len(sc.ahead) == 0 {
			return r.Close(err)
		}
		b, err := r.StoredBlock(sc.ahead[0])
		if errors.Is(err, view.ErrRemoved) {
			sc.at = db.Floor()
			continue
		}
		if err != nil || visit(b) {
			return r.Close(err)
		}
		if sc.gaps != nil {
			sc.gaps.note(&b)
		}
		sc.at = b.Last() + 1
	}
	return r.Close(nil)
}
