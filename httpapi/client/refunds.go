package client

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Refund takes back what a stored event has charged, at most once. [oncelog.Refund] describes the rule and the errors.
// The client retries if a response is lost, and the status can then be [oncelog.Duplicate].
func (c *Client) Refund(ctx context.Context, r oncelog.Refund) (oncelog.RefundReceipt, error) {
	if err := r.Validate(); err != nil {
		return oncelog.RefundReceipt{}, err
	}
	req := request{method: http.MethodPost, path: "/refunds", document: r, isDryRun: r.DryRun}
	if !r.DryRun {
		req.events = 1
	}
	return ask(ctx, c, req, wire.DecodeRefundReceipt)
}

// RefundBatch is like [Client.Refund] for several events, and much faster. It returns a result for each key, in the same order.
// If it returns an error, repeat the batch: some refunds may be stored if that is an [oncelog.ErrOutcomeUnknown].
//
// If the token has a rate, the error is an [oncelog.ErrTooLarge], except for a dry run. Call Refund for each key then.
func (c *Client) RefundBatch(ctx context.Context, b oncelog.RefundBatch) ([]oncelog.RefundResult, error) {
	if err := b.Validate(); err != nil {
		return nil, err
	}
	req := request{method: http.MethodPost, path: "/refunds/batch", document: b, isDryRun: b.DryRun}
	if !b.DryRun {
		req.events = len(b.Keys)
	}
	return ask(ctx, c, req, func(text []byte) ([]oncelog.RefundResult, error) {
		results, err := wire.DecodeRefundResults(text)
		if err == nil && len(results) != len(b.Keys) {
			return nil, fmt.Errorf("%w: %d results for %d refunds", wire.ErrAnswer, len(results), len(b.Keys))
		}
		return results, err
	})
}
