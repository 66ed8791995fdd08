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

// refund handles POST /refunds.
func (s *Server) refund(w http.ResponseWriter, r *http.Request) error {
	refund, err := readRefunds(s, w, r, (*wire.Decoder).Refund)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (oncelog.RefundReceipt, error) {
		results, err := s.makeRefunds(ctx, r, oncelog.RefundBatch{Keys: []oncelog.Key{refund.Key}, To: refund.To, DryRun: refund.DryRun})
		if err != nil {
			return oncelog.RefundReceipt{}, err
		}
		return results[0].Receipt, results[0].Err
	}, wire.AppendRefundReceipt)
}

// refundBatch handles POST /refunds/batch.
func (s *Server) refundBatch(w http.ResponseWriter, r *http.Request) error {
	batch, err := readRefunds(s, w, r, (*wire.Decoder).RefundBatch)
	if err != nil {
		return err
	}
	// A batch would put the token into debt, and the programs that share it would wait until that is paid off.
	if g := grantOf(r.Context()); g != nil && g.Rate > 0 && !batch.DryRun && len(batch.Keys) > 1 {
		return fmt.Errorf("%w: the token %q has a rate, so send each refund to POST /refunds", oncelog.ErrTooLarge, g.Name)
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.RefundResult, error) {
		return s.makeRefunds(ctx, r, batch)
	}, wire.AppendRefundResults)
}

func readRefunds[T any](s *Server, w http.ResponseWriter, r *http.Request, decode func(*wire.Decoder, []byte) (T, error)) (none T, _ error) {
	s.markLeader(w)
	// Ignoring a parameter such as dry_run would move money.
	if _, err := newParams(r); err != nil {
		return none, err
	}
	if err := requireContentType(r); err != nil {
		return none, err
	}
	return readJSON(s, w, r, decode)
}

func (s *Server) makeRefunds(ctx context.Context, r *http.Request, b oncelog.RefundBatch) (results []oncelog.RefundResult, err error) {
	g, to := grantOf(ctx), cmp.Or(b.To, oncelog.DefaultRefundTopic)
	for _, key := range b.Keys {
		// This comes before any lookup, so that the response doesn't show whether the event exists.
		if g != nil && (!g.May(access.Read) || !g.MayUse(key.Topic) || !g.MayUse(to)) {
			return nil, forbiddenRefund(r, key.Topic, to)
		}
	}
	mayReadMeter := func(m *oncelog.Meter) error {
		if mayRead(r, m) != nil {
			return forbiddenRefund(r, b.Keys[0].Topic, to)
		}
		return nil
	}
	if b.DryRun {
		return s.log.RefundAs(ctx, b, mayReadMeter)
	}
	events := slices.Repeat([]oncelog.Event{{Topic: to}}, len(b.Keys))
	notePublished := lostreply.Prepare(ctx, events)
	err = withinGrant(ctx, s.log, events, func() error {
		results, err = s.log.RefundAs(ctx, b, mayReadMeter)
		return asUnknown(err)
	})
	s.auditIfUnknown(r, err, "event refunded", b.Keys[0].Topic)
	audit := s.audit(r)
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
