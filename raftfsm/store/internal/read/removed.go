package read

import (
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// This file checks whether retention has removed events from a query's time range. gaps.go does that for positions.

// CheckRemoved does what store.Store.CheckRemoved describes.
func (l *Log) CheckRemoved(q oncelog.Query, now time.Time) error {
	if l.store.Horizon().Last <= q.After {
		return nil
	}
	isWanted := eval.NewTopicFilter(q.Where)
	// Without a gap, no time has lost anything. That also covers an event_id whose event is still there.
	q.Whole = q.After + 1
	q.Where = nil
	q.Search = nil
	p, err := l.planQuery(q, nil)
	gap, hasGap := errors.AsType[*oncelog.TrimmedError](err)
	if !hasGap {
		return err
	}
	all, err := p.removedTimes(isWanted)
	if err != nil {
		return err
	}
	var loss *eval.LossError
	for _, removed := range all {
		removed.End = min(removed.End, layout.InstantOf(now)) // An estimate has no limit once all blocks are gone.
		times := removed.Plausible()
		isLatest := loss == nil || removed.End.Time().After(loss.Through)
		if isLatest && !times.IsEmpty() && times.Overlaps(p.times) {
			loss = &eval.LossError{Topic: removed.topic, Through: removed.End.Time(), Gap: gap}
		}
	}
	if loss == nil {
		return nil
	}
	return loss
}

// MayLackRemoved reports whether one of the events that [ParallelScan.Removed] counts may have had a
// timestamp that the query selects. Unlike [Log.CheckRemoved], it also believes dates in the future.
func (c *ParallelScan) MayLackRemoved() (bool, error) {
	// A query for all times lacks every removed event, so there is no need to read their spans.
	if c.Removed == 0 || c.plan.times == layout.Always {
		return c.Removed > 0, nil
	}
	all, err := c.plan.removedTimes(c.isWanted)
	return len(all) > 0, err
}

// removedFrom says when the removed events of one topic happened.
type removedFrom struct {
	topic string
	layout.RemovedTimes
}

// removedTimes returns the wanted topics whose span of removed events overlaps the query's time range.
func (p *plan) removedTimes(isWanted func(topic string) bool) (all []removedFrom, _ error) {
	if p.times.IsEmpty() {
		return nil, nil
	}
	for topic := range p.trimmed() {
		name := p.store.LockState().Topics[topic].Name
		p.store.UnlockState()
		if !isWanted(name) {
			continue
		}
		times, err := p.store.RemovedTimes(topic)
		if err != nil {
			return nil, err
		}
		if times.Overlaps(p.times) {
			all = append(all, removedFrom{name, times})
		}
	}
	return all, nil
}

// countRemoved returns [ParallelScan.Removed]. ok is false if the plan's horizon is out of date.
func (p *plan) countRemoved(isWanted func(topic string) bool) (n uint64, ok bool) {
	state := p.store.LockState()
	defer p.store.UnlockState()
	if state.Horizon != p.horizon {
		return 0, false
	}
	for topic := range p.trimmed() {
		if t := &state.Topics[topic]; isWanted(t.Name) {
			n += t.Removed.Events
		}
	}
	return n, true
}

// trimmed yields the query's topics that have lost events after the query's start.
func (p *plan) trimmed() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for topic := range p.trimmable(p.horizon) {
			if p.horizon.LastRemoved(topic) > p.After && !yield(topic) {
				return
			}
		}
	}
}

// trimmable yields the query's topics that may have removed events at a horizon.
func (p *plan) trimmable(h *view.Horizon) iter.Seq[uint32] {
	if !p.hasAllTopics() {
		return slices.Values(p.topics)
	}
	return func(yield func(uint32) bool) {
		for topic := 0; topic < len(h.Removed) && yield(uint32(topic)); topic++ {
		}
	}
}
