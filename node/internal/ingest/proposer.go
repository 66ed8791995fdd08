package ingest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// operationBytes limits the operations that are waiting or in flight.
	operationBytes = 16 << 20
	// maxNumberSpan limits the distance between the oldest batch in flight and the next one, and
	// therefore how much the state machine remembers about this session.
	maxNumberSpan = 256
	// While numbers are scarce, a queue sends batchesPerAge batches in the time for which the oldest one has been in
	// flight, but at least one per maxPause.
	batchesPerAge = 48
	maxPause      = 50 * time.Millisecond
	// retryPause is the delay before a batch is retried, unless the leader changes sooner.
	retryPause = 50 * time.Millisecond
	// attemptTime is the minimum remaining time for retrying a batch that was rejected because a
	// disk is full.
	attemptTime = time.Second
	// answerGrace is how long a request in flight still waits for its result after its deadline. A
	// batch stops at the latest deadline of its requests, and then reports whether it may have been
	// applied.
	answerGrace = 100 * time.Millisecond
	// drainInterval is how often Drain checks for progress.
	drainInterval = 100 * time.Millisecond
)

// Proposer combines the events of all requests into batches, and resends each batch until it has a
// result or its time is up.
//
// A request first reserves space for all of its pieces. It then submits one piece after the other,
// each once the previous piece is stored. Small requests, large requests and operations have separate
// queues. These share the numbers of their batches (see mayNumber), and the first two share their memory (see fits).
type Proposer struct {
	// OnAnswer, if set before Run, is called with the outcome of each piece of events. It must not
	// block.
	OnAnswer func(events int, a raftfsm.BatchResult)
	// Rechecker, if set before Run, gets each piece with a conflict before OnAnswer does.
	Rechecker Rechecker
	// Renew must be set before Run. It returns a new session after the state machine has rejected
	// the current one.
	Renew func() raftfsm.SessionID
	// OnStuck, if set, is called by Drain if attempts outlast Abort. It must end them.
	OnStuck func()
	// ApplyRate, if set before the first request, lowers the limits for large requests while the state machine is slow.
	ApplyRate *ApplyRate

	// NewProposer sets these fields, and they never change.
	submitOnce func(ctx context.Context, command []byte) ([]store.Outcome, error)
	// leaderChanged returns a channel that is closed at the next change of leader.
	leaderChanged func() <-chan struct{}

	// mu guards the fields down to pausedUntil.
	mu sync.Mutex
	// session is the session of the next batch.
	session raftfsm.SessionID
	// nextNumber is the number of the next batch. It grows by one with each batch.
	nextNumber uint64
	// inFlight contains the batches in flight, by their numbers.
	inFlight                 map[uint64]*batch
	small, large, operations queue
	// requests counts the accepted requests.
	requests uint64
	claim    claim
	// obstacle is why the last attempt of a batch of events wasn't applied, or nil if a batch was stored since then.
	obstacle error
	// closed is set by Close and stays set.
	closed bool
	// pausedUntil is set by Pause.
	pausedUntil time.Time

	// senders are the goroutines that send a batch or submit the pieces of a promised request.
	senders sync.WaitGroup
	// sending is the context of all attempts; cancelSending ends it.
	sending       context.Context
	cancelSending context.CancelFunc
	// ended is closed when Run has returned.
	ended chan struct{}
	// lost counts the promised events that were never confirmed.
	lost atomic.Int64
}

// NewProposer returns a Proposer that sends nothing until Run is called. It has space for
// queueBytes of events, and a 64th more for small requests. leaderChanged must return a channel that is
// closed when the leader changes.
//
// submit sends a command to the leader once, and returns the outcome of each of its events. After
// an [oncelog.ErrNotApplied], [oncelog.ErrDiskFull] or [raftfsm.ErrNotMember], this attempt wasn't
// applied and never will be. After any other error, it may have been applied.
func NewProposer(
	session raftfsm.SessionID, submit func(ctx context.Context, command []byte) ([]store.Outcome, error),
	leaderChanged func() <-chan struct{}, queueBytes int64,
) *Proposer {
	p := &Proposer{
		session: session, submitOnce: submit, leaderChanged: leaderChanged,
		nextNumber: 1, inFlight: make(map[uint64]*batch), ended: make(chan struct{}),
		small:      queue{limit: queueBytes + queueBytes/reservedShare, maxBatches: maxBatches},
		large:      queue{limit: queueBytes, maxBatches: maxBatches},
		operations: queue{limit: operationBytes, maxBatches: maxOperations},
	}
	for _, q := range p.queues() {
		q.changed.L = &p.mu
		q.alarm = time.AfterFunc(maxPause, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			q.changed.Signal()
		})
		q.alarm.Stop()
	}
	p.sending, p.cancelSending = context.WithCancel(context.Background())
	return p
}

