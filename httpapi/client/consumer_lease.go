package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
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
func (c *Claim) report(ctx context.Context) (oncelog.Acked, error) {
	a := c.progress()
	acked, err := c.consumer.client.ack(ctx, c.consumer.Name, a, nil)
	if len(a.Keep) > 0 && errors.Is(err, oncelog.ErrInvalid) {
		// Nodes up to 0.11.0 reject the field. But an earlier attempt may have reached a newer node,
		// so only a plain renewal shows that the claim still has its lanes.
		c.markOldNode()
		plain := &oncelog.Ack{Claim: a.Claim, Through: a.Through, Events: a.Events, Failed: a.Failed}
		acked, err = c.consumer.client.ack(ctx, c.consumer.Name, plain, nil)
	}
	if err != nil {
		return acked, err
	}
	// The report left a lane open. But if a failed event is gone, as after an erasure, the node ends the whole claim.
	if acked.Left == 0 && len(a.Failed)+len(a.Keep) > 0 {
		return acked, oncelog.ErrClaimLost
	}
	c.confirm(a, acked.Claim)
	return acked, nil
}

// confirm records that the cluster has accepted a report, and responded with the claim's number.
func (c *Claim) confirm(a *oncelog.Ack, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A request to give lanes back can repeat the failures of the renewal before it.
	c.unreported = slices.DeleteFunc(c.unreported, func(f oncelog.Failure) bool {
		return slices.ContainsFunc(a.Failed, func(reported oncelog.Failure) bool { return reported.ID == f.ID })
	})
	if len(a.Keep) == 0 {
		return
	}
	c.shrinking = nil
	if number == c.Number {
		c.cannotShrink = true
		return
	}
	c.Number = number
	for i := range c.Events {
		if lane := c.Events[i].Lane; !slices.Contains(a.Keep, lane) {
			c.closed[lane] = true
		}
	}
}

// progress returns the ack for a renewal.
func (c *Claim) progress() *oncelog.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shrinking != nil {
		return c.shrinking
	}
	// A complete list would end the claim, which only the last ack may do.
	if !c.hasOpenLane(nil) {
		return &oncelog.Ack{Claim: c.Number}
	}
	return c.partialAck()
}

// partialAck returns an ack with the events that are done or have failed so far. It frees the lanes
// that have nothing left to do. The caller must hold mu.
func (c *Claim) partialAck() *oncelog.Ack {
	done := slices.Concat(c.earlier, slices.Sorted(maps.Keys(c.done)))
	return &oncelog.Ack{Claim: c.Number, Through: c.beforeOpen(), Events: done, Failed: slices.Clone(c.unreported)}
}

// beforeOpen returns the position before the first event that isn't known to be done, or 0 if there is none. It
// lets the node notice if retention removes that event. The caller must hold mu.
func (c *Claim) beforeOpen() uint64 {
	for i := range c.Events {
		if e := &c.Events[i]; !c.done[e.ID] {
			return e.ID - 1
		}
	}
	return 0
}

// hasOpenLane reports whether a lane other than these has events left. The caller must hold mu.
func (c *Claim) hasOpenLane(except []int) bool {
	for i := range c.Events {
		if e := &c.Events[i]; !c.done[e.ID] && !c.closed[e.Lane] && !slices.Contains(except, e.Lane) {
			return true
		}
	}
	return false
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
	c.closed[e.Lane] = true
}

// shrink starts to give back all lanes except these, and reports whether there are any to give back.
// The caller must not start events of the other lanes unless [Claim.wasNotShrunk] becomes true.
func (c *Claim) shrink(keep []int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cannotShrink || !c.hasOpenLane(keep) {
		return false
	}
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

// markOldNode records that a node doesn't know the request to give lanes back.
func (c *Claim) markOldNode() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasOldNode = true
}

// isStuckWithLanes reports whether the claim still has all its lanes because its node is too old to take any back.
func (c *Claim) isStuckWithLanes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cannotShrink && c.hasOldNode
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
