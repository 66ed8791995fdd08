package ingest

import (
	"fmt"
	"math"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	// waitShare decides when a request is rejected: if it would have to wait for the events ahead
	// of it for more than 1/waitShare of its time. The rest of the time is a reserve in case the
	// throughput drops or the leader changes.
	waitShare = 4
	// pacedWaitShare replaces it for large requests while checks arrive. These can cost a third of the throughput
	// immediately, and the estimate needs a few seconds to follow.
	pacedWaitShare = 2 * waitShare
	// burstWaitShare replaces both for a burst, unless the state machine is slow. On a busy machine, a late result is
	// better than a rejection.
	burstWaitShare = 2
	// checkMemory is how long a check counts for that. It exceeds pacedTime, because other nodes get checks too.
	checkMemory = 10 * time.Second
	// claimTime is how long a claim lasts if its request doesn't return.
	claimTime = 2 * maxRetryAfter
	// reservedShare is the part of the memory for events that small requests get on top of it.
	reservedShare = 64
	// lightLoadBytes is how many bytes can be ahead of a request before the estimated wait matters, so a
	// wrong estimate never rejects light loads. It is twice the maximum in flight, so the next
	// batches are ready when the previous ones are done. On a slow state machine, lightTime lowers it.
	lightLoadBytes = 2 * maxInFlightBytes
	// decayTime is the time after which a measurement's weight has dropped to 1/e.
	decayTime = 4 * time.Second
	// maxGap limits how much a single wait for a response adds to the measured time, because a lost
	// leader isn't a slow leader. On a slow state machine, the limit is the time for gapBatches such batches, because
	// each other node may have had its turn in between.
	maxGap     = time.Second
	gapBatches = 8
	// initialThroughput, in bytes per second, is the assumed throughput at the start. It has the weight of a
	// measurement that took initialWeight. It is low enough that even a disk with a quarter of
	// this throughput can store a first burst in time.
	initialThroughput = 4 << 20
	initialWeight     = 250 * time.Millisecond
	// minRetryAfter and maxRetryAfter bound the delay after which rejected clients are told to
	// retry.
	minRetryAfter = time.Second
	maxRetryAfter = 10 * time.Second
)

// CheckCapacity returns the error that Reserve would return for size bytes of events now, or nil.
// It lets a server reject a request before reading the body. A size of 0 stands for a large request.
func (p *Proposer) CheckCapacity(size int64, deadline time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	// JSON is longer than records, so such a body may turn out to be small. Reserve then decides again.
	mayBeSmall := size > 0 && size < 2*checkBytes
	if mayBeSmall && p.queueInTheWay(&p.small, min(size, checkBytes), now, deadline) == nil {
		return p.checkOpen(now)
	}
	return p.checkCapacity(&p.large, size, now, deadline)
}

// checkCapacity is like CheckCapacity, for any queue. The caller must hold mu.
func (p *Proposer) checkCapacity(q *queue, size int64, now, deadline time.Time) error {
	if err := p.checkOpen(now); err != nil {
		return err
	}
	full := p.queueInTheWay(q, size, now, deadline)
	if full == nil {
		return nil
	}
	if q == &p.large && !p.fits(q, size, now) && size >= p.claim.bytesAt(now) {
		p.claim = claim{bytes: size, until: now.Add(claimTime)}
	}
	return full.admission.reject(now, full.pending, size, p.permittedWait(q, now, deadline), p.rateFor(full, now))
}

// checkOpen returns an error unless the Proposer accepts requests. The caller must hold mu.
func (p *Proposer) checkOpen(now time.Time) error {
	switch {
	case p.closed:
		return fmt.Errorf("%w: the node is shutting down", oncelog.ErrNotApplied)
	case now.Before(p.pausedUntil):
		return fmt.Errorf("%w: the node is about to leave its cluster", oncelog.ErrNotApplied)
	}
	return nil
}

// queueInTheWay returns the queue that is too full for a new request of q, or nil. The caller must hold mu.
func (p *Proposer) queueInTheWay(q *queue, size int64, now, deadline time.Time) *queue {
	switch {
	// The first condition bounds memory. The second bounds the wait: on a slow disk, a request that fits
	// could still time out in the queue, and its retry would add to the load.
	case !p.fits(q, size, now), p.waitsTooLong(q, now, deadline):
		return q
	case len(q.promises) > 0 && p.promisesTakeTooLong(deadline.Sub(now), p.rateFor(&p.large, now)):
		return &p.large
	}
	return nil
}

