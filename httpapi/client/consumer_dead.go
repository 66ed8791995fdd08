package client

import (
	"context"
	"maps"

	"github.com/oncelog/oncelog"
)

// RunDead passes each dead letter of the consumer to handle once, oldest first, and returns nil
// when it has tried all of them. If handle succeeds, the dead letter is removed. If handle fails,
// the event stays a dead letter, with the new reason. If handle returns [oncelog.Postpone], the event is
// no longer a dead letter, and the consumer's usual workers get it at that date.
//
// The options, the leases and the errors of handle work as in [Consumer.Run]. After an
// [oncelog.NotTried], RunDead continues with the same dead letter. If ctx ends, RunDead waits for
// the calls in progress and returns nil.
func (c *Consumer) RunDead(
	ctx context.Context, handle func(context.Context, Delivery) error, options ...RunOption,
) error {
	w := c.newWorker()
	w.letters = &letters{tried: make(map[uint64]bool)}
	return newDispatcher(w, handle, newRunSettings(options)).run(ctx)
}

// letters records which dead letters a worker has tried.
type letters struct {
	// after is the id up to which all dead letters were tried.
	after uint64
	tried map[uint64]bool
}

// pass records which dead letters of a claim were tried. The next claim starts at the first one
// that wasn't: if 3, 4 and 6 were tried, but 5 wasn't, after is 4.
func (l *letters) pass(events []oncelog.Delivery, tried map[uint64]bool) {
	maps.Copy(l.tried, tried)
	for i := range events {
		if !l.tried[events[i].ID] {
			return
		}
		l.after = events[i].ID
	}
}
