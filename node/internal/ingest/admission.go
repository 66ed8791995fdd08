package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// A busy node lets requests wait, instead of guessing how long they would take:
//
//  1. Requests wait in order in their queue, where they can still be rejected. The leader gets about a second of large
//     batches, or one batch (leaderNeeds).
//  2. A request that is still waiting is rejected once too little of its time is left (limitWait, rejectLate). Without a
//     leader or disk space, it keeps waiting, and then gets that reason as its error.
//  3. Such a rejection proves an overload, and so does a lack of memory. The node then also rejects bulk on arrival
//     while a few seconds of work are waiting (checkCapacity). Otherwise, it would decode requests only to reject them.
//
// For example, 16 importers send their first batches. Each batch takes 1.1 s to store, and has a timeout of 10 s:
//
//	0 s      The first batch leaves, and 15 wait.
//	1.1 s    The first batch is stored, and the second leaves. The first importer's next batch goes to the back.
//	7.7 s    The eighth batch leaves.
//	8 s      The other eight are rejected, which proves an overload. They're told to return within 1 to 2 s.
//	9 s      They're rejected on arrival, because about 7 s of work are waiting. A webhook may still join the queue.
//	14 s     Only 2 s of work are left, so the node accepts batches again, about as fast as it stores them.
//
// A promised request can't be rejected later, so only that kind is judged by an estimate on arrival (mostPromised).
//
// bounds_test.go checks what follows from these rules: work that takes under half of the timeout isn't rejected, an idle
// node forgets the past, a stall isn't an overload, an overload doesn't collapse, and nobody is locked out.

const (
	// A request stops waiting when only 1/lastShare of its time is left.
	lastShare = 5
	// overloadTime is how long an overload lasts after its proof. Rejected clients return within that time.
	overloadTime = 10 * time.Second
	// During an overload, the work that may be pending varies from lightTime to backlogTime more. It changes every drawTime.
	backlogTime = 2 * time.Second
	drawTime    = 100 * time.Millisecond
	// Rejected clients return at most retryGap apart, but not before minRetryAfter.
	retryGap      = 250 * time.Millisecond
	minRetryAfter = time.Second
	// A batch that takes stallFactor times as long as the one before may have stalled.
	stallFactor = 10
	// blindBytes is how much a node promises without knowing its speed.
	blindBytes = 10 << 20
)

// Admit is like Reserve, for a request that should be rejected rather than time out. During an overload, it rejects
// bulk. And if the request then waits in its queue for too long, Send returns an [oncelog.ErrQueueFull].
func (p *Proposer) Admit(_ context.Context, pieces []*Piece) error {
	pieces[0].mayBeRejected = true
	return p.Reserve(pieces)
}

// CheckCapacity returns the error that Admit would return for size bytes of events now, or nil, whatever their deadline.
// It lets a server reject a request before reading the body. A size of 0 stands for a large request.
func (p *Proposer) CheckCapacity(size int64, _ time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	// JSON is longer than records, so such a body may turn out to be small. Admit then decides again.
	mayBeSmall := size > 0 && size < 2*checkBytes
	if mayBeSmall && p.fits(&p.small, min(size, checkBytes), now) {
		return p.checkOpen(now)
	}
	return p.checkCapacity(&p.large, size, true, now)
}

// checkArrival returns an error unless a new request may join a queue. The caller must hold mu.
func (p *Proposer) checkArrival(q *queue, first *Piece, size int64, now time.Time) error {
	// A single event such as a webhook adds little work, and its sender may never retry.
	isBulk := q == &p.large && (first.events > 1 || size >= checkBytes)
	if err := p.checkCapacity(q, size, isBulk && (first.mayBeRejected || first.promised), now); err != nil {
		return err
	}
	if first.promised && q.pending > p.mostPromised(q, first.deadline.Sub(now), now) {
		// A promise can't wait for its turn. Unless bulk is rejected now, the queue stays too long for any promise.
		q.overloadedAt = now
		return q.reject(size, now)
	}
	return nil
}

// checkCapacity is like CheckCapacity, for any queue. The caller must hold mu.
func (p *Proposer) checkCapacity(q *queue, size int64, isBulk bool, now time.Time) error {
	if err := p.checkOpen(now); err != nil {
		return err
	}
	// If nothing is left to do, and no client has yet to return, the overload has ended early.
	if q.pending == 0 && now.After(q.retryAt) {
		q.overloadedAt = time.Time{}
	}
	switch {
	case !p.fits(q, size, now):
		p.claimMemory(q, size, now)
		q.overloadedAt = now
		return q.reject(size, now)
	case isBulk && q.isOverloaded(now) && q.hasBacklog(now):
		return q.reject(size, now)
	}
	return nil
}

func (q *queue) isOverloaded(now time.Time) bool { return now.Sub(q.overloadedAt) <= overloadTime }

// hasBacklog reports whether a few seconds of work are pending.
func (q *queue) hasBacklog(now time.Time) bool {
	// A publisher that has just got its response must not always take the place that it has freed. So that place stays
	// taken for a moment, and the limit varies. It only depends on the time, so that Admit agrees with CheckCapacity.
	taken := q.pending
	if now.Sub(q.proven.at) < drawTime {
		taken += q.lastStored
	}
	luck := rand.New(rand.NewPCG(uint64(now.UnixNano()/int64(drawTime)), 0)).Float64()
	return taken > q.proven.recent(now).bytesIn(lightTime+time.Duration(luck*float64(backlogTime)), q.limit)
}

