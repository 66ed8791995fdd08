package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/metering"
)

// RefundAs serves POST /refunds.
func (s service) RefundAs(
	ctx context.Context, r oncelog.Refund, mayRead func(*oncelog.Meter) error,
) (none oncelog.RefundReceipt, _ error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	refunding := &metering.Refunding{Refund: r, NamesTopic: r.To != "", Store: s.group.Store, MayRead: mayRead}
	refunding.To = cmp.Or(r.To, oncelog.DefaultRefundTopic)
	switch original, err := s.EventByKey(ctx, r.Key); { // This also catches up.
	case err == nil:
		refunding.Original = &original
	case errors.Is(err, oncelog.ErrTrimmed), errors.Is(err, oncelog.ErrErased):
		refunding.WhyGone = fmt.Errorf("the event to refund is gone, so grant credit instead: %w", err)
	case errors.Is(err, oncelog.ErrNotFound):
		return none, fmt.Errorf("%w: the topic %q has no stored event with the event_id %q", err, r.Topic, r.EventID)
	default:
		return none, err
	}
	receipt, refund, err := refunding.Plan(ctx)
	if err != nil {
		return none, err
	}
	if receipt.Status == oncelog.Duplicate {
		return receipt, nil
	}
	if r.DryRun {
		_, err = s.checkRefund(ctx, refund)
	} else {
		receipt, err = s.publishRefund(ctx, refunding, refund)
	}
	if err != nil {
		return none, asRefundError(err)
	}
	return receipt, nil
}

// checkRefund makes the checks of publishing, and returns a batch with the refund.
func (n *Node) checkRefund(ctx context.Context, refund oncelog.Event) ([]oncelog.Event, error) {
	events, err := wire.CheckedBatch([]oncelog.Event{refund})
	if err != nil {
		return nil, err
	}
	return events, cmp.Or(n.checkPayloads(ctx, events), n.topics.Check(events), n.keys.Check(ctx, events))
}

// publishRefund publishes a refund without limits, because a refusal would use up its key.
func (n *Node) publishRefund(ctx context.Context, r *metering.Refunding, refund oncelog.Event) (receipt oncelog.RefundReceipt, _ error) {
	events, err := n.checkRefund(ctx, refund)
	if err != nil {
		return receipt, err
	}
	receipts, err := n.storeEvents(ctx, events, false)
	if err != nil {
		return receipt, err
	}
	stored := receipts[0]
	if stored.Status == oncelog.Refused {
		return receipt, metering.ErrRefundRefused
	}
	receipt, err = n.describeRefund(ctx, r, stored)
	if err != nil {
		// The error itself would claim that nothing was stored.
		return receipt, fmt.Errorf("%w: the refund is event %d, but its amounts couldn't be read; repeat the request",
			oncelog.ErrOutcomeUnknown, stored.ID)
	}
	return receipt, nil
}

// describeRefund reads the amounts of a stored refund, which this node may not have applied yet.
func (n *Node) describeRefund(ctx context.Context, r *metering.Refunding, stored oncelog.Receipt) (oncelog.RefundReceipt, error) {
	if n.group.Store.LastID() < stored.ID {
		if err := n.group.CatchUp(ctx); err != nil {
			return oncelog.RefundReceipt{}, err
		}
	}
	return r.Describe(ctx, stored)
}

// asRefundError turns the error for an invalid batch into that of the refund in it. Other errors stay as they are.
func asRefundError(err error) error {
	invalid, ok := errors.AsType[*oncelog.ValidationError](err)
	if !ok || invalid.What != "" {
		return err
	}
	return &oncelog.ValidationError{What: "refund", Fields: wire.ErrorsByEvent(invalid.Fields)[0], Check: invalid.Check}
}
