package relay

import (
	"context"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
)

// During a backlog, the database and the cluster work at the same time. While the cluster stores batch 2, the relay
// moves the rows of batch 1, and reads those of batch 3. There is still only one request at a time.

// request is a batch that is published in the background, and outlasts its transaction.
type request struct {
	*batch
	cancel  context.CancelFunc
	running sync.WaitGroup
	// The response is only valid once running is done.
	receipts []oncelog.Receipt
	err      error
}

// mayOverlap reports whether a batch is worth a second transaction. Only waiting rows can be left out of a read.
func (b *batch) mayOverlap() bool { return b.isLarge() && !b.state.HasLost }

// mayFollow reports whether a batch that was read without an earlier one's rows can't overtake any of them.
func (b *batch) mayFollow(earlier *batch) bool {
	for i := range earlier.read {
		if !earlier.read[i].HasOutcome() {
			return false
		}
	}
	// After a restore, the earlier rows may only be in the old log.
	return b.state.Log == earlier.state.Log
}

// start makes a batch the pending request. The log must just have passed its check.
func (r *Relay) start(ctx context.Context, b *batch) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestsTimeout)
	q := &request{batch: b, cancel: cancel}
	q.running.Go(func() {
		defer cancel()
		q.receipts, q.err = r.publisherOf(b).PublishBatch(ctx, b.events)
	})
	r.pending = q
}

// pendingRows returns the rows of the pending request, if there is one.
func (r *Relay) pendingRows() []outbox.Row {
	if r.pending == nil {
		return nil
	}
	return r.pending.read
}

// advance waits for the pending request, starts the next one if it can, and then records the outcomes.
func (r *Relay) advance(ctx context.Context, next *batch) error {
	requests, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()
	earlier := r.pending
	r.pending = nil
	defer context.AfterFunc(requests, earlier.cancel)()
	earlier.running.Wait()
	failure := r.settle(earlier.batch, earlier.receipts, earlier.err)
	if next.mayOverlap() && next.mayFollow(earlier.batch) {
		// If the check fails, the next round repeats it, and acts on its result.
		if change, err := r.check(requests, next.state); change == nil && err == nil {
			r.start(ctx, next)
		}
	}
	return r.finish(ctx, earlier.batch, failure)
}

// abandon ends the pending request, if there is one. Its rows keep waiting.
func (r *Relay) abandon() {
	if r.pending == nil {
		return
	}
	r.pending.cancel()
	r.pending.running.Wait()
	r.pending = nil
}
