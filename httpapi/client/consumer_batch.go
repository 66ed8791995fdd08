package client

import (
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Each claim costs a commit in the cluster, so a worker with quick batches would mostly wait for
// commits. A loop over [Consumer.Claims] therefore claims several batches together. After a slow
// batch, it gives the others back, so that other workers can process them, and claims one batch at
// a time. Then little more than one batch is redelivered after a crash.
const (
	// quickBatch is the longest time that a quick batch takes.
	quickBatch = 25 * time.Millisecond
	// maxBatches is the most batches of one claim.
	maxBatches = 8
)

// split returns the first batch of the claimed events, and keeps the rest for the next batches.
func (w *worker) split(claimed wire.Claimed) []oncelog.Delivery {
	size := len(claimed.Events)
	if w.batch > 0 {
		size = min(size, w.batch)
	}
	w.rest = claimed
	w.rest.Events = claimed.Events[size:]
	return claimed.Events[:size:size]
}

// pace decides after a batch how the loop continues. After a quick batch whose events are all done,
// the next batch comes from the same claim. Once the claim is used up, the next one is twice as
// large, with up to maxBatches batches. After any other batch, the ack gives the rest of the claim
// back, and the next claim has only one batch.
func (w *worker) pace(c *Claim, took time.Duration) {
	if w.batch == 0 {
		return
	}
	isDone := w.pause == 0 && !c.hasFailures()
	if !isDone || took > quickBatch {
		w.slowDown()
	} else if len(w.rest.Events) == 0 {
		w.limit = min(2*w.limit, w.batch*min(maxBatches, oncelog.MaxClaimEvents/w.batch))
	}
}

// slowDown drops the later batches of the last claim, and limits the next claim to one batch.
func (w *worker) slowDown() {
	w.rest = wire.Claimed{}
	if w.batch > 0 {
		w.limit = w.batch
	}
}
