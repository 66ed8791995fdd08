package metering

import (
	"context"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file finds the balances that a refund doesn't reach.

// stillCharged returns [oncelog.RefundReceipt.StillCharged], sorted. The original must not be gone.
func (r *Refunding) stillCharged(ctx context.Context) (names []string, _ error) {
	all := r.Store.Meters()
	for i := range all {
		m := &all[i]
		if !m.IsBalance() || m.Topics.Match(r.To) || r.MayRead(&m.Meter.Meter) != nil {
			continue
		}
		keeps, err := r.keepsCharge(ctx, m)
		if err != nil {
			return nil, err
		}
		if keeps {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// keepsCharge reports whether a balance has charged for the original, and hasn't given it back through another topic.
func (r *Refunding) keepsCharge(ctx context.Context, m *meter.State) (bool, error) {
	charge := effectOn(m, r.Original)
	if !charge.raises() || r.Original.ID <= m.CountsAfter() || m.Failure() != "" {
		return false, nil
	}
	// A balance that is being built may not have reached the original yet.
	if m.IsReady() {
		isCounted, err := r.Store.RowCovers(m.Meter, charge.group, charge.window, r.Original.ID)
		if err != nil || !isCounted {
			return false, err
		}
	}
	earlier, err := r.findRefund(ctx, []*meter.State{m}, r.Store.TopicNames(m.Topics, math.MaxInt))
	if err != nil {
		return false, err
	}
	if earlier.Status != oncelog.Duplicate {
		return true, nil
	}
	refund, err := r.read(ctx, earlier.Key)
	return refund != nil && !effectOn(m, refund).undoes(charge), err
}
