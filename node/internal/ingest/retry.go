package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// send submits a batch until its outcome is certain or its time is up, and reports the result to
// its pieces.
func (p *Proposer) send(b *batch) {
	ctx, cancel := p.sending, func() {}
	// Nobody would retry promised events, so they have no deadline. They never share a batch with
	// others.
	if !b.pieces[0].promised {
		ctx, cancel = context.WithDeadline(ctx, b.deadline)
	}
	defer cancel()
	outcomes, err := p.submit(ctx, b)
	// submit only returns this error if nothing was applied, so a new session can't apply the batch
	// twice.
	for errors.Is(err, raftfsm.ErrSessionExpired) {
		p.renew(b)
		outcomes, err = p.submit(ctx, b)
	}
	isEvents := b.pieces[0].operations == nil
	// Outcomes are matched with events by their order, so with a wrong count, none can be trusted.
	if events := b.events(); err == nil && isEvents && len(outcomes) != events {
		err = fmt.Errorf("%w: %d results for %d events", oncelog.ErrOutcomeUnknown, len(outcomes), events)
	}
	p.finish(ctx, b, b.answers(outcomes, err))
}

// finish hands out the result of each piece of a batch.
func (p *Proposer) finish(ctx context.Context, b *batch, answers []raftfsm.BatchResult) {
	// A piece keeps its space during a recheck, which bounds the memory if rechecks are slow.
	var doubtful []int
	var kept int64
	for i, piece := range b.pieces {
		if p.needsRecheck(piece, answers[i]) {
			doubtful = append(doubtful, i)
			kept += sizeOf(b.pieces[i : i+1])
		}
	}
	// Release the other space first, so that a publisher's next request isn't rejected because of its last one.
	p.end(b, answers[0].Err == nil, kept)
	for i, piece := range b.pieces {
		if !slices.Contains(doubtful, i) {
			p.deliver(piece, answers[i])
		}
	}
	// Rechecks come last, because they may have to wait.
	for _, i := range doubtful {
		p.deliver(b.pieces[i], p.recheck(ctx, b.pieces[i], answers[i]))
	}
}

var errKeysExpired = fmt.Errorf("%w: old keys expired during the request, so an event is now too old to check "+
	"for duplicates; retry to find out which one", oncelog.ErrOutcomeUnknown)

func (p *Proposer) deliver(piece *Piece, answer raftfsm.BatchResult) {
	p.answered(piece, answer)
	// The piece's other events may be stored, so it's too late to reject it as invalid.
	if store.HasTooOld(answer.Outcomes) {
		answer = raftfsm.BatchResult{Err: errKeysExpired}
	}
	piece.answer <- answer
}

// renew gives a batch a new session after the state machine has rejected its own. That happens if
// the node's disk was reset to an older state: the node then started with a session that is older
// than the one the state machine knows.
func (p *Proposer) renew(b *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Other batches of the session are rejected too. If each began a new one, they would expire each
	// other's.
	if p.session == b.session {
		p.session = p.Renew()
	}
	b.session = p.session
	b.oldestOpen = p.oldestInFlight()
}

