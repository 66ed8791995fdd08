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

// Admit is like Reserve, but at the start of a bulk load, a large request may first wait for about one commit. It keeps
// its space and its place in the queue during that time.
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
	waits = classOf(pieces) == classLarge && p.isInTrial(time.Now())
	if err := p.reserve(pieces); err != nil {
		return false, err
	}
	if waits {
		p.undecided += sizeOf(pieces)
	}
	return waits, nil
}

// isInTrial reports whether further large requests must wait for a measurement. The caller must hold mu.
func (p *Proposer) isInTrial(now time.Time) bool {
	// The node's own rate isn't enough. Only a batch's result shows how much work the other nodes add.
	isMeasured := p.ApplyRate.recent(now) > 0 && p.proven.recent(now) > 0
	// Batches that are being retried may never have a result.
	isStuck := p.large.batches > 0 && p.large.carried == 0
	if isMeasured || isStuck {
		return false
	}
	return p.large.pending-p.undecided > p.leastRate(now).bytesIn(lightTime, p.large.limit)
}

// decideAfterTrial accepts or rejects a request that waits for a trial, once that has ended or the request's wait is over.
func (p *Proposer) decideAfterTrial(pieces []*Piece, isOver bool) (isDecided bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q, size, now := &p.large, sizeOf(pieces), time.Now()
	if !isOver && p.isInTrial(now) {
		return false, nil
	}
	ahead := q.pending - p.undecided
	p.undecided -= size
	// Its own first piece counts too, because the request has already spent some of its time.
	work := ahead + sizeOf(pieces[:1])
	r, permitted := p.rateFor(q, now), p.permittedWait(q, now, pieces[0].deadline)
	// If the state machine is fast, Reserve has already judged the request by the right limits.
	if r.timeFor(work) <= lightTime || q.admission.timeFor(work, r) <= permitted {
		return true, nil
	}
	q.pending -= size
	p.wake()
	return true, q.admission.reject(now, work, size, permitted, r)
}
