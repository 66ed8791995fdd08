package httpapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/lostreply"
)

const refundsPath = "/refunds"

// refund handles POST /refunds.
func (s *Server) refund(w http.ResponseWriter, r *http.Request) error {
	s.markLeader(w)
	// Ignoring a parameter such as dry_run would move money.
	if _, err := newParams(r); err != nil {
		return err
	}
	if err := requireContentType(r); err != nil {
		return err
	}
	refund, err := readJSON(s, w, r, (*wire.Decoder).Refund)
	if err != nil {
		return err
	}
	// This comes before any lookup, so that the response doesn't show whether the event exists.
	if g := grantOf(r.Context()); g != nil && (!g.May(access.Read) || !g.MayUse(refund.Topic) || !g.MayUse(topicOf(refund))) {
		return forbiddenRefund(r, refund)
	}
	return answerWith(s, w, r, func(ctx context.Context) (oncelog.RefundReceipt, error) {
		return s.makeRefund(ctx, r, refund)
	}, wire.AppendRefundReceipt)
}

// topicOf returns the topic that gets a refund.
func topicOf(refund oncelog.Refund) string { return cmp.Or(refund.To, oncelog.DefaultRefundTopic) }

func (s *Server) makeRefund(ctx context.Context, r *http.Request, refund oncelog.Refund) (receipt oncelog.RefundReceipt, err error) {
	mayReadMeter := func(m *oncelog.Meter) error {
		if mayRead(r, m) != nil {
			return forbiddenRefund(r, refund)
		}
		return nil
	}
	if refund.DryRun {
		return s.log.RefundAs(ctx, refund, mayReadMeter)
	}
	events := []oncelog.Event{{Topic: topicOf(refund)}}
	notePublished := lostreply.Prepare(ctx, events)
	err = withinGrant(ctx, s.log, events, func() error {
		receipt, err = s.log.RefundAs(ctx, refund, mayReadMeter)
		return asUnknown(err)
	})
	if err == nil {
		notePublished()
	}
	s.auditIfUnknown(r, err, "event refunded", refund.Topic)
	if receipt.Status == oncelog.Stored {
		// A refund has the original's source, so only this line shows who made it. It's too frequent for auditChange.
		s.audit(r).Info("event refunded", "topic", refund.Topic, "refund", receipt.ID)
	}
	return receipt, err
}

// forbiddenRefund returns the same error for each missing right, because a meter's name may be a secret too.
func forbiddenRefund(r *http.Request, refund oncelog.Refund) error {
	return newProblem(http.StatusForbidden, codeForbidden, "the token %q may not make this refund: it must be allowed to publish "+
		"to %q, and to read %q and the topics and grants of each affected meter", tokenName(r), topicOf(refund), refund.Topic)
}
