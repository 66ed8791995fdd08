package nemesis

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// refunders is how many callers race for each refund.
const refunders = 3

var refundedMeter = oncelog.Meter{
	Name: "refunded", Topics: []string{"charge", "refund"}, Sum: "usd", By: []string{"customer"}, Grants: "charge.grant",
}

// refunds stores one charge after another, and lets callers at different nodes race to refund it. For some charges, the
// script of version 0.10.0 comes first, or joins the race. Each charge has its own customer, whose sum must end at 0.
type refunds struct {
	*asker
	// charges has each charge that may be stored.
	charges []oncelog.Event
	// unknown counts the attempts with an unknown outcome, and byScript the script's refunds that were stored.
	unknown, byScript atomic.Int64
	// races receives a value at the start of a race, if a test waits for that. It may be nil.
	races chan struct{}
}

func (r *refunds) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the balance for refunds", func(ctx context.Context) error {
		_, err := c.Alive()[0].Client().CreateMeter(ctx, refundedMeter)
		return err
	}))
}

func (r *refunds) run(ctx context.Context) {
	var callers [refunders]*asker
	for i := range callers {
		callers[i] = r.traffic.asker(r.name + 1 + i)
	}
	for n := 0; sleep.For(ctx, rig.Between(r.random, 0, 300*time.Millisecond)); n++ {
		charge := rig.Event("charge", strconv.Itoa(n))
		charge.Payload = fmt.Appendf(nil, `{"customer":%d,"usd":2.5}`, n)
		r.charges = append(r.charges, charge)
		if !r.insist(ctx, func(ctx context.Context, _ *cluster.Node) error { return r.store(ctx, charge) }) {
			return
		}
		var racing sync.WaitGroup
		switch n % 4 {
		case 0:
			r.runScript(ctx, charge)
		case 1:
			racing.Go(func() { r.runScript(ctx, charge) })
		}
		select {
		case r.races <- struct{}{}:
		default:
		}
		for _, a := range callers {
			racing.Go(func() {
				a.insist(ctx, func(ctx context.Context, n *cluster.Node) error { return r.refund(ctx, a, n, charge) })
			})
		}
		racing.Wait()
	}
}

func (r *refunds) store(ctx context.Context, charge oncelog.Event) error {
	if r.publishOwn(ctx, charge) == 0 {
		return errors.New("the charge has no receipt")
	}
	return nil
}

// refundKey returns the key that the script gives a refund.
func refundKey(charge oncelog.Event) oncelog.Key {
	return oncelog.Key{Topic: "refund", EventID: fmt.Sprintf("%x", sha256.Sum256([]byte(charge.Topic+"\n"+charge.EventID)))}
}

// runScript publishes the script's event once.
func (r *refunds) runScript(ctx context.Context, charge oncelog.Event) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), meterTimeout)
	defer cancel()
	key, n := refundKey(charge), r.node()
	o := r.begin(n, history.AskPublish)
	receipt, err := publishOne(ctx, n, oncelog.Event{
		Topic: key.Topic, EventID: key.EventID, Timestamp: charge.Timestamp, Source: "script",
		Payload: fmt.Appendf(nil, `{"usd":"-2.5","customer":%s}`, charge.EventID), Limits: oncelog.Limits{refundedMeter.Name: "0"},
	})
	o.Key, o.Payload, o.Back = key, otherPayload, r.Now()
	o.Outcome, o.ID = outcomeOf[receipt.Status], receipt.ID // The script ignores a conflict.
	if err != nil {
		o.Outcome = r.outcome(err)
	}
	if o.Outcome == history.Stored {
		r.byScript.Add(1)
	}
	r.Add(o)
}

// refund makes one attempt. The history checks it like the publication of the refund.
func (r *refunds) refund(ctx context.Context, a *asker, n *cluster.Node, charge oncelog.Event) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), meterTimeout)
	defer cancel()
	o := a.begin(n, history.AskPublish)
	receipt, err := n.Client().Refund(ctx, oncelog.Refund{Key: charge.Key()})
	o.Key, o.Payload, o.Back = refundKey(charge), otherPayload, a.Now()
	o.Outcome, o.ID = outcomeOf[receipt.Status], receipt.ID
	switch {
	case errors.Is(err, oncelog.ErrUnavailable):
		o.Outcome = history.NotApplied
	case err != nil:
		o.Outcome = a.outcome(err)
	case receipt.Key != o.Key || receipt.Amounts[refundedMeter.Name] != "2.5" || len(receipt.Warnings) > 0:
		r.fault(fmt.Errorf("%s: the refund of %v has the receipt %+v", n, charge.Key(), receipt))
	}
	if o.Outcome == history.Unknown {
		r.unknown.Add(1)
	}
	if o.Outcome == history.Duplicate {
		o.Outcome = history.Found // A node that finds the key publishes nothing, so the counters may not change.
	}
	a.Add(o)
	return err
}

// finish refunds the last charge, whose race was cut short.
func (r *refunds) finish(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, charge := range r.charges[max(0, len(r.charges)-1):] {
		require.NoError(t, c.Await(t.Context(), "the last refund", func(ctx context.Context) error {
			if err := r.store(ctx, charge); err != nil {
				return err
			}
			return r.refund(ctx, r.asker, r.node(), charge)
		}))
	}
}

func (r *refunds) requireRefundedOnce(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	totals, err := c.Alive()[0].Client().MeterTotals(t.Context(), refundedMeter.Name, oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(t, err)
	require.Len(t, totals.Rows, len(r.charges))
	for _, row := range totals.Rows {
		require.EqualValues(t, 2, row.Count, "the customer %v has one charge and one refund", row.By)
		require.Equal(t, "0", row.Balance.Credit, "the credit of the customer %v", row.By)
	}
}
