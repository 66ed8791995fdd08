package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// renew renews the lease until the claim ends. Each renewal reports which events are done, so that
// few are redelivered if this process dies. The renewer also gives lanes back, so no renewal can use
// a number that the claim has just lost.
func (c *Claim) renew() {
	for sent, lease := c.held, c.lease; ; {
		select {
		case <-c.ctx.Done():
		case <-c.urged:
		case <-time.After(lease/3 - time.Since(sent)):
		}
		if c.ctx.Err() != nil {
			return
		}
		sent = time.Now()
		ctx, cancel := context.WithTimeout(c.ctx, lease/3)
		acked, err := c.report(ctx)
		cancel()
		if err == nil {
			lease = cmp.Or(acked.Lease, lease) // the consumer's lease may have been changed
			c.hold(sent, lease, false)
		} else if errors.Is(err, oncelog.ErrClaimLost) || errors.Is(err, oncelog.ErrNotFound) {
			c.end(oncelog.ErrClaimLost)
			c.markOver()
		} else if isVerdict(err) || isHopeless(err) {
			c.hold(c.held, c.lease, true) // only this goroutine changes them
		}
		signal(c.renewed)
	}
}

// signal sends a value unless the channel is full or nil.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// report sends the claim's progress, or the request to give lanes back if there is one.
func (c *Claim) report(ctx context.Context) (wire.Acked, error) {
	a := c.progress()
	acked, err := c.consumer.client.ack(ctx, c.consumer.Name, a, nil)
	if isPostponingRefused(a, err) {
		c.refuse()
		return c.report(ctx) // without the postponements
	}
	if err != nil {
		return acked, err
	}
	// The report left a lane open. But if a failed event is gone, as after an erasure, the node ends the whole claim.
	if acked.Left == 0 && len(a.Failed)+len(a.Keep) > 0 {
		return acked, oncelog.ErrClaimLost
	}
	c.confirm(a, acked)
	return acked, nil
}

// confirm records that the cluster has accepted a report.
func (c *Claim) confirm(a *wire.Ack, acked wire.Acked) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A request to give lanes back can repeat the failures of the renewal before it.
	c.unreported = slices.DeleteFunc(c.unreported, func(f wire.Failure) bool {
		return slices.ContainsFunc(a.Failed, func(reported wire.Failure) bool { return reported.ID == f.ID })
	})
	if len(a.Keep) == 0 {
		return
	}
	c.shrinking = nil
	if acked.Claim != c.Number {
		c.Number = acked.Claim
		c.kept = a.Keep
		return
	}
	// The number also stays if the other lanes are already free, or if events were erased. Erased events must not start.
	isWaiting := func(e *Delivery) bool { return !slices.Contains(a.Keep, e.Lane) }
	c.cannotShrink = slices.ContainsFunc(c.openEvents(), isWaiting) && acked.Left >= c.openWhenShrinking
}

// progress returns the ack for a renewal.
func (c *Claim) progress() *wire.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shrinking != nil {
		return c.shrinking
	}
	// A complete list would end the claim, which only the last ack may do.
	if len(c.openEvents()) == 0 || c.isRefused.Load() {
		return &wire.Ack{Claim: c.Number}
	}
	return c.partialAck()
}

// partialAck returns an ack with the events that are done or have failed so far. It frees the lanes
// that have nothing left to do. The caller must hold mu.
func (c *Claim) partialAck() *wire.Ack {
	done := slices.Concat(c.earlier, slices.Sorted(maps.Keys(c.done)))
	a := &wire.Ack{Claim: c.Number, Events: done, Failed: slices.Clone(c.unreported)}
	c.addDates(a)
	if rest := c.unfinishedEvents(); len(rest) > 0 {
		a.Through = before(rest[0].ID)
	}
	return a
}

// before returns the Through of an ack whose first unfinished event is id, or 0 if there is none. With it, the
// node notices if retention removes that event.
func before(id uint64) uint64 { return max(id, 1) - 1 }

// hasLane reports whether a lane hasn't been given back. The caller must hold mu.
func (c *Claim) hasLane(lane int) bool { return c.kept == nil || slices.Contains(c.kept, lane) }

// unfinishedEvents returns the events that are neither done nor given back. The caller must hold mu.
func (c *Claim) unfinishedEvents() (events []*Delivery) {
	for i := range c.Events {
		if e := &c.Events[i]; !c.done[e.ID] && c.hasLane(e.Lane) {
			events = append(events, e)
		}
	}
	return events
}

// openEvents returns the unfinished events whose lanes haven't failed. The caller must hold mu.
func (c *Claim) openEvents() []*Delivery {
	return slices.DeleteFunc(c.unfinishedEvents(), func(e *Delivery) bool { return c.failedLanes[e.Lane] })
}

// settle records that an event is done.
func (c *Claim) settle(e *Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done[e.ID] = true
}

// failLane is [Claim.Fail] for the first event of its lane that isn't done. A renewal can report such
// a failure.
func (c *Claim) failLane(e *Delivery, err error) {
	c.Fail(e.ID, err)
	failure := failureOf(e.ID, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreported = append(c.unreported, failure)
	c.failedLanes[e.Lane] = true
}

// isFailureRecorded reports whether the cluster has accepted the report that an event has failed. The caller must hold mu.
func (c *Claim) isFailureRecorded(e *Delivery) bool {
	return c.failedLanes[e.Lane] && !slices.ContainsFunc(c.unreported, func(f wire.Failure) bool { return f.ID == e.ID })
}

// shrink starts to give back all lanes except these, and reports whether there are any to give back.
// The caller must not start events of the other lanes unless [Claim.wasNotShrunk] becomes true.
func (c *Claim) shrink(keep []int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A failure usually frees its lane. But if the event was erased, the node doesn't know that lane.
	isWaiting := func(e *Delivery) bool { return c.failed[e.ID] == nil && !slices.Contains(keep, e.Lane) }
	if c.cannotShrink || !slices.ContainsFunc(c.unfinishedEvents(), isWaiting) {
		return false
	}
	c.openWhenShrinking = len(c.openEvents())
	c.shrinking = c.partialAck()
	c.shrinking.Keep, c.shrinking.Member = keep, c.member
	signal(c.urged)
	return true
}

// isShrinking reports whether the outcome of [Claim.shrink] is still unknown.
func (c *Claim) isShrinking() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shrinking != nil
}

// wasNotShrunk reports whether the cluster has left the claim its lanes after [Claim.shrink].
func (c *Claim) wasNotShrunk() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cannotShrink
}

// hold records when this worker had the claim and for how long, and whether the cluster rejects its
// renewals for a reason that stays.
func (c *Claim) hold(at time.Time, lease time.Duration, rejected bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = at
	c.lease = lease
	c.rejected = rejected
}

// markOver records that the claim's lease no longer matters.
func (c *Claim) markOver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isOver = true
}

// isHeld reports whether this worker certainly has the claim. If the lease may have expired, because
// this process or the cluster hung, the next renewal will tell, unless the cluster rejects renewals.
func (c *Claim) isHeld(now time.Time) (isHeld, isRejected bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.held) < c.lease, c.rejected
}

// isInDoubt reports whether the lease could end while a new request waits for events, which takes up
// to a third of the lease.
func (c *Claim) isInDoubt() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isOver && !c.rejected && time.Since(c.held) > c.lease/2
}