// Reserve reserves space for all pieces of a request, or for none. It never blocks. The error is an
// [oncelog.ErrQueueFull] if there is no memory, or an [oncelog.ErrNotApplied] after Close. If Reserve
// succeeds, the caller must call Send.
func (p *Proposer) Reserve(pieces []*Piece) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	first, last := pieces[0], pieces[len(pieces)-1]
	first.class = classOf(pieces)
	q, size, now := p.queueOf(first), sizeOf(pieces), time.Now()
	if err := p.checkArrival(q, first, size, now); err != nil {
		return err
	}
	q.pending += size
	q.waiting += size
	first.whole = pieces
	first.arrivedAt = now
	p.requests++
	// The queue is sorted by this number, so a request's later pieces don't start again at the back.
	for _, piece := range pieces {
		piece.request = p.requests
	}
	// A claim may have the size of a body, which is longer than its records.
	if q == &p.large && size >= p.claim.bytes/2 {
		p.claim = claim{}
	}
	// A publisher that gets 202 may send its next request immediately, and expects that one to come later.
	if q == &p.large && first.promised {
		p.small.promises = append(p.small.promises, p.requests)
		last.endsPromise = true
	}
	q.check()
	return nil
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

// queueOf returns the queue for a piece.
func (p *Proposer) queueOf(piece *Piece) *queue {
	switch {
	case piece.operations != nil:
		return &p.operations
	case piece.class == classLarge:
		return &p.large
	}
	return &p.small
}

func (p *Proposer) queues() [3]*queue { return [...]*queue{&p.small, &p.large, &p.operations} }

// Send stores the pieces of a request and returns the outcomes of its events. The caller must have
// called Reserve or Admit. After an error, Send returns the outcomes of the first events, which are stored.
//
// Send submits each piece only after the previous one is stored, and stops if that fails. So the
// positions of a request's events follow their order, and if only a part of the request is stored,
// it is the first part. This holds no matter which node leads and how often a batch is sent.
//
// When ctx ends, Send withdraws a piece that is still waiting. If the piece is in flight, Send
// waits briefly for its result.
func (p *Proposer) Send(ctx context.Context, pieces []*Piece) (outcomes []store.Outcome, err error) {
	for i, piece := range pieces {
		if ctx.Err() != nil {
			p.drop(pieces[i:], oncelog.ErrNotApplied)
			return outcomes, oncelog.ErrNotApplied
		}
		p.enqueue(piece)
		result := p.await(ctx, piece)
		if result.Err != nil {
			// Piece i isn't dropped here: await, turnAway or the end of its batch releases its space.
			p.drop(pieces[i+1:], unsentAfter(result.Err))
			return outcomes, result.Err
		}
		if i == 0 {
			outcomes = result.Outcomes // most requests have one piece, and the slice has no spare capacity
		} else {
			outcomes = append(outcomes, result.Outcomes...)
		}
	}
	return outcomes, nil
}

// unsentAfter returns why the rest of a request isn't sent after a piece has failed with err.
func unsentAfter(err error) error {
	if errors.Is(err, oncelog.ErrQueueFull) {
		return err
	}
	return oncelog.ErrNotApplied
}

// Promise accepts events and returns immediately, so that their publisher doesn't have to wait. The
// Proposer then keeps sending the events until they are stored or the node stops, even after their
// deadline. The errors are those of Admit, and an [oncelog.ErrQueueFull] if too much is pending for a promise.
func (p *Proposer) Promise(pieces []*Piece) error {
	for _, piece := range pieces {
		piece.promised = true
	}
	if err := p.Reserve(pieces); err != nil {
		return err
	}
	if len(pieces) == 1 {
		p.enqueue(pieces[0]) // nothing depends on the result, so no goroutine has to wait for it
		return nil
	}
	// The publisher doesn't wait, so its request's context must not end the attempts.
	p.senders.Go(func() { _, _ = p.Send(context.Background(), pieces) })
	return nil
}

