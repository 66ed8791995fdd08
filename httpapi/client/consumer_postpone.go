package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Postpone asks to get an event of the claim again at a date, as [oncelog.Postpone] does for a handler. For its lane, the
// event is done, so continue with the later events. If you call [Claim.Release] instead of [Claim.Done], the date only
// counts if all earlier events of the lane are postponed too.
func (c *Claim) Postpone(id uint64, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.postpone(id, until)
}

// postpone records an event's date. The caller must hold mu.
func (c *Claim) postpone(id uint64, until time.Time) {
	if c.dates == nil {
		c.dates = make(map[uint64]time.Time)
	}
	c.dates[id] = validDate(until)
}

// validDate returns the nearest date that a node accepts. One invalid date would fail the whole ack.
func validDate(until time.Time) time.Time {
	first, last := time.Unix(0, 0).UTC(), time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)
	switch {
	case until.Before(first):
		return first
	case until.After(last):
		return last
	}
	return until.UTC()
}

// dateOf returns the date that a handler's error asks for, if any. An [oncelog.AttemptError] takes precedence.
func dateOf(err error) (until time.Time, isPostponed bool) {
	postponed, ok := errors.AsType[*oncelog.PostponedError](err)
	if !ok || errors.As(err, new(*oncelog.AttemptError)) {
		return time.Time{}, false
	}
	return postponed.Until, true
}

// addDates adds the dates of the events that an ack lists as done. Without its date, a postponed event would be lost.
// The caller must hold mu.
func (c *Claim) addDates(a *wire.Ack) {
	if len(c.dates) == 0 {
		return
	}
	for _, id := range a.Events {
		if until, ok := c.dates[id]; ok {
			a.Postponed = append(a.Postponed, wire.Postponement{ID: id, Until: until})
		}
	}
}

// postpones reports whether an ack, which may be nil, has postponed events.
func postpones(a *wire.Ack) bool { return a != nil && len(a.Postponed) > 0 }

// isPostponingRefused reports whether err means that an ack had no effect, because not all nodes can postpone events.
func isPostponingRefused(a *wire.Ack, err error) bool { return postpones(a) && needsUpgrade(err) }

// failPostponed returns the ack that replaces the last ack of a claim, which the cluster has refused with err. Its
// postponed events have failed instead. A lane ends at its first failure, so its later events are given back.
func (w *worker) failPostponed(c *Claim, refused *wire.Ack, err error) *wire.Ack {
	w.wasRefused.Store(true)
	reason := fmt.Errorf("the event can't be postponed until you upgrade all nodes: %w", err)
	w.warn(fmt.Errorf("the consumer %s failed at event %d: %w", w.Name, refused.Postponed[0].ID, reason))
	failures := make(map[uint64]wire.Failure)
	for _, f := range refused.Failed {
		failures[f.ID] = f
	}
	for _, p := range refused.Postponed {
		failures[p.ID] = failureOf(p.ID, reason)
	}
	a := &wire.Ack{Claim: refused.Claim, Through: refused.Through, Release: true}
	stopped := make(map[int]bool)
	for i := range c.all {
		e := &c.all[i]
		failure, hasFailed := failures[e.ID]
		switch {
		case stopped[e.Lane]:
		case hasFailed:
			stopped[e.Lane] = true
			a.Failed = append(a.Failed, failure)
			a.Through = min(a.Through, before(e.ID))
		case slices.Contains(refused.Events, e.ID) || refused.Events == nil && e.ID <= refused.Through:
			a.Events = append(a.Events, e.ID)
		}
	}
	return a
}

// refuse records that the cluster has refused a renewal with postponed events. They can't be reported as failed yet, because
// that would free lanes whose later events are running. So the claim reports nothing more until its last ack.
func (c *Claim) refuse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isRefused.Store(true)
	c.shrinking = nil
	c.cannotShrink = true
}

// noteAccepted records that the cluster has accepted an ack, which may be nil.
func (w *worker) noteAccepted(a *wire.Ack) {
	if postpones(a) {
		w.wasRefused.Store(false)
	}
}
