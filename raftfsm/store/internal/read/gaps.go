package read

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// checkGap returns an [*oncelog.TrimmedError] if retention removed an event that matches the
// query's topics and must not be missing. That concerns events at p.Whole or later. If a part of
// the events was already read with the horizon accepted, it also concerns events removed since
// then.
func (p *plan) checkGap(state *view.State, accepted *view.Horizon) error {
	last, missing := uint64(0), false
	check := func(topic uint32) {
		removed := p.horizon.LastRemoved(topic)
		last = max(last, removed)
		// A reader that could only have got erased events has missed nothing.
		missing = missing ||
			p.misses(removed, topic, accepted) && p.horizon.Erased.Count(p.After+1, removed) < removed-p.After
	}
	switch {
	case p.horizon.Last <= p.After:
	case p.hasAllTopics():
		for topic := range p.horizon.Removed {
			check(uint32(topic))
		}
	default:
		for _, topic := range p.topics {
			check(topic)
		}
	}
	if !missing {
		return nil
	}
	// The topics are only all complete after the latest of their trims. With a single topic, the reader can
	// be sent straight to its first event.
	first := last + 1
	if len(p.topics) == 1 {
		first = max(first, state.Topics[p.topics[0]].First)
	}
	return &oncelog.TrimmedError{From: max(p.After+1, p.Whole), First: first}
}

// misses reports whether the removed event id of a topic is missing for the query's reader.
func (p *plan) misses(id uint64, topic uint32, accepted *view.Horizon) bool {
	return id > p.After && (p.Whole > 0 && id >= p.Whole || accepted != nil && id > accepted.LastRemoved(topic))
}

// confirmGap returns gap only if an event with the query's event_id may be among the removed events.
// The dedup keys still contain the ids of removed events, until they expire.
func (p *plan) confirmGap(accepted *view.Horizon, gap *oncelog.TrimmedError) error {
	doubt := *gap
	for _, topic := range p.topics {
		removed := p.horizon.LastRemoved(topic)
		switch id, isRefused, err := p.store.FindKey(topic, p.EventID); {
		case err != nil:
			return err
		case isRefused:
		case id != 0 && id <= removed && p.misses(id, topic, accepted):
			return gap
		case id == 0 && p.misses(removed, topic, accepted):
			horizon, err := p.store.KeyHorizon(topic)
			if err != nil {
				return err
			}
			if horizon.After(doubt.KeyHorizon) {
				doubt.KeyHorizon = horizon
			}
		}
	}
	if doubt.KeyHorizon.IsZero() {
		return nil
	}
	return &doubt
}

// rest returns the arguments of planQuery for the remaining part of a query after the horizon has
// changed.
func (p *plan) rest() (q oncelog.Query, accepted *view.Horizon) {
	q = p.Query
	// The reader hasn't seen anything yet, so starting over leaves no gap in its result.
	if p.reached == 0 {
		return q, nil
	}
	if q.Order == oncelog.ByIDDescending {
		q.Before = p.reached
		return q, nil // the removed events would have come last
	}
	// Before keeps out the events that were stored after the query had started.
	q.After = max(q.After, p.reached)
	q.Before = p.hi + 1
	// The query is still looking for its span of time, so the reader hasn't seen anything either.
	if !p.hasEntered {
		return q, nil
	}
	return q, p.horizon
}

// renew returns the plan for the remaining part of a query after the horizon has changed. isScanIntact means
// that the reader has received everything that the old scan has found.
func (p *plan) renew(isScanIntact bool) (plan, error) {
	next, err := p.log.planQuery(p.rest())
	// The horizon may change again before the next chunk.
	next.reached = p.reached
	next.hasEntered = p.hasEntered
	// Only a scan for a span of time has work that is worth keeping: its walk of the time index.
	if err != nil || next.scan == nil || !isScanIntact || p.scan.times == layout.Always {
		return next, err
	}
	// The old scan could lead to deleted blocks if retention has overtaken it, and it knows no newer events.
	if p.scan.at < next.lo || p.hi < next.hi {
		return next, nil
	}
	p.scan.lo = next.lo
	p.scan.values = next.scan.values
	next.scan = p.scan
	return next, nil
}
