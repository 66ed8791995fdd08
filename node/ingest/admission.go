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
	// checkMemory is how long a check counts for that. It exceeds pacedTime, because other nodes get checks too.
	checkMemory = 10 * time.Second
	// reservedShare is the part of the memory for events that small requests get on top of it.
	reservedShare = 64
	// lightLoadBytes is how many bytes can be ahead of a request before the estimated wait matters, so a
	// wrong estimate never rejects light loads. It is twice the maximum in flight, so the next
	// batches are ready when the previous ones are done.
	lightLoadBytes = 2 * maxInFlightBytes
	// busyBytes is enough to keep the leader busy. The throughput is only measured while at least this
	// much is pending.
	busyBytes = maxInFlightBytes
	// decayTime is the time after which a measurement's weight has dropped to 1/e.
	decayTime = 4 * time.Second
	// maxGap limits how much a single wait for a response adds to the measured time, because a lost
	// leader isn't a slow leader.
	maxGap = time.Second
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
	// Such a body may turn out to be small, because JSON is longer than records. If it isn't, Reserve decides again.
	if size > 0 && size < 2*checkBytes {
		return p.checkCapacity(&p.small, min(size, checkBytes), time.Now(), deadline)
	}
	return p.checkCapacity(&p.large, size, time.Now(), deadline)
}

// checkCapacity is like CheckCapacity, for any queue. The caller must hold mu.
func (p *Proposer) checkCapacity(q *queue, size int64, now, deadline time.Time) error {
	left := deadline.Sub(now)
	permitted := left / waitShare
	if q == &p.large && now.Sub(p.checkedAt) < checkMemory {
		permitted = left / pacedWaitShare
	}
	switch {
	case p.closed:
		return fmt.Errorf("%w: the node is shutting down", oncelog.ErrNotApplied)
	case now.Before(p.pausedUntil):
		return fmt.Errorf("%w: the node is about to leave its cluster", oncelog.ErrNotApplied)
	case !p.fits(q, size, now):
		if q == &p.large {
			p.claimedUntil = now.Add(2 * maxRetryAfter)
		}
		return q.admission.reject(now, q.pending, size, permitted)
	// On a slow disk, a request that fits could still time out in the queue, and its retry would add to the load.
	case q.takesLongerThan(permitted):
		return q.admission.reject(now, q.pending, size, permitted)
	// The large queue is often as long as it may get, so with the same share, it would reject small requests too.
	case len(q.promises) > 0 && p.large.takesLongerThan(2*permitted):
		return p.large.admission.reject(now, p.large.pending, size, permitted)
	}
	return nil
}

// fits reports whether there is memory for another request. The caller must hold mu.
//
// Invariant: both queues of events together have at most small.limit. So large requests always leave the reserve.
func (p *Proposer) fits(q *queue, size int64, now time.Time) bool {
	switch {
	case q.pending+size > q.limit:
		return false
	case q == &p.operations:
		return true
	// Otherwise, small requests could take each byte that becomes free, and a large one would never fit.
	case q == &p.small && now.Before(p.claimedUntil) && q.pending+size > p.small.limit-p.large.limit:
		return false
	}
	return p.small.pending+p.large.pending+size <= p.small.limit
}

// takesLongerThan reports whether storing the pending pieces will probably take longer than a duration.
func (q *queue) takesLongerThan(d time.Duration) bool {
	return q.pending > lightLoadBytes && q.admission.timeFor(q.pending) > d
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
	// answeredAt is the time of the latest response. busy means that at least busyBytes were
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

// answered records that a batch of size bytes is done while pending bytes remain.
func (a *admission) answered(now time.Time, size, pending int64) {
	if a.busy {
		took := min(now.Sub(a.answeredAt), maxGap).Seconds()
		// Weights decay with time, not per batch, so the estimate adapts equally fast for any size of
		// batch.
		keep := math.Exp(-took / decayTime.Seconds())
		a.bytes = a.bytes*keep + float64(size)
		a.seconds = a.seconds*keep + took
	}
	a.answeredAt = now
	a.busy = pending >= busyBytes
}

// timeFor returns the estimated time to store size bytes.
func (a *admission) timeFor(size int64) time.Duration {
	return time.Duration(float64(size) * a.seconds / a.bytes * float64(time.Second))
}

// reject returns an [oncelog.QueueFullError] that tells the client when to retry. The delay is the
// time to store the events ahead, and the events that were rejected earlier. So clients return one
// after the other: if all returned together, most would be rejected again. They return a bit early,
// by up to half of the permitted wait, so that the queue doesn't run empty.
func (a *admission) reject(now time.Time, ahead, size int64, permitted time.Duration) error {
	wait := a.timeFor(ahead)
	storableSince := now.Sub(a.rejectedAt).Seconds() * a.bytes / a.seconds
	a.deferredBytes = max(a.deferredBytes-storableSince, 0)
	a.rejectedAt = now
	headStart := min(wait, max(permitted, 0)) / 2
	after := wait + a.timeFor(int64(a.deferredBytes)) - headStart
	// A client whose delay is capped returns before its turn. Counting its events at each rejection would
	// make the estimate grow without limit.
	if after < maxRetryAfter {
		a.deferredBytes += float64(size)
	}
	return fmt.Errorf("%w: %d bytes wait already, about %s of work",
		&oncelog.QueueFullError{RetryAfter: min(max(after, minRetryAfter), maxRetryAfter)},
		ahead, wait.Round(time.Millisecond))
}