// Propose has the state machine apply operations, either all or none, and waits for that. The result
// is 0 for operations that have none. The errors are the same as for events, or an error for which
// [raftfsm.IsRejection] returns true.
func (p *Proposer) Propose(ctx context.Context, operations ...raftfsm.Operation) (result uint64, err error) {
	deadline, _ := ctx.Deadline()
	pieces := []*Piece{{operations: operations, deadline: deadline, answer: make(chan raftfsm.BatchResult, 1)}}
	if err := p.Reserve(pieces); err != nil {
		return 0, err
	}
	outcomes, err := p.Send(ctx, pieces)
	// The result travels as the id of a single outcome, so operations need no reply format of their own.
	if len(outcomes) > 0 {
		result = outcomes[0].ID
	}
	return result, err
}

// PendingBytes returns the size of everything that has no result yet.
func (p *Proposer) PendingBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.small.pending + p.large.pending + p.operations.pending
}

// enqueue makes a piece available to the next batch.
func (p *Proposer) enqueue(piece *Piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queueOf(piece)
	q.pieces = slices.Insert(q.pieces, q.indexOf(piece.request), piece)
	q.check()
	// If no batch may start yet, the end of a batch or a later piece wakes the queue.
	if q.mayStart() {
		q.changed.Signal()
	}
}

// await returns the result of a piece. If ctx ends first, it behaves as described at Send.
func (p *Proposer) await(ctx context.Context, piece *Piece) raftfsm.BatchResult {
	if piece.mayBeRejected {
		defer p.limitWait(piece).Stop()
	}
	select {
	case result := <-piece.answer:
		return result
	case <-ctx.Done():
	}
	// Only a piece that no batch has taken is certain not to be applied.
	if p.withdraw(piece) {
		p.drop([]*Piece{piece}, oncelog.ErrNotApplied)
		return raftfsm.BatchResult{Err: p.whyUnsent(piece)}
	}
	// If the batch ends at the same deadline, it's about to report whether it may have been applied, which
	// can save the client an unknown outcome. But it may also keep trying for another request.
	select {
	case result := <-piece.answer:
		return result
	case <-time.After(answerGrace):
		return raftfsm.BatchResult{Err: oncelog.ErrOutcomeUnknown}
	}
}

// withdraw keeps a piece from being sent. It returns false if the piece is already in a batch.
func (p *Proposer) withdraw(piece *Piece) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queueOf(piece).remove(piece)
}

// whyUnsent returns the error for a piece that was withdrawn.
func (p *Proposer) whyUnsent(piece *Piece) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	// If the piece hadn't waited for other events, its own attempts would have had this error.
	switch {
	case p.obstacle == nil, piece.operations != nil:
		return oncelog.ErrNotApplied
	case errors.Is(p.obstacle, oncelog.ErrDiskFull):
		return p.obstacle
	}
	return neverApplied(p.obstacle)
}

// drop releases the space of pieces that will never be sent, and reports the reason to OnAnswer.
func (p *Proposer) drop(pieces []*Piece, reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(pieces, reason)
	p.wake()
}

// dropLocked is like drop. The caller must hold mu, and then call wake.
func (p *Proposer) dropLocked(pieces []*Piece, reason error) {
	for i, piece := range pieces {
		p.answered(piece, raftfsm.BatchResult{Err: reason})
		q := p.queueOf(piece)
		q.endWait(piece)
		q.pending -= sizeOf(pieces[i : i+1])
	}
	p.endPromises(pieces)
}

// endPromises stops small requests from waiting for the requests that end with these pieces. The caller must hold mu,
// and then call wake.
func (p *Proposer) endPromises(pieces []*Piece) {
	for _, piece := range pieces {
		if piece.endsPromise {
			i, _ := slices.BinarySearch(p.small.promises, piece.request)
			p.small.promises = slices.Delete(p.small.promises, i, i+1)
		}
	}
}

// wake makes all queues check whether they can send another batch or must end. The caller must
// hold mu.
func (p *Proposer) wake() {
	for _, q := range p.queues() {
		q.check()
		// After Close, even an empty queue must wake up, or Run would never return.
		if len(q.pieces) > 0 || p.closed {
			q.changed.Signal()
		}
	}
}

