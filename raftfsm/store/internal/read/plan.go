package read

import (
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// plan is a query together with the scan that finds its blocks.
type plan struct {
	selector
	// lo and hi are the first and the last id that may match.
	lo, hi uint64
	// topics contains the ids of the topics that may match. open means that there are too many
	// topics to look them up one by one.
	topics []uint32
	open   bool
	// scan is nil if nothing can match. byKey means that the dedup index has found all of its events.
	scan  *blockScan
	byKey bool
	// filter is nil unless the query has conditions or searches. event is its buffer.
	filter *eval.Filter
	event  *eval.Event
	log    *Log
	// reached is the last event that was examined, in the direction of the query, or 0.
	reached uint64
	// hasEntered means that the query has examined a block with a timestamp in times.
	hasEntered bool
}

// planQuery fixes the last id that the query may return, and chooses the index that has to read the
// least. It returns an [*oncelog.TrimmedError] if events that the query selects are missing, but
// were still there at the horizon accepted; see checkGap.
func (l *Log) planQuery(q oncelog.Query, accepted *view.Horizon) (p plan, err error) {
	p = plan{selector: selector{Query: q, times: timesOf(&q), store: l.store}, log: l}
	if q.IsFiltered() {
		if p.filter, err = eval.NewFilter(q.Where, q.Search); err != nil {
			return p, err
		}
		p.event = new(eval.Event)
	}
	state := l.store.LockState()
	p.lo = state.Horizon.First
	p.hi = state.LastID
	p.horizon = state.Horizon
	// This uses the same lock as hi, so that events of a new topic aren't missed.
	p.topics = selectTopics(&state, q)
	p.open = len(q.Topics) == 0 && (q.Allowed == nil || len(p.topics) > ManyTopics)
	// Any other reader starts with whatever retention has kept, so it can't miss anything.
	if q.Whole > 0 || accepted != nil {
		err = p.checkGap(&state, accepted)
	}
	if !p.open {
		p.lo, p.hi = keptOf(&state, p.topics)
	}
	l.store.UnlockState()
	// The removed events may all have other event_ids. Checking that reads the disk.
	if gap, ok := errors.AsType[*oncelog.TrimmedError](err); ok && q.EventID != "" {
		err = p.confirmGap(accepted, gap)
	}
	if err != nil {
		return p, err
	}
	if q.Before > 0 {
		p.hi = min(p.hi, q.Before-1)
	}
	p.lo = max(p.lo, q.After+1)
	if p.selectsNothing() {
		return p, nil
	}
	p.scan = newBlockScan(p.lo, p.hi, q.Order == oncelog.ByIDDescending)
	p.scan.long = p.isSearch()
	if p.open && p.lo <= p.horizon.Last {
		p.scan.gaps = &gapSkipper{store: l.store, horizon: p.horizon}
	}
	switch {
	case q.EventID != "" && uint64(len(p.topics)) <= p.hi-p.lo+1: // otherwise it's less work to read the events
		ids, err := l.findIDs(p.topics, q.EventID)
		if err != nil {
			return p, err
		}
		p.scan.restrictTo(ids)
		p.byKey = true
	case p.times != layout.Always:
		index := &spanIndex{store: l.store, horizon: p.horizon}
		if !p.open {
			index.topics = p.topics
		}
		p.scan.times = p.times
		p.scan.span = index
		p.scan.index = index.find
	case !p.open:
		p.scan.index = topicIndex{p.topics, layout.Always, p.horizon}.find
	}
	p.scan.values = newIndexCursor(&p, q.Where)
	return p, nil
}

// selectsNothing reports whether the plan's bounds rule out every event.
func (p *plan) selectsNothing() bool {
	// lo alone isn't enough, because After+1 wraps around if After is the highest possible id.
	noIDs := p.After >= p.hi || p.lo > p.hi
	noTopics := !p.open && len(p.topics) == 0
	return noIDs || noTopics || p.times.IsEmpty()
}

// isSearch reports whether the query selects by content, and so may read many events for each match.
func (p *plan) isSearch() bool { return p.filter != nil || p.Source != "" }

// timesOf returns the span of time that a query selects. If the span ends before it begins, no
// event matches.
func timesOf(q *oncelog.Query) layout.Span {
	times := layout.Always
	if !q.Since.IsZero() {
		times.Least = layout.InstantOf(q.Since)
	}
	if !q.Until.IsZero() {
		end := layout.InstantOf(q.Until)
		// Until is exclusive, and end-1 would wrap around and select all times.
		if end == 0 {
			return layout.Span{Least: 1, Greatest: 0}
		}
		times.Greatest = end - 1
	}
	// The cursor's own instant stays in the span, because events with higher ids may share it.
	if !q.From.Timestamp.IsZero() {
		switch from := layout.InstantOf(q.From.Timestamp); q.Order {
		case oncelog.ByTime:
			times.Least = max(times.Least, from)
		case oncelog.ByTimeDescending:
			times.Greatest = min(times.Greatest, from)
		case oncelog.ByID, oncelog.ByIDDescending:
		}
	}
	return times
}

// selectTopics returns the ids of the topics in q that exist and are allowed, without duplicates.
// For an event_id without a topic, it returns all allowed topics.
func selectTopics(state *view.State, q oncelog.Query) []uint32 {
	var ids []uint32
	switch {
	case len(q.Topics) > 0:
		for _, name := range q.Topics {
			if id, ok := state.TopicIDs[name]; ok && (q.Allowed == nil || q.Allowed.Match(name)) {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		ids = slices.Compact(ids)
	case q.Allowed != nil:
		ids = state.Allowed.Find(q.Allowed, state.Topics)
	// A dedup key begins with the topic, so the event_id has to be looked up in each of them.
	case q.EventID != "":
		for id := range state.Topics {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}

// keptOf returns the ids of the first and the last event of the topics. last is 0 if they have no
// events.
func keptOf(state *view.State, topics []uint32) (first, last uint64) {
	first = math.MaxUint64
	for _, id := range topics {
		if t := &state.Topics[id]; t.First != 0 {
			first, last = min(first, t.First), max(last, t.Last)
		}
	}
	return first, last
}

// match reports whether the query selects an event.
func (p *plan) match(id uint64, r layout.Record) bool {
	// A list doesn't count erased events, so it can start with the names, which rule out the most for the least work.
	if len(r) == 0 || !p.hasNames(r) {
		return false
	}
	// A selected record can be blank if the horizon is out of date.
	if p.judge(id, r, &p.horizon.Erased) != selected || r.IsBlank() {
		return false
	}
	if p.filter == nil {
		return true
	}
	r.View(id, p.event)
	return p.filter.Match(p.event)
}

// hasTopic reports whether the query selects the topic with this id.
func (p *plan) hasTopic(id uint32) bool {
	_, found := slices.BinarySearch(p.topics, id)
	return found || p.hasAllTopics()
}

// matches returns the indexes of the block's selected records in the query's order.
func (p *plan) matches(b layout.Block) iter.Seq[int] {
	return func(yield func(int) bool) {
		if b.IsRun() {
			return
		}
		first, last := max(b.First, p.lo), min(b.Last(), p.hi)
		descending, known := p.Order == oncelog.ByIDDescending, &p.scan.values.current
		id, step := first, uint64(1)
		if descending {
			// step is unsigned, so adding its negative wraps around to the previous id.
			id, step = last, -step
		}
		for id = known.seek(id, descending); first <= id && id <= last; id = known.seek(id+step, descending) {
			i := int(id - b.First)
			if p.match(id, b.Record(i)) && !yield(i) {
				return
			}
		}
	}
}

// findIDs looks up an event_id in the dedup index for each of the topics. The result may include
// another event whose event_id has the same hash.
func (l *Log) findIDs(topics []uint32, eventID string) ([]uint64, error) {
	var ids []uint64
	for _, topic := range topics {
		id, _, err := l.store.FindKey(topic, eventID)
		if err != nil {
			return nil, err
		}
		if id != 0 {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// ManyTopics is the maximum number of topics, selected by patterns, for which a query uses the topic index. With
// more topics, it's faster to read all events and skip the others.
const ManyTopics = 1000