// waitsTooLong reports whether a new request would probably wait in a queue for too long. The caller must hold mu.
func (p *Proposer) waitsTooLong(q *queue, now, deadline time.Time) bool {
	r := p.rateFor(q, now)
	return q.pending > r.lightBytes() && q.admission.timeFor(q.pending, r) > p.permittedFor(q, q.pending, r, now, deadline)
}

// permittedFor is like permittedWait, but allows a burst more time. The caller must hold mu.
func (p *Proposer) permittedFor(q *queue, work int64, r rate, now, deadline time.Time) time.Duration {
	// A load that has had rejections is more than a burst.
	if work <= lightLoadBytes && r >= slowRate && now.Sub(q.admission.rejectedAt) > maxRetryAfter {
		return deadline.Sub(now) / burstWaitShare
	}
	return p.permittedWait(q, now, deadline)
}

// promisesTakeTooLong reports whether a small request would run out of time before the promises that it must wait for
// are kept. The caller must hold mu.
func (p *Proposer) promisesTakeTooLong(left time.Duration, r rate) bool {
	// On a slow state machine, Admit would reject it after that time anyway.
	if r < slowRate {
		left /= trialShare
	}
	ahead := min(p.promisedUpTo-p.stored, p.large.pending)
	return p.large.pending > r.lightBytes() && p.large.admission.timeFor(ahead, r) > left
}

// permittedWait returns how long a new request may have to wait in a queue. The caller must hold mu.
func (p *Proposer) permittedWait(q *queue, now, deadline time.Time) time.Duration {
	if q == &p.large && now.Sub(p.checkedAt) < checkMemory {
		return deadline.Sub(now) / pacedWaitShare
	}
	return deadline.Sub(now) / waitShare
}

// leastRate returns how fast the leader applies large entries at least, or 0 if that is unknown. All nodes apply the same
// entries, so this node's rate stands for the leader's, unless its last batch has proved that the leader is faster. The
// caller must hold mu.
func (p *Proposer) leastRate(now time.Time) rate {
	return max(p.ApplyRate.recent(now), p.proven.recent(now))
}

// prove records the rate that a large batch has shown by being stored. The caller must hold mu.
func (p *Proposer) prove(b *batch, size int64, now time.Time) {
	// The batches that it has waited for count too. But the sum would be too high, because one had already begun.
	p.proven = datedRate{rateOf(max(size, p.stored-b.storedBefore), now.Sub(b.begun)), now}
	p.stored += size
}

// rateFor returns the rate that limits what a queue accepts. It's never 0. The caller must hold mu.
func (p *Proposer) rateFor(q *queue, now time.Time) rate {
	if q != &p.large || !p.isMeasured(now) {
		return unlimited
	}
	return p.leastRate(now)
}

// isMeasured reports whether leastRate is certain enough to reject requests. The caller must hold mu.
func (p *Proposer) isMeasured(now time.Time) bool {
	// A batch alone can't show that the state machine is slow, because it may have waited for a disk or a link. Nor can
	// this node's own rate, because the leader may be faster.
	return p.ApplyRate.isConfirmed(now) && p.proven.recent(now) > 0
}

// lightBytes returns the size of a light load.
func (r rate) lightBytes() int64 { return r.bytesIn(lightTime, lightLoadBytes) }

// fits reports whether there is memory for another request. The caller must hold mu.
//
// Invariant: both queues of events together have at most small.limit. So large requests always leave the reserve.
func (p *Proposer) fits(q *queue, size int64, now time.Time) bool {
	if q == &p.operations {
		return q.pending+size <= q.limit
	}
	free, reserve := p.small.limit-p.small.pending-p.large.pending, p.small.limit-p.large.limit
	if q == &p.small && q.pending+size > reserve {
		free -= p.claim.bytesAt(now)
	}
	return size <= free && q.pending+size <= q.limit
}

