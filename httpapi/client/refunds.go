package client

import (
	"context"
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
	body, err := wire.AppendRefund(nil, r)
	if err != nil {
		return oncelog.RefundReceipt{}, err
	}
	req := request{method: http.MethodPost, path: "/refunds", body: body, isDryRun: r.DryRun}
	if !r.DryRun {
		req.events = 1
	}
	return ask(ctx, c, req, wire.DecodeRefundReceipt)
}
