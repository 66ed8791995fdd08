package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/node/internal/metering"
)

// Publish stores one event, and returns its receipt once a quorum has the event on disk. It returns an error along
// with the receipt if the event isn't stored: an [oncelog.ErrConflict] or an [oncelog.ErrOverLimit]. [Node.Client] has all
// other calls, and also retries them.
//
// Publish waits until ctx ends, but no longer than [Config.RequestTimeout]. After an [oncelog.ErrOutcomeUnknown], the
// event may have been stored. After an [oncelog.ErrInvalid], [oncelog.ErrTooLarge], [oncelog.ErrQueueFull],
// [oncelog.ErrDiskFull] or [oncelog.ErrNotApplied], it wasn't. Retrying is always safe.
func (n *Node) Publish(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	e, err := wire.Checked(e)
	if err != nil {
		return oncelog.Receipt{}, err
	}
	receipts, err := n.publish(ctx, []oncelog.Event{e})
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		// A single event isn't in an array, so "/0/payload" becomes "/payload".
		err = &oncelog.ValidationError{Fields: wire.ErrorsByEvent(invalid.Fields)[0], Check: invalid.Check}
	}
	if err != nil {
		return oncelog.Receipt{}, err
	}
	return receipts[0], receipts[0].Err()
}

// publish checks and stores events whose fields are valid.
func (n *Node) publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if err := n.checkOpen(oncelog.ErrNotApplied); err != nil {
		return nil, err
	}
	ctx, cancel := n.withTimeout(ctx) // one timeout covers both steps
	defer cancel()
	if err := n.checkEvents(ctx, events); err != nil {
		return nil, err
	}
	return n.storeEvents(ctx, events, false)
}

// checkEvents is like checkPayloads, and also rejects new usage that its meters would get wrong. That doesn't apply to the
// node's own refunds, nor to a hold, whose settlement can still add the amount.
func (n *Node) checkEvents(ctx context.Context, events []oncelog.Event) error {
	if err := n.checkPayloads(ctx, events); err != nil {
		return err
	}
	return n.meters.CheckUsage(ctx, events, senderOf(ctx))
}

// senderOf describes who publishes with a context. A call in the node's own process may use all topics.
func senderOf(ctx context.Context) metering.Sender {
	return metering.Sender{
		CantCorrect: httpapi.IsLenient(ctx),
		MayUse:      func(topic string) bool { return httpapi.MayUse(ctx, topic) },
	}
}

// checkPayloads returns an error if new events don't match their schemas, or are grants that their balance
// couldn't count.
func (n *Node) checkPayloads(ctx context.Context, events []oncelog.Event) error {
	n.warnOfRealDates(events)
	// Schemas come first, because that check lets a new node catch up and learn its meters.
	if err := n.checkSchemas(ctx, events); err != nil {
		return err
	}
	return n.checkGrants(ctx, events)
}

// storeEvents is publish without checkEvents. Once the events are queued, it clears the
// slice, even if they're rejected later. The queue holds them in their stored form, so memory would
// otherwise contain them twice. With expectsConflicts, only the receipts mention conflicts.
func (n *Node) storeEvents(
	ctx context.Context, events []oncelog.Event, expectsConflicts bool,
) (receipts []oncelog.Receipt, err error) {
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	deadline, _ := ctx.Deadline()
	if err := n.topics.Check(events); err != nil {
		return nil, err
	}
	if err := n.keys.Check(ctx, events); err != nil {
		return nil, err
	}
	limits, err := n.meters.Check(ctx, events, true)
	if err != nil {
		return nil, err
	}
	pieces := ingest.SplitLimited(events, limits.Limits, deadline)
	if expectsConflicts {
		ingest.ExpectConflicts(pieces)
	}
	if httpapi.IsUrgent(ctx) {
		ingest.MarkUrgent(pieces)
	}
	receipts = ingest.NewReceipts(events)
	if err := n.admit(ctx, pieces); err != nil {
		n.metrics.Publish.Failed(len(events), err)
		return nil, err
	}
	begin := n.publications.Begin()
	defer func() { n.publications.End(begin, err == nil) }()
	clear(events)
	outcomes, err := n.proposer.Send(ctx, pieces)
	if err != nil {
		return nil, partError(err, len(outcomes), len(receipts))
	}
	for i := range outcomes {
		ingest.SetOutcome(&receipts[i], outcomes[i])
		limits.Complete(&receipts[i], i, &outcomes[i])
	}
	n.metrics.Publish.Took(time.Since(begin))
	return receipts, nil
}

// partError returns the error for a request whose first events are stored and whose next events
// failed with err. The publisher can resume after the stored events, or retry all of them.
func partError(err error, stored, all int) error {
	if stored == 0 {
		return err
	}
	// A bare "not applied" would read as if it were about the whole request.
	reason := strings.ReplaceAll(err.Error(), oncelog.ErrNotApplied.Error(), "the remaining events failed")
	return fmt.Errorf("%w: the first %d of %d events are stored; continue after them, or send all of them again: %s",
		oncelog.ErrOutcomeUnknown, stored, all, reason)
}

// enqueue queues valid events without waiting until they are stored. They are stored later, unless
// the node dies or stops without a majority.
func (n *Node) enqueue(events []oncelog.Event) error {
	if err := n.topics.Check(events); err != nil {
		return err
	}
	err := n.guard.MayPromise(oncelog.ErrNotApplied)
	if err == nil {
		err = n.take(ingest.Split(events, time.Now().Add(n.config.RequestTimeout)), n.proposer.Promise)
	}
	if err != nil {
		n.metrics.Publish.Failed(len(events), err)
	}
	return err
}

// takesEvents returns nil if this node accepts events, or the reason why it doesn't.
func (n *Node) takesEvents() error {
	if err := n.checkServing(oncelog.ErrNotApplied); err != nil {
		return err
	}
	return n.disk.Err()
}

// continuedKey marks the context of [service.Continued].
type continuedKey struct{}

// admit reserves queue space for a request that will wait for its result.
func (n *Node) admit(ctx context.Context, pieces []*ingest.Piece) error {
	if ctx.Value(continuedKey{}) != nil {
		return n.take(pieces, n.proposer.Reserve)
	}
	return n.take(pieces, func(pieces []*ingest.Piece) error { return n.proposer.Admit(ctx, pieces) })
}

// take reserves queue space for the pieces of a request, unless this node doesn't accept events.
func (n *Node) take(pieces []*ingest.Piece, reserve func([]*ingest.Piece) error) error {
	if err := n.takesEvents(); err != nil {
		return err
	}
	return reserve(pieces)
}
