package ingest

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// maxBatches is how many batches a queue of events can have in flight. With more and smaller
	// batches, events wait less for each other before they reach an entry, but each batch costs a
	// call.
	maxBatches = 16
	// nearTime is the longest round trip to a leader that counts as near.
	nearTime = 10 * time.Millisecond
	// maxOperations is like maxBatches, for operations. Each operation is a separate batch.
	maxOperations = 32
	// maxInFlightBytes is how many bytes of a queue can be in flight before its
	// next batch has to wait. That much from each of three nodes keeps the leader busy. More would
	// only wait there, and use memory for longer.
	maxInFlightBytes = 4 * raftfsm.MaxCommandBytes
)

// queue contains the pending pieces of one kind of request, and their limits. The Proposer's mu guards it.
type queue struct {
	// pieces are waiting for a batch, at most one per request. They are ordered by request, because
	// smaller requests could otherwise keep overtaking a large request until it times out.
	pieces []*Piece
	// promises has the numbers of the large promised requests without a result, in order. The pieces of later
	// requests wait for them. Only the queue of small requests uses it.
	promises []uint64
	// pending is the size of all accepted pieces without a result, including those in flight and
	// those that their requests haven't submitted yet.
	//
	// Invariant: pending is at most limit.
	pending, limit int64
	// waiting is the part of pending that belongs to requests of which nothing has left the queue.
	waiting int64
	// batches is the number of batches in flight, and inFlight the total size of their pieces.
	// carried is the number of these pieces, without the batches that have to be retried.
	batches, maxBatches int
	carried             int
	inFlight            int64
	// quickAt is when a batch of events was last stored within nearTime. isNear means that the latest
	// stored batch ended within a second of quickAt.
	quickAt time.Time
	isNear  bool
	// stored is the total size of the batches that were stored. lastStored is the size of the last one, lastTrip
	// its time in flight, and proven the rate that it has shown.
	stored, lastStored int64
	lastTrip           time.Duration
	proven             datedRate
	// provenBefore is the previous value of proven.
	provenBefore datedRate
	// overloadedAt is when an overload was last proved. retryAt is the turn of the last rejected client.
	overloadedAt, retryAt time.Time
	// begunAt is when the last batch left the queue.
	begunAt time.Time
	// changed is signaled when nextBatch may be able to continue. alarm does that after a pause.
	changed sync.Cond
	alarm   *time.Timer
}

// mayStart reports whether another batch can be sent. Waiting makes batches larger, and so cheaper, but delays
// their events. So the more pieces are in flight, the more must be waiting. For example, with small pieces of
// events, and room for 16 batches:
//
//	leader   in flight               the next batch starts with
//	any      2 pieces or fewer       1 piece, so a lone publisher never waits
//	far      3 batches               1 piece, because there are plenty of free slots
//	far      4 batches, 64 pieces    4 pieces, a sixteenth of those in flight
//	near     2 batches, 40 pieces    20 pieces, half of those in flight
//
// No piece waits forever: each batch that ends lowers the number in flight, and the queue is checked again.
func (q *queue) mayStart() bool {
	waiting := q.ready()
	switch {
	case waiting == 0, q.batches >= q.maxBatches, q.inFlight >= maxInFlightBytes:
		return false
	// A few tiny batches must not use up all slots, or all later pieces would wait for a whole round trip
	// to the leader. So once slots get scarce, a batch waits for its share of the pieces, one in maxBatches.
	case q.batches >= q.maxBatches/4 && waiting*q.maxBatches < q.carried:
		return false
	// If the leader is near, the share is a half. Such a leader commits one entry at a time, so a batch that
	// left earlier would only wait there, and each call costs CPU time on both nodes.
	case q.isCrowded() && waiting*2 < q.carried:
		return false
	}
	return true
}

// ready returns how many pieces from the start of the queue don't have to wait for a promise.
func (q *queue) ready() int {
	if len(q.promises) == 0 {
		return len(q.pieces)
	}
	return q.indexOf(q.promises[0])
}

// remove takes a piece out of the queue. It returns false if the piece is already in a batch, or has a result.
func (q *queue) remove(piece *Piece) bool {
	i := slices.Index(q.pieces, piece)
	if i >= 0 {
		q.pieces = slices.Delete(q.pieces, i, i+1)
	}
	return i >= 0
}

// endWait records that a piece has left the queue, or never will. If it's the first one, its request no longer waits.
func (q *queue) endWait(piece *Piece) {
	q.waiting -= sizeOf(piece.whole)
	piece.whole = nil
}

// recentTrip returns lastTrip, or 0 if it's too old.
func (q *queue) recentTrip(now time.Time) time.Duration {
	if now.Sub(q.proven.at) > rateMemory {
		return 0
	}
	return q.lastTrip
}

// indexOf returns the index that a request's piece has or would have.
func (q *queue) indexOf(request uint64) int {
	at, _ := slices.BinarySearchFunc(q.pieces, request, func(p *Piece, r uint64) int { return cmp.Compare(p.request, r) })
	return at
}

// isCrowded reports whether small pieces wait while several others are on their way to a leader that is near.
func (q *queue) isCrowded() bool {
	return q.isNear && q.carried > 2 && len(q.pieces) > 0 && q.pieces[0].size() < smallBytes
}

// dequeue removes pieces from the start of the queue: as many as fit into most bytes, but at least
// one. Holds and their settlements alternate in the queue, but can't share a batch. So dequeue passes
// over the other kind, or no batch would have more than a few pieces.
func (q *queue) dequeue(most int) []*Piece {
	first := q.pieces[0]
	isOther := func(piece *Piece) bool { return piece.isHolds() != first.isHolds() }
	var passed []*Piece
	n, size := 1, first.size()
	for ready := q.ready(); n < ready; n++ {
		piece := q.pieces[n]
		if isOther(piece) {
			passed = append(passed, piece)
			continue
		}
		size += piece.size()
		if !first.joins(piece) || size > most {
			// Skipping this piece would let smaller ones overtake it. Promised pieces only join each other,
			// because only they are retried after their deadline.
			break
		}
	}
	pieces := slices.DeleteFunc(slices.Clone(q.pieces[:n]), isOther)
	for _, piece := range pieces {
		q.endWait(piece)
	}
	// The array outlives the batch, and would keep its events in memory.
	clear(q.pieces[:n])
	// The passed pieces return to the front, because enqueue relies on the order by request.
	q.pieces = q.pieces[n-len(passed):]
	copy(q.pieces, passed)
	return pieces
}

// check panics if the counters of a queue contradict each other, in builds that check invariants.
// The caller must hold the Proposer's mu.
func (q *queue) check() {
	switch {
	case !invariant.Enabled:
	case q.inFlight < 0, q.waiting < 0, q.pending < q.waiting+q.inFlight, q.pending > q.limit, len(q.pieces) > 0 && q.pending == q.inFlight,
		q.batches < 0, q.batches > q.maxBatches, (q.batches == 0) != (q.inFlight == 0),
		q.carried < 0, q.carried > 0 && q.batches == 0:
		panic(fmt.Sprintf("proposer: %d pieces are waiting, %d batches in flight with %d bytes, %d of at most %d bytes pending",
			len(q.pieces), q.batches, q.inFlight, q.pending, q.limit))
	}
}