// claim is the memory that small requests must leave for the retry of a large request that didn't fit. Otherwise, they
// could take each byte that becomes free.
type claim struct {
	bytes int64
	until time.Time
}

func (c claim) bytesAt(now time.Time) int64 {
	if now.After(c.until) {
		return 0
	}
	return c.bytes
}

// admission rejects events that would probably wait too long. A limit in bytes isn't enough,
// because one disk may need a minute for what another stores in a second. Also, clients retry
// requests that time out while waiting, so a queue that is too long reduces throughput. By Little's
// law, the wait is the size of the events ahead divided by the throughput.
//
// The throughput is measured only while enough events are pending. At other times, the clients determine
// the throughput, which doesn't show what the leader could do. (BBR ignores the samples of idle senders
// for the same reason: Cardwell et al. 2016.)
//
// The Proposer's mu guards admission.
type admission struct {
	// bytes is the size of the events stored in the measured seconds. Each measurement adds to both
	// values and reduces the weight of older measurements.
	bytes, seconds float64
	// answeredAt is the time of the latest response. busy means that half of a light load was
	// pending at that time, so the time until the next response can be measured.
	answeredAt time.Time
	busy       bool
	// deferredBytes is the estimated size of the rejected events that clients have yet to resend.
	// Events whose turn would come after maxRetryAfter don't count. rejectedAt is the time of the
	// latest rejection. The next rejection first subtracts what could have been stored since then.
	deferredBytes float64
	rejectedAt    time.Time
}

func newAdmission() admission {
	return admission{bytes: initialThroughput * initialWeight.Seconds(), seconds: initialWeight.Seconds()}
}

// answered records that a batch of size bytes, which has left at begun, is done while pending bytes remain. r is the
// state machine's rate.
func (a *admission) answered(begun, now time.Time, size, pending int64, r rate) {
	// That much keeps the leader busy. On a slow state machine, a single batch is enough.
	busyBytes := r.lightBytes() / 2
	if !a.busy && begun.After(a.answeredAt) {
		a.answeredAt = begun
	}
	if a.busy || size >= busyBytes {
		// Measurements of a faster time would take many slow batches to fade.
		a.bytes = min(a.bytes, float64(r)*a.seconds)
		took := min(now.Sub(a.answeredAt), max(maxGap, gapBatches*r.timeFor(size))).Seconds()
		// Weights decay with time, not per batch, so the estimate adapts equally fast for any size of
		// batch.
		keep := math.Exp(-took / decayTime.Seconds())
		a.bytes = a.bytes*keep + float64(size)
		a.seconds = a.seconds*keep + took
	}
	a.answeredAt = now
	a.busy = pending >= busyBytes
}

// throughput returns the estimated throughput, which can't exceed the state machine's rate r.
func (a *admission) throughput(r rate) rate { return min(rate(a.bytes/a.seconds), r) }

// timeFor returns the estimated time to store size bytes.
func (a *admission) timeFor(size int64, r rate) time.Duration { return a.throughput(r).timeFor(size) }

// reject returns an [oncelog.QueueFullError] that tells the client when to retry. The delay is the
// time to store the events ahead, and the events that were rejected earlier. So clients return one
// after the other: if all returned together, most would be rejected again. They return a bit early,
// by up to half of the permitted wait, so that the queue doesn't run empty.
func (a *admission) reject(now time.Time, ahead, size int64, permitted time.Duration, r rate) error {
	wait := a.timeFor(ahead, r)
	storableSince := now.Sub(a.rejectedAt).Seconds() * float64(a.throughput(r))
	a.deferredBytes = max(a.deferredBytes-storableSince, 0)
	a.rejectedAt = now
	headStart := min(wait, max(permitted, 0)) / 2
	after := wait + a.timeFor(int64(a.deferredBytes), r) - headStart
	// A client whose delay is capped returns before its turn. Counting its events at each rejection would
	// make the estimate grow without limit.
	if after < maxRetryAfter {
		a.deferredBytes += float64(size)
	}
	return fmt.Errorf("%w: %d bytes wait already, about %s of work",
		&oncelog.QueueFullError{RetryAfter: min(max(after, minRetryAfter), maxRetryAfter)},
		ahead, wait.Round(time.Millisecond))
}
