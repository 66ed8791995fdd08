package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/lostreply"
)

const refundsPath = "/refunds"

// checkRefunds comes before the body of both requests for refunds.
func (s *Server) checkRefunds(w http.ResponseWriter, r *http.Request) error {
	s.markLeader(w)
	return cmp.Or(noParameters(w, r), needsContentType(w, r))
}

// refund handles POST /refunds.
func (s *Server) refund(ctx context.Context, c *call, refund oncelog.Refund) (encoded, error) {
	results, err := s.makeRefunds(ctx, c, oncelog.RefundBatch{Keys: []oncelog.Key{refund.Key}, To: refund.To, DryRun: refund.DryRun})
	if err != nil {
		return nil, err
	}
	if results[0].Err != nil {
		return nil, results[0].Err
	}
	return wire.AppendRefundReceipt(nil, results[0].Receipt)
}

// refundBatch handles POST /refunds/batch.
func (s *Server) refundBatch(ctx context.Context, c *call, batch oncelog.RefundBatch) (encoded, error) {
	// A batch would put the token into debt, and the programs that share it would wait until that is paid off.
	if g := grantOf(ctx); g != nil && g.Rate > 0 && !batch.DryRun && len(batch.Keys) > 1 {
		return nil, fmt.Errorf("%w: the token %q has a rate, so send each refund to POST /refunds", oncelog.ErrTooLarge, g.Name)
	}
	results, err := s.makeRefunds(ctx, c, batch)
	if err != nil {
		return nil, err
	}
	return wire.AppendRefundResults(nil, results)
}

func (s *Server) makeRefunds(ctx context.Context, c *call, b oncelog.RefundBatch) (results []oncelog.RefundResult, err error) {
	c.subject = b.Keys[0].Topic
	g, to := grantOf(ctx), cmp.Or(b.To, oncelog.DefaultRefundTopic)
	for _, key := range b.Keys {
		// This comes before any lookup, so that the response doesn't show whether the event exists.
		if g != nil && (!g.May(access.Read) || !g.MayUse(key.Topic) || !g.MayUse(to)) {
			return nil, forbiddenRefund(c.Request, key.Topic, to)
		}
	}
	mayReadMeter := func(m *oncelog.Meter) error {
		if mayRead(ctx, m) != nil {
			return forbiddenRefund(c.Request, b.Keys[0].Topic, to)
		}
		return nil
	}
	if b.DryRun {
		c.actions = nil
		return s.log.RefundAs(ctx, b, mayReadMeter)
	}
	events := slices.Repeat([]oncelog.Event{{Topic: to}}, len(b.Keys))
	notePublished := lostreply.Prepare(ctx, events)
	err = withinGrant(ctx, s.log, events, func() error {
		results, err = s.log.RefundAs(ctx, b, mayReadMeter)
		return asUnknown(err)
	})
	audit := s.audit(c.Request)
	for i, result := range results {
		if result.Receipt.Status == oncelog.Stored {
			// A refund has the original's source, so only this line shows who made it. It's too frequent for auditChange.
			audit.Info("event refunded", "topic", b.Keys[i].Topic, "refund", result.Receipt.ID)
		}
		if g != nil && err == nil && errors.Is(result.Err, oncelog.ErrInvalid) {
			g.Return(1) // like an invalid event
		}
	}
	if err == nil && slices.ContainsFunc(results, func(result oncelog.RefundResult) bool { return result.Err == nil }) {
		notePublished()
	}
	return results, err
}

// forbiddenRefund returns the same error for each missing right, because a meter's name may be a secret too.
func forbiddenRefund(r *http.Request, topic, to string) error {
	return newProblem(http.StatusForbidden, codeForbidden, "the token %q may not make this refund: it must be allowed to publish "+
		"to %q, and to read %q and the topics and grants of each affected meter", tokenName(r), to, topic)
}