// Run sends batches until Close has been called and all pieces have a result.
func (p *Proposer) Run() {
	var queues sync.WaitGroup
	for _, q := range p.queues() {
		queues.Go(func() {
			for b := p.nextBatch(q); b != nil; b = p.nextBatch(q) {
				p.senders.Go(func() { p.send(b) })
			}
		})
	}
	// The queues start the senders, so they must end first.
	queues.Wait()
	p.senders.Wait()
	p.cancelSending()
	close(p.ended)
}

// Close shuts the Proposer down, but doesn't wait for that: Reserve rejects all further pieces, and
// Run returns once the pending pieces have a result.
func (p *Proposer) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.wake()
}

// Drain calls Close, and then waits for the pending pieces, however long that takes. It only calls
// Abort if no piece gets a result for as long as stallTimeout. Drain returns how many of all promised
// events were never confirmed by a majority, and may be lost. Run must have been called, or Drain
// never returns.
func (p *Proposer) Drain(stallTimeout time.Duration) (lost int64) {
	p.Close()
	ticker := time.NewTicker(drainInterval)
	defer ticker.Stop()
	for pending, since := p.PendingBytes(), time.Now(); ; {
		select {
		case <-p.ended:
			return p.lost.Load()
		case <-ticker.C:
		}
		// Nothing is added after Close, so any change is progress. A fixed timeout would lose promised
		// events just because the disk is slow.
		if now := p.PendingBytes(); now != pending {
			pending, since = now, time.Now()
		} else if time.Since(since) >= stallTimeout {
			p.abortAndWait()
		}
	}
}

// abortTime is ample time for the attempts that heed Abort to end.
const abortTime = time.Second

func (p *Proposer) abortAndWait() {
	p.Abort()
	if p.OnStuck != nil {
		stuck := time.AfterFunc(abortTime, p.OnStuck)
		defer stuck.Stop()
	}
	<-p.ended
}

// Pause makes Reserve reject all pieces for a while, and waits until the earlier pieces have a
// result. If ctx ends first, it returns the number of pending bytes. Pause is for a node that is
// about to leave its cluster, because after that, the node can't store the events that it has
// promised to store.
func (p *Proposer) Pause(ctx context.Context, length time.Duration) (pending int64) {
	p.mu.Lock()
	p.pausedUntil = time.Now().Add(length)
	p.mu.Unlock()
	ticker := time.NewTicker(drainInterval)
	defer ticker.Stop()
	for {
		pending = p.PendingBytes()
		if pending == 0 {
			return 0
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return pending
		}
	}
}

// Abort ends all attempts. Each pending piece soon gets an error, which distinguishes pieces that
// weren't applied from pieces that may have been.
func (p *Proposer) Abort() { p.cancelSending() }

// nextBatch waits until a queue has pieces and can send another batch. It returns nil once the
// Proposer is closed and all pieces of the queue have a result.
func (p *Proposer) nextBatch(q *queue) *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	for yielded := false; ; {
		if q.mayStart() && p.leaderNeeds(q, time.Now()) && p.mayNumber(q) {
			if yielded || !q.isCrowded() {
				break
			}
			// Requests that have already arrived can still join the batch, if their goroutines get to run.
			// The queue can change without the lock, so the loop checks it again.
			p.mu.Unlock()
			runtime.Gosched()
			p.mu.Lock()
			yielded = true
			continue
		}
		// An empty queue isn't enough: a request submits its next piece only when the previous one is
		// stored.
		if p.closed && q.pending == 0 {
			return nil
		}
		q.changed.Wait()
	}
	now, most := time.Now(), raftfsm.MaxCommandBytes
	if q == &p.large {
		most = p.leastRate(now).joinedBytes()
	}
	b := &batch{session: p.session, pieces: q.dequeue(most), begun: now, storedBefore: q.stored, tripBefore: q.recentTrip(now)}
	q.begunAt = b.begun
	q.batches++
	b.carried = len(b.pieces)
	q.carried += b.carried
	q.inFlight += sizeOf(b.pieces)
	q.check()
	p.number(b)
	// The latest deadline counts, so that one impatient request can't make the others fail. That request
	// stops waiting on its own (see await).
	for _, piece := range b.pieces {
		if piece.deadline.After(b.deadline) {
			b.deadline = piece.deadline
		}
	}
	return b
}

