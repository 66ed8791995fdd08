package ingest

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// expectedReviewTime leaves a request with expected conflicts the time to resolve them.
const expectedReviewTime = time.Second

// Reviewer takes a second look at the conflicts among the outcomes of records.
type Reviewer interface {
	// Review clears Conflict where the payloads only differ in spelling. It may wait until ctx ends.
	Review(ctx context.Context, records []byte, outcomes []store.Outcome) error
	// Report makes the remaining conflicts known.
	Report(records []byte, outcomes []store.Outcome)
}

// ExpectConflicts keeps the conflicts of a request from being reported. They are still in its outcomes.
func ExpectConflicts(pieces []*Piece) {
	for _, piece := range pieces {
		piece.expectsConflicts = true
	}
}

func (p *Proposer) needsReview(piece *Piece, answer raftfsm.BatchResult) bool {
	isConflict := func(o store.Outcome) bool { return o.Conflict }
	return p.Reviewer != nil && piece.operations == nil && !piece.isHolds() &&
		slices.ContainsFunc(answer.Outcomes, isConflict)
}

// review returns the final result of a piece that has conflicts, and releases the piece's space.
func (p *Proposer) review(ctx context.Context, piece *Piece, answer raftfsm.BatchResult) raftfsm.BatchResult {
	defer p.release(piece)
	if piece.expectsConflicts {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, expectedReviewTime)
		defer cancel()
	}
	if err := p.Reviewer.Review(ctx, piece.records, answer.Outcomes); err != nil {
		// Nobody waits for the receipts of promised events. And some senders of webhooks never retry, so their
		// inbox must learn of the conflict, which it resolves with another event_id.
		if piece.promised || piece.expectsConflicts {
			return answer
		}
		// A false conflict would make a writer that checks versions repeat its change. A retry gets the truth.
		return raftfsm.BatchResult{Err: unknown(err)}
	}
	if !piece.expectsConflicts {
		p.Reviewer.Report(piece.records, answer.Outcomes)
	}
	return answer
}

func (p *Proposer) release(piece *Piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queueOf(piece).pending -= sizeOf([]*Piece{piece})
	p.wake()
}
