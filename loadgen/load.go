package loadgen

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Load publishes one workload to one log.
type Load struct {
	cfg       Config
	publisher Publisher
	catalogue *catalogue
	sequence  *sequence
	tally     *tally
	// ledger is nil unless Config.Verify is set.
	ledger *ledger
	// finished is canceled by Finish.
	finished context.Context
	finish   context.CancelFunc
	// start and pacer are set by Run before it starts its workers.
	start time.Time
	pacer *pacer
}

// New returns a load, which can run once.
func New(cfg Config, publisher Publisher) (*Load, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	l := &Load{
		cfg:       cfg,
		publisher: publisher,
		catalogue: newCatalogue(cfg.Workload),
		sequence:  newSequence(cfg.Workload),
		tally:     &tally{counts: Report{Errors: make(map[string]int64)}, latency: newLatencies()},
	}
	l.finished, l.finish = context.WithCancel(context.Background())
	if cfg.Verify {
		l.ledger = new(ledger)
	}
	return l, nil
}

// Finish makes Run stop sending requests and return after the last response. It's safe for
// concurrent use, and you can call it more than once.
func (l *Load) Finish() { l.finish() }

// Run publishes the workload and returns a report. After Config.Duration or Finish, it stops
// sending requests, waits for the remaining responses, and returns. If ctx ends, Run cancels the
// requests and returns. Call it once.
func (l *Load) Run(ctx context.Context) Report {
	l.start = time.Now()
	l.pacer = newPacer(l.cfg.Rate, l.start)
	resentBefore, resentEventsBefore := l.publisher.Resent(), l.publisher.ResentEvents()
	refusedBefore := l.publisher.Refused()
	more, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.finished, cancel)()
	if l.cfg.Duration > 0 {
		more, cancel = context.WithTimeout(more, l.cfg.Duration)
		defer cancel()
	}

	stopProgress := l.reportProgress()
	var workers sync.WaitGroup
	for i := range l.cfg.Concurrency {
		workers.Go(func() { l.work(ctx, more, i) })
	}
	workers.Wait()
	stopProgress()

	r := l.tally.report(time.Since(l.start))
	r.Planned = l.cfg.Workload.Events
	r.Seed = l.cfg.Workload.Seed
	r.Resent += l.publisher.Resent() - resentBefore
	r.ResentEvents += l.publisher.ResentEvents() - resentEventsBefore
	r.Refused = l.publisher.Refused() - refusedBefore
	switch {
	case ctx.Err() != nil:
		r.Ended = Canceled
	case more.Err() != nil:
		r.Ended = TimeOver
	default:
		r.Ended = Complete
	}
	return r
}

// work sends batches with ctx, until the workload is complete or more ends.
func (l *Load) work(ctx, more context.Context, worker int) {
	indexes := make([]int64, 0, l.cfg.Batch)
	for {
		indexes = l.sequence.next(indexes[:0], l.cfg.Batch)
		if len(indexes) == 0 {
			return
		}
		events := l.catalogue.events(indexes)
		due, err := l.pacer.wait(more, len(events))
		if err != nil {
			return
		}
		l.deliver(ctx, worker, indexes, events, due)
	}
}

// deliver sends the events with the given indexes and records the result.
func (l *Load) deliver(ctx context.Context, worker int, indexes []int64, events []oncelog.Event, due time.Time) {
	size := int64(len(events))
	l.tally.count(func(r *Report) {
		r.Requests++
		r.Sent += size
	})
	begin := time.Now()
	receipts, outcome := l.retry(ctx, events)
	end := time.Now()
	if receipts == nil {
		l.tally.count(func(r *Report) { r.Unacked += size })
	} else {
		l.tally.addReceipts(receipts, end.Sub(due))
	}
	if l.ledger != nil {
		l.ledger.record(indexes, receipts)
	}
	op := Operation{Worker: worker, Start: begin.Sub(l.start), End: end.Sub(l.start), Outcome: outcome}
	l.recordHistory(op, events, receipts)
}

// retry sends a request until it succeeds, fails with a final error, or Config.Patience is over. If
// it fails, there are no receipts, and the outcome is NotApplied or Unknown.
//
// A [Publisher] has its own retries, too. A request that it stopped retrying may still succeed
// later.
func (l *Load) retry(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, Outcome) {
	const firstWait, longestWait = 50 * time.Millisecond, 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Patience)
	defer cancel()
	outcome := NotApplied
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		receipts, err := l.send(ctx, events)
		if err == nil {
			return receipts, Stored
		}
		kind := failureKindOf(err)
		l.tally.count(func(r *Report) { r.Errors[kind.name]++ })
		if !kind.notApplied {
			outcome = Unknown
		}
		if kind.final {
			return nil, outcome
		}
		if !sleep.For(ctx, wait) {
			return nil, outcome
		}
		l.tally.count(func(r *Report) {
			r.Resent++
			r.ResentEvents += int64(len(events))
		})
	}
}

// send sends one request and checks that the receipts match the events.
func (l *Load) send(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	receipts, err := l.publish(ctx, events)
	if err != nil && receipts == nil { // The tally counts conflicts.
		return nil, err
	}
	if len(receipts) != len(events) {
		return nil, fmt.Errorf("%w: %d receipts for %d events", errAnswer, len(receipts), len(events))
	}
	for i, r := range receipts {
		if r.Key != events[i].Key() || r.ID == 0 || (r.Status != oncelog.Stored && r.Status != oncelog.Duplicate) {
			return nil, fmt.Errorf("%w: receipt %+v for event %s/%s", errAnswer, r, events[i].Topic, events[i].EventID)
		}
	}
	return receipts, nil
}

func (l *Load) publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if l.cfg.Batch > 1 {
		return l.publisher.PublishBatch(ctx, events)
	}
	receipt, err := l.publisher.Publish(ctx, events[0])
	if err != nil && receipt.Err() == nil {
		return nil, err
	}
	return []oncelog.Receipt{receipt}, err
}

// recordHistory calls Config.History for each event of a request. op has the fields that all of
// them share.
func (l *Load) recordHistory(op Operation, events []oncelog.Event, receipts []oncelog.Receipt) {
	if l.cfg.History == nil {
		return
	}
	for i := range events {
		op.Key = events[i].Key()
		if receipts != nil {
			op.Outcome = Duplicate
			op.ID = receipts[i].ID
			if receipts[i].Status == oncelog.Stored {
				op.Outcome = Stored
			}
		}
		l.cfg.History(op)
	}
}