// leastRate returns how fast the leader applies large entries at least, or 0 if that is unknown. All nodes apply the same
// entries, so this node's rate stands for the leader's, unless its last batch has proved that the leader is faster. The
// caller must hold mu.
func (p *Proposer) leastRate(now time.Time) rate {
	return max(p.ApplyRate.recent(now), p.large.proven.recent(now))
}

// mayNumber reports whether a queue may take the next number. If it may soon, an alarm wakes it. The caller must hold mu.
//
// The state machine remembers each applied batch from the oldest one in flight onward. Without maxNumberSpan, one stuck
// batch would make that list grow without limit on every node. But a large batch can wait on the leader for a second,
// while hundreds of others overtake it. The numbers must last until it ends, or checks would wait for it after all. So
// once a third of them are in use, the other queues pause between their batches, the longer the older that batch is.
func (p *Proposer) mayNumber(q *queue) bool {
	oldest := p.oldestInFlight()
	used := p.nextNumber - oldest
	// A batch that is being retried may never end, so saving numbers wouldn't help.
	if used < maxNumberSpan/3 || q == &p.large || p.inFlight[oldest].carried == 0 {
		return used < maxNumberSpan
	}
	pause := min(q.begunAt.Sub(p.inFlight[oldest].begun)/batchesPerAge, maxPause)
	if wait := pause - time.Since(q.begunAt); wait > 0 {
		q.alarm.Reset(wait)
		return false
	}
	return used < maxNumberSpan
}

// number gives a batch the next number. The caller must hold mu.
func (p *Proposer) number(b *batch) {
	b.number = p.nextNumber
	p.nextNumber++
	p.inFlight[b.number] = b
	// The batch must already count as in flight, because the state machine rejects numbers below this.
	b.oldestOpen = p.oldestInFlight()
}

// oldestInFlight returns the lowest number in flight, or nextNumber if there is none. The caller
// must hold mu.
func (p *Proposer) oldestInFlight() uint64 {
	oldest := p.nextNumber
	for number := range p.inFlight {
		oldest = min(oldest, number)
	}
	return oldest
}

// answered records the outcome of a piece.
func (p *Proposer) answered(piece *Piece, result raftfsm.BatchResult) {
	// Other publishers get the error and can retry. These were already told that their events are
	// accepted.
	if piece.promised && result.Err != nil {
		p.lost.Add(int64(piece.events))
	}
	if p.OnAnswer != nil && piece.operations == nil && !piece.isHolds() {
		p.OnAnswer(piece.events, result)
	}
}

// end updates the counters once a batch is no longer in flight. stored reports whether the state
// machine has applied the batch. kept is how much of its space stays in use.
func (p *Proposer) end(b *batch, stored bool, kept int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.inFlight, b.number)
	q, size := p.queueOf(b.pieces[0]), sizeOf(b.pieces)
	q.batches--
	q.carried -= b.carried
	q.inFlight -= size
	q.pending -= size - kept
	now := time.Now()
	trip := now.Sub(b.begun)
	// The batches that it has waited for count too. But the sum would be too high, because one had already begun.
	pace := rateOf(max(size, q.stored-b.storedBefore), trip)
	// One stall doesn't prove that a node is slow. If it is, the next batch shows that.
	mayHaveStalled := trip > stallFactor*b.tripBefore
	if b.tripBefore == 0 {
		// There is no recent trip to compare with. A large batch may really take long, but a small one has probably stalled.
		mayHaveStalled = size < checkBytes
	}
	// The trip of a retried batch says nothing about the load, unless it has run out of time at a leader.
	if !mayHaveStalled && (b.carried > 0 || !stored && p.obstacle == nil) {
		p.rejectLate(q, trip, pace, now)
	}
	// A batch that fails quickly would make the leader look fast.
	if stored {
		q.provenBefore = q.proven
		q.proven = datedRate{pace, now}
		q.stored += size
		q.lastStored = size
		q.lastTrip = trip
		p.obstacle = nil
		// Operations can't share a batch, so waiting would gain them nothing.
		if q != &p.operations && trip < nearTime {
			q.quickAt = now
		}
		// A slow batch may only mean that a node was busy, whereas a quick one proves that the leader
		// is near.
		q.isNear = now.Sub(q.quickAt) < time.Second
	}
	p.endPromises(b.pieces)
	// The queues share their numbers, so another queue may have been waiting for this batch, too.
	p.wake()
}
