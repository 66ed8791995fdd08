package consumer

import "slices"

// Plan looks for events for a worker. A node passes it the consumer's events in the log's order,
// starting after [Plan.From], until the plan has enough. The log never changes, so every node makes
// the same plan from the same state.
type Plan struct {
	take  Take
	lanes []planned
	// more is how many lanes the worker may get in addition to the ones it keeps.
	more int
	// settled counts the skipped events that are settled, and busy the ones in lanes that the
	// worker can't have.
	settled, busy int
	ended         bool
}

// manyBusy is how many events of busy lanes justify an entry in the Raft log. The entry lets the
// next plan start after them.
const manyBusy = 100

// planned is a lane and what the plan does with it.
type planned struct {
	Lane
	// free means that the worker may have the lane, and kept that it had the lane before. From a
	// suspect lane, it gets one event at a time.
	free, kept, suspect bool
	// taken means that the plan has events of the lane, and left that it leaves the lane to other
	// workers.
	taken, left bool
}

// NewPlan starts a plan for a worker, which may get up to share lanes. The worker keeps the lanes
// of its last claim, which kept reports. Otherwise, all workers would want the lanes that are
// furthest behind, and most of them would get nothing. tick is an estimate: the state machine
// decides.
func NewPlan(c *Consumer, member string, tick uint64, share int, kept func(lane int) bool) *Plan {
	p := &Plan{
		take:  Take{Name: c.Name, Member: member, Selection: SelectionOf(&c.Settings)},
		lanes: make([]planned, len(c.Lanes)),
	}
	for i, lane := range c.Lanes {
		holder := c.Claim(lane.Claim)
		own := holder == nil || holder.Member == member
		p.lanes[i] = planned{
			Lane: lane, free: !c.IsBlocked() && tick >= lane.Wait && (own || tick >= holder.Until),
			suspect: lane.Done < lane.Suspect || !own,
		}
		if p.lanes[i].free && kept(i) {
			p.lanes[i].kept = share > 0
			share = max(share-1, 0)
		}
	}
	for i := range p.lanes {
		p.lanes[i].free = p.lanes[i].free && (p.lanes[i].kept || share > 0)
	}
	p.more = share
	return p
}

// From returns the position after which the plan needs the events. any is false if no lane is free.
func (p *Plan) From() (after uint64, any bool) {
	for _, l := range p.lanes {
		if l.free && (!any || l.Done < after) {
			after, any = l.Done, true
		}
	}
	return after, any
}

// Add looks at the next event, and reports whether the worker gets it. Don't call Add after
// [Plan.Ended] has returned true.
func (p *Plan) Add(id uint64, lane int) bool {
	l := &p.lanes[lane]
	switch {
	case id <= l.Done:
		p.settled++
	case !l.free:
		p.busy++
	case l.suspect && len(p.take.Lanes) > 0:
		p.ended = true // the next claim begins with this event
		return false
	case !l.taken && !l.kept && p.more == 0:
		l.left = true
	default:
		if !l.taken {
			l.taken = true
			if !l.kept {
				p.more--
			}
			p.take.Lanes = append(p.take.Lanes, SeenLane{uint8(lane), l.Done})
		}
		p.take.Through = id
		p.take.Alone = l.suspect
		p.ended = l.suspect
		return true
	}
	p.take.Through = id
	return false
}

// Ended reports whether the plan takes no more events.
func (p *Plan) Ended() bool { return p.ended }

// End tells the plan that the consumer has no more events up to the position last.
func (p *Plan) End(last uint64) {
	if !p.ended {
		p.take.Through = max(p.take.Through, last)
	}
}

// Take returns the operation that claims the planned events. worth reports whether it justifies an
// entry in the Raft log: it does if the plan has events, or if the next plan would have to skip the
// same events again.
func (p *Plan) Take() (t Take, worth bool) {
	t = p.take
	for i, l := range p.lanes {
		if l.free && !l.taken && !l.left && l.Done < t.Through {
			t.Idle = append(t.Idle, SeenLane{uint8(i), l.Done})
		}
	}
	t.Idle = slices.Clip(t.Idle)
	return t, len(t.Lanes) > 0 || len(t.Idle) > 0 && (p.settled > 0 || p.busy >= manyBusy)
}