// submit keeps trying to have a batch applied. That is safe because the state machine applies each
// number of a session once. After an attempt that may have been applied, only the state machine
// knows what happened, so without its response the error is an [oncelog.ErrOutcomeUnknown]. If
// submit returns a [raftfsm.ErrSessionExpired] or a [raftfsm.ErrBadCommand], nothing was applied.
func (p *Proposer) submit(ctx context.Context, b *batch) ([]store.Outcome, error) {
	maybeApplied := false
	command := b.encode()
	// Nearly all commands succeed immediately, so a command is only checked after a failure.
	check := sync.OnceValue(func() error { return checkCommand(command) })
	for {
		// Take the channel first, so that a change of leader during the attempt also ends the pause
		// below.
		newLeader := p.leaderChanged()
		outcomes, err := p.attempt(ctx, newLeader, command)
		switch {
		case err == nil:
			return outcomes, nil
		case !maybeApplied && errors.Is(err, raftfsm.ErrSessionExpired):
			return nil, err
		case errors.Is(err, raftfsm.ErrSessionExpired),
			maybeApplied && errors.Is(err, raftfsm.ErrNotMember):
			// The state machine no longer remembers the session, so it doesn't know whether an
			// earlier attempt was applied. If this node was removed from the cluster and is added
			// again, the state machine would even apply another attempt as a new batch.
			return nil, unknown(err)
		case raftfsm.IsRejection(err):
			return nil, err // the state machine has decided, so the outcome is certain
		case !notApplied(err):
			maybeApplied = true // and stays so: a later failure says nothing about this attempt
		case !maybeApplied && check() != nil:
			// No leader will ever accept the command, and retries would hold up the later batches.
			return nil, check()
		case !maybeApplied && errors.Is(err, oncelog.ErrDiskFull) && !b.pieces[0].promised &&
			time.Until(b.deadline) < attemptTime:
			// The deadline could interrupt another attempt, and turn this clear error into an unknown outcome.
			return nil, err
		}
		p.markRetried(b, err)
		select {
		case <-newLeader:
		case <-time.After(retryPause):
		case <-ctx.Done():
			if maybeApplied {
				return nil, unknown(err)
			}
			return nil, neverApplied(err)
		}
		// Under a new number, a batch that was already applied would report its own events as duplicates.
		// That is only acceptable for promised events, whose receipts nobody reads.
		mayRenumber := !maybeApplied || b.pieces[0].promised
		if errors.Is(err, oncelog.ErrDiskFull) && mayRenumber {
			renumbered := p.renumber(b)
			if renumbered {
				command = b.encode()
			}
		}
	}
}

// checkCommand returns a [raftfsm.ErrBadCommand] if every leader would reject a command with one
// batch. A leader's own verdict isn't enough, because that leader may run an earlier version.
func checkCommand(command []byte) error {
	c, err := raftfsm.Decode(command)
	if err != nil {
		return err
	}
	if err := store.ValidateRecords(c.Batches[0].Records); err != nil {
		return fmt.Errorf("%w: %w", raftfsm.ErrBadCommand, err)
	}
	return nil
}

// markRetried makes sure that no other batch waits for its share because of this one, which may be retried for a
// long time. cause is the error of its last attempt.
func (p *Proposer) markRetried(b *batch, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queueOf(b.pieces[0])
	q.carried -= b.carried
	b.carried = 0
	if q != &p.operations && notApplied(cause) {
		p.obstacle = cause
	}
	p.wake()
}

// renumber gives a new number to a batch that waits for disk space, once other batches have used
// half of maxNumberSpan. It reports whether it did. With its old number, the batch would end up
// blocking all others, including the operation that frees disk space, because promised events may
// wait for days. If an earlier attempt has stored the events, the next one finds duplicates, and
// counts them as such.
func (p *Proposer) renumber(b *batch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nextNumber-b.number < maxNumberSpan/2 {
		return false
	}
	delete(p.inFlight, b.number)
	p.number(b)
	p.wake()
	return true
}

// notApplied reports whether err means that the attempt wasn't applied and never will be.
func notApplied(err error) bool {
	return errors.Is(err, oncelog.ErrNotApplied) || errors.Is(err, raftfsm.ErrNotMember) ||
		errors.Is(err, oncelog.ErrDiskFull)
}

// attempt submits a command once. It stops when the leader changes, because the old leader may be
// paused, and would hold the command until it resumes.
func (p *Proposer) attempt(ctx context.Context, newLeader <-chan struct{}, command []byte) ([]store.Outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-newLeader:
			cancel()
		case <-ctx.Done():
		}
	}()
	return p.submitOnce(ctx, command)
}

// neverApplied returns cause if it is an [oncelog.ErrNotApplied], and otherwise wraps it in one.
func neverApplied(cause error) error {
	if errors.Is(cause, oncelog.ErrNotApplied) {
		return cause
	}
	return fmt.Errorf("%w: %w", oncelog.ErrNotApplied, cause)
}

// unknown returns an [oncelog.ErrOutcomeUnknown] with the text of cause. It doesn't wrap cause,
// which may be an [oncelog.ErrNotApplied] for the last attempt, although an earlier attempt may
// have been applied.
func unknown(cause error) error {
	// For the same reason, the message must not say "not applied".
	text := strings.ReplaceAll(cause.Error(), oncelog.ErrNotApplied.Error(), "the last attempt failed")
	detail, named := strings.CutPrefix(text, oncelog.ErrOutcomeUnknown.Error())
	if !named {
		detail = ": " + detail
	}
	return fmt.Errorf("%w%s", oncelog.ErrOutcomeUnknown, detail)
}