// mostPromised returns how much may be pending ahead of a new promise: half of a timeout's work, because later requests
// must wait for all of it. The caller must hold mu.
func (p *Proposer) mostPromised(q *queue, timeout time.Duration, now time.Time) int64 {
	// The last batch may have been tiny, or have waited for an election. Only the state machine can prove that it's slow,
	// and it only measures large entries.
	least, pace := int64(blindBytes), q.proven.recent(now)
	if q == &p.large && p.ApplyRate.isConfirmed(now) {
		applyRate := p.ApplyRate.recent(now)
		least = applyRate.bytesIn(lightTime, blindBytes)
		// The last batch may also have been lucky, so the state machine or the batch before it must confirm its pace.
		// Either one is enough, because this node may be slower than the leader, and that batch may have been tiny.
		pace = min(pace, max(applyRate, q.provenBefore.recent(now)))
	}
	return max(least, pace.bytesIn(timeout/2, q.limit))
}

// leaderNeeds reports whether the leader needs the first piece of a queue. The caller must hold mu.
func (p *Proposer) leaderNeeds(q *queue, now time.Time) bool {
	if q != &p.large || q.pieces[0].hasBegun() {
		return true
	}
	if q.inFlight >= p.leastRate(now).bytesIn(lightTime, q.limit) {
		return false
	}
	// Requests with many pieces must not take turns, or all of them could time out. But a request that has overtaken
	// this one on its way into the queue can only continue after it.
	laterPieces := q.pending - q.waiting - q.inFlight
	return laterPieces < q.proven.recent(now).bytesIn(lightTime, q.limit) || slices.ContainsFunc(q.pieces, (*Piece).hasBegun)
}

// limitWait starts a timer that rejects a request, unless its first piece leaves the queue in time.
func (p *Proposer) limitWait(first *Piece) *time.Timer {
	left := time.Until(first.deadline)
	return time.AfterFunc(left-left/lastShare, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if q := p.queueOf(first); p.obstacle == nil && q.remove(first) {
			p.turnAway(q, first, time.Now())
			p.wake()
		}
	})
}

// RejectWaiting rejects the admitted requests of which nothing has left the queue, so that a stopping node can finish
// the others. Without a leader or disk space, they keep waiting, as in limitWait.
func (p *Proposer) RejectWaiting() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.queues() {
		q.pieces = slices.DeleteFunc(q.pieces, func(first *Piece) bool {
			if !first.mayBeRejected || p.obstacle != nil {
				return false
			}
			p.turnAway(q, first, time.Now())
			return true
		})
	}
	p.wake()
}

// rejectLate rejects the waiting requests that would time out even if they left now, judging by a batch that has just
// taken some time, and shown some pace. The caller must hold mu, and then call wake.
func (p *Proposer) rejectLate(q *queue, trip time.Duration, pace rate, now time.Time) {
	begun := q.pending - q.waiting
	laterPieces := int((begun - q.inFlight) / maxPieceBytes)
	q.pieces = slices.DeleteFunc(q.pieces, func(first *Piece) bool {
		if !first.mayBeRejected {
			return false
		}
		// The pace says too little about a request that is larger than the batch, and the trip about a smaller one. So
		// the shorter time counts. Between its own pieces, a request may have to wait for one of another request.
		trips := len(first.whole) + min(len(first.whole)-1, laterPieces)
		needed := min(pace.timeFor(begun+sizeOf(first.whole)), trip*time.Duration(trips))
		// The next trip may take longer. But in the first half of its time, a request gets the benefit of the doubt.
		left := first.deadline.Sub(now)
		if now.Sub(first.arrivedAt) > left {
			left -= left / lastShare
		}
		if left >= needed {
			return false
		}
		p.turnAway(q, first, now)
		return true
	})
}

// turnAway rejects a request whose first piece has been removed from its queue. The caller must hold mu, and then call wake.
func (p *Proposer) turnAway(q *queue, first *Piece, now time.Time) {
	// An impatient request proves nothing, because it would fail next to a normal backlog too.
	if now.Sub(first.arrivedAt) > backlogTime {
		q.overloadedAt = now
	}
	err := q.reject(sizeOf(first.whole), now)
	p.dropLocked([]*Piece{first}, err)
	first.answer <- raftfsm.BatchResult{Err: err}
}

// reject returns an [oncelog.QueueFullError] that gives the client a turn after those of the other rejected clients. If
// all returned together, most would be rejected again.
func (q *queue) reject(size int64, now time.Time) error {
	pace, gap := q.proven.recent(now), retryGap
	if pace > 0 {
		gap = min(gap, pace.timeFor(size))
	}
	after := min(max(q.retryAt.Sub(now), 0)+gap, overloadTime)
	q.retryAt = now.Add(after)
	// An overload lasts while a crowd keeps returning, or the work is plainly too much. The queue would only fill up again.
	isTooMuch := after > minRetryAfter || q.pending+size > pace.bytesIn(overloadTime/2, q.limit)
	if isTooMuch && q.isOverloaded(now) {
		q.overloadedAt = now
	}
	return fmt.Errorf("%w: %d bytes wait already", &oncelog.QueueFullError{RetryAfter: max(after, minRetryAfter)}, q.pending)
}
