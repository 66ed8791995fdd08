package ingest

import (
	"context"
	"time"
)

// When a bulk load begins, nothing shows yet whether its first requests are a second of work or a minute. If they all went
// to the leader, they could time out there. So one goes ahead as a trial, and the others wait for its result.

const (
	// A request waits for a trial for at most 1/trialShare of its time.
	trialShare = 2
	// trialInterval is how often it checks. That's short next to the commit of a large batch.
	trialInterval = 5 * time.Millisecond
)

// Admit is like Reserve, but at the start of a bulk load, a large request may first wait for a commit or two. A small one
// may wait for the promises ahead of it. A request keeps its space during that time, but later ones can overtake it.
func (p *Proposer) Admit(ctx context.Context, pieces []*Piece) error {
	waits, err := p.reserveDuringTrial(pieces)
	if !waits {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Until(pieces[0].deadline)/trialShare)
	defer cancel()
	ticker := time.NewTicker(trialInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		if isDecided, err := p.decideAfterTrial(pieces, ctx.Err() != nil); isDecided {
			return err
		}
	}
}

// reserveDuringTrial is like Reserve, and reports whether the request must wait for a trial.
func (p *Proposer) reserveDuringTrial(pieces []*Piece) (waits bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, ahead := time.Now(), p.large.pending
	isInTrial := p.isInTrial(now)
	if err := p.reserve(pieces); err != nil {
		return false, err
	}
	// Promises can't wait for a trial, so it's the small requests behind them that need its result.
	if pieces[0].class != classLarge {
		return p.small.isBehindPromise(pieces[0]) && (isInTrial || p.seemsSlow(now)), nil
	}
	if isInTrial {
		p.undecided += sizeOf(pieces)
		pieces[0].turn = p.stored + ahead
	}
	return isInTrial, nil
}

// isInTrial reports whether further large requests must wait for a measurement. The caller must hold mu.
func (p *Proposer) isInTrial(now time.Time) bool {
	if p.isMeasured(now) || p.isStuck() {
		return false
	}
	return p.large.pending-p.undecided > p.leastRate(now).bytesIn(lightTime, p.large.limit)
}

// isStuck reports whether all large batches in flight are being retried. They then wait for a leader or for disk space,
// not for the state machine, and may never have a result. The caller must hold mu.
func (p *Proposer) isStuck() bool { return p.large.batches > 0 && p.large.carried == 0 }

// seemsSlow reports whether the state machine is slow, even if only one write has shown that. The caller must hold mu.
func (p *Proposer) seemsSlow(now time.Time) bool {
	return p.ApplyRate.recent(now) > 0 && p.leastRate(now) < slowRate
}

// decideAfterTrial accepts or rejects a request that waits for a trial, once that has ended or the request's wait is over.
func (p *Proposer) decideAfterTrial(pieces []*Piece, isOver bool) (isDecided bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q, size, now := &p.large, sizeOf(pieces), time.Now()
	if pieces[0].class != classLarge {
		return p.decideBehindPromises(pieces, isOver, now)
	}
	if !isOver && p.isInTrial(now) {
		return false, nil
	}
	// Requests that have overtaken it don't count, because they were accepted with its size in mind.
	ahead := min(q.pending-p.undecided, max(pieces[0].turn-p.stored, 0))
	p.undecided -= size
	// Its own first piece counts too, because the request has already spent some of its time.
	work := ahead + sizeOf(pieces[:1])
	r := p.rateFor(q, now)
	// After so long a wait, even an unconfirmed rate is better than none.
	if isOver && p.seemsSlow(now) {
		r = p.leastRate(now)
	}
	permitted := p.permittedFor(q, work, r, now, pieces[0].deadline)
	// If the state machine is fast, Reserve has already judged the request by the right limits.
	if r.timeFor(work) <= lightTime || q.admission.timeFor(work, r) <= permitted {
		return true, nil
	}
	q.pending -= size
	p.wake()
	return true, q.admission.reject(now, work, size, permitted, r)
}

// decideBehindPromises is decideAfterTrial for a small request. On a slow state machine, it stays undecided until the
// promises are kept, because no estimate shows how much of the other nodes' work is ahead of them. The caller must hold mu.
func (p *Proposer) decideBehindPromises(pieces []*Piece, isOver bool, now time.Time) (isDecided bool, err error) {
	size, deadline := sizeOf(pieces), pieces[0].deadline
	switch {
	case !p.small.isBehindPromise(pieces[0]), p.isStuck():
		return true, nil
	case !p.seemsSlow(now):
		return isOver || !p.isInTrial(now), nil
	case !isOver && !p.promisesTakeTooLong(deadline.Sub(now), p.rateFor(&p.large, now)):
		return false, nil
	}
	p.small.pending -= size
	p.wake()
	return true, p.large.admission.reject(now, p.large.pending, size, p.permittedWait(&p.small, now, deadline), p.leastRate(now))
}
