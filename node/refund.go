package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/metering"
)

// refundPartBytes bounds the originals that a batch keeps in memory. Beyond that, it's stored in parts.
const refundPartBytes = 1 << 20

// RefundAs serves POST /refunds and /refunds/batch, as [httpapi.Publisher] describes.
func (s service) RefundAs(
	ctx context.Context, b oncelog.RefundBatch, mayRead func(*oncelog.Meter) error,
) ([]oncelog.RefundResult, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	if err := s.prepare(ctx, oncelog.Linearizable); err != nil {
		return nil, err
	}
	run := refundRun{service: s, batch: b, mayRead: mayRead, results: make([]oncelog.RefundResult, len(b.Keys))}
	err := run.refundAll(ctx)
	if err != nil && run.lastStored != 0 {
		// The error itself would claim that nothing was stored.
		err = fmt.Errorf("%w: a refund is event %d, but the request couldn't be finished; repeat it",
			oncelog.ErrOutcomeUnknown, run.lastStored)
	}
	return run.results, err
}

// refundRun makes the refunds of one request. They share one catch-up, the reading of each block, and usually one commit.
type refundRun struct {
	service
	batch   oncelog.RefundBatch
	mayRead func(*oncelog.Meter) error
	results []oncelog.RefundResult
	// planned has the refunds that wait to be published, and plannedBytes the size of their originals.
	planned      []plannedRefund
	plannedBytes int
	// lastStored is the position of a refund that was published, or 0.
	lastStored uint64
}

type plannedRefund struct {
	*metering.Refunding
	event  oncelog.Event
	result *oncelog.RefundResult
}

func (r *refundRun) refundAll(ctx context.Context) error {
	unread := make(map[uint64][]int) // the batch's indexes, by the position of their original
	for i, key := range r.batch.Keys {
		id := r.positionOf(key)
		unread[id] = append(unread[id], i)
	}
	for original, err := range r.group.Store.EventsAt(ctx, slices.Sorted(maps.Keys(unread))) {
		if err != nil {
			return err
		}
		if err := r.add(ctx, unread[original.ID], &original); err != nil {
			return err
		}
		delete(unread, original.ID)
	}
	for _, id := range slices.Sorted(maps.Keys(unread)) {
		if err := r.add(ctx, unread[id], nil); err != nil {
			return err
		}
	}
	return r.publishPlanned(ctx)
}

// add plans the refunds at some indexes of the batch. original is nil if it wasn't found at its position.
func (r *refundRun) add(ctx context.Context, indexes []int, original *oncelog.Record) error {
	for _, i := range indexes {
		err := r.plan(ctx, r.batch.At(i), original, &r.results[i])
		if oncelog.ConcernsOneRefund(err) {
			r.results[i] = oncelog.RefundResult{Err: err}
			continue
		}
		if err == nil && r.plannedBytes >= refundPartBytes {
			err = r.publishPlanned(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// plan sets the result of a dry run or of an earlier refund, and adds any other refund to r.planned.
func (r *refundRun) plan(ctx context.Context, refund oncelog.Refund, original *oncelog.Record, result *oncelog.RefundResult) error {
	if err := refund.Validate(); err != nil {
		return err
	}
	refunding := &metering.Refunding{
		Refund: refund, NamesTopic: refund.To != "", Store: r.group.Store, MayRead: r.mayRead, Original: original,
	}
	refunding.To = cmp.Or(refund.To, oncelog.DefaultRefundTopic)
	if original == nil {
		if err := r.findOriginal(ctx, refunding); err != nil {
			return err
		}
	}
	receipt, event, err := refunding.Plan(ctx)
	result.Receipt = receipt
	if err != nil || receipt.Status == oncelog.Duplicate {
		return err
	}
	if event, err = wire.Checked(event); err != nil {
		return err
	}
	r.planned = append(r.planned, plannedRefund{refunding, event, result})
	r.plannedBytes += len(refunding.Original.Payload)
	return nil
}

// findOriginal learns why an original is missing, unless it has arrived by now.
func (r *refundRun) findOriginal(ctx context.Context, refunding *metering.Refunding) error {
	switch original, err := r.eventByKey(ctx, refunding.Key, oncelog.Stale); {
	case err == nil:
		refunding.Original = &original
	case errors.Is(err, oncelog.ErrTrimmed), errors.Is(err, oncelog.ErrErased):
		refunding.WhyGone = fmt.Errorf("the event to refund is gone, so grant credit instead: %w", err)
	case errors.Is(err, oncelog.ErrNotFound):
		return fmt.Errorf("%w: the topic %q has no stored event with the event_id %q", err, refunding.Topic, refunding.EventID)
	default:
		return err
	}
	return nil
}

// publishPlanned publishes each planned refund, unless a check rejects it.
func (r *refundRun) publishPlanned(ctx context.Context) error {
	planned := r.planned
	r.planned = nil
	r.plannedBytes = 0
	for len(planned) > 0 {
		err := r.publishAll(ctx, planned)
		invalid, ok := errors.AsType[*oncelog.ValidationError](err)
		if !ok || invalid.What != "" {
			return err
		}
		faults := wire.ErrorsByEvent(invalid.Fields)
		var valid []plannedRefund
		for i, p := range planned {
			if faults[i] == nil {
				valid = append(valid, p)
				continue
			}
			*p.result = oncelog.RefundResult{Err: &oncelog.ValidationError{What: "refund", Fields: faults[i], Check: invalid.Check}}
		}
		if len(valid) == len(planned) {
			return err
		}
		planned = valid
	}
	return nil
}

// publishAll publishes all of some refunds or none, without limits, because a refusal would use up a refund's key. A dry run
// only makes the checks.
func (r *refundRun) publishAll(ctx context.Context, planned []plannedRefund) error {
	events := make([]oncelog.Event, len(planned))
	for i := range planned {
		events[i] = planned[i].event
	}
	err := cmp.Or(r.checkPayloads(ctx, events), r.topics.Check(events), r.keys.Check(ctx, events))
	if err != nil || r.batch.DryRun {
		return err
	}
	receipts, err := r.storeEvents(ctx, events, false)
	if err != nil {
		return err
	}
	// The audit needs each stored refund's position, even if a later step fails.
	for i, stored := range receipts {
		planned[i].result.Receipt = oncelog.RefundReceipt{Key: stored.Key, Status: stored.Status, ID: stored.ID}
		r.lastStored = max(r.lastStored, stored.ID)
	}
	return r.describeAll(ctx, planned, receipts)
}

// describeAll reads the amounts of stored refunds, which this node may not have applied yet.
func (r *refundRun) describeAll(ctx context.Context, planned []plannedRefund, receipts []oncelog.Receipt) error {
	if r.group.Store.LastID() < r.lastStored {
		if err := r.group.CatchUp(ctx); err != nil {
			return err
		}
	}
	for i, p := range planned {
		if receipts[i].Status == oncelog.Refused {
			*p.result = oncelog.RefundResult{Err: metering.ErrRefundRefused}
			continue
		}
		receipt, err := p.Describe(ctx, receipts[i])
		if err != nil {
			return oncelog.ErrOutcomeUnknown // The error itself could seem to reject this refund, which is stored.
		}
		p.result.Receipt = receipt
	}
	return nil
}
