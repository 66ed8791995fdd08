package ingest

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// expectedRecheckTime leaves a request with expected conflicts the time to resolve them.
const expectedRecheckTime = time.Second

// Rechecker takes a second look at the conflicts among the outcomes of records.
type Rechecker interface {
	// Recheck clears Conflict where the payloads only differ in spelling. It may wait until ctx ends.
	Recheck(ctx context.Context, records []byte, outcomes []store.Outcome) error
	// Report makes the remaining conflicts known.
	Report(records []byte, outcomes []store.Outcome)
}

// ExpectConflicts keeps the conflicts of a request from being reported. They are still in its outcomes.
func ExpectConflicts(pieces []*Piece) {
	for _, piece := range pieces {
		piece.expectsConflicts = true
	}
}

func (p *Proposer) needsRecheck(piece *Piece, answer raftfsm.BatchResult) bool {
	isConflict := func(o store.Outcome) bool { return o.Conflict }
	return p.Rechecker != nil && piece.operations == nil && !piece.isHolds() &&
		slices.ContainsFunc(answer.Outcomes, isConflict)
}

// recheck returns the final result of a piece that has conflicts, and releases the piece's space.
func (p *Proposer) recheck(ctx context.Context, piece *Piece, answer raftfsm.BatchResult) raftfsm.BatchResult {
	defer p.release(piece)
	if piece.expectsConflicts {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, expectedRecheckTime)
		defer cancel()
	}
	if err := p.Rechecker.Recheck(ctx, piece.records, answer.Outcomes); err != nil {
		// Nobody waits for the receipts of promised events. And some senders of webhooks never retry, so their
		// inbox must learn of the conflict, which it resolves with another event_id.
		if piece.promised || piece.expectsConflicts {
			return answer
		}
		// A false conflict would make a writer that checks versions repeat its change. A retry gets the truth.
		return raftfsm.BatchResult{Err: unknown(err)}
	}
	if !piece.expectsConflicts {
		p.Rechecker.Report(piece.records, answer.Outcomes)
	}
	return answer
}

func (p *Proposer) release(piece *Piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queueOf(piece).pending -= sizeOf([]*Piece{piece})
	p.wake()
}
