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
		if !r.misses(m) || r.MayRead(&m.Meter.Meter) != nil {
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

// checkReach returns an error if a balance would keep the charge, unless the caller has chosen the refund's topic. The refund's
// key would be used up, so adding the topic to that balance later wouldn't return the money.
func (r *Refunding) checkReach(stillCharged []string) error {
	const format = `%s would keep the charge, because it lacks the topic %q; ` +
		`add that topic with "oncelog meter change", or name the refund's topic with "to" or --to`
	switch {
	case r.NamesTopic:
		return nil
	case len(stillCharged) > 0:
		return cannotRefund(format, "the balance "+stillCharged[0], r.To)
	}
	all := r.Store.Meters()
	for i := range all {
		// No result may depend on the rows of such a balance, so its definition decides.
		if m := &all[i]; r.misses(m) && r.MayRead(&m.Meter.Meter) != nil {
			return cannotRefund(format, "a balance that this token can't read", r.To)
		}
	}
	return nil
}

// misses reports whether a meter is a balance whose definition charges for the original, but lacks the refund's topic.
func (r *Refunding) misses(m *meter.State) bool {
	if !m.IsBalance() || m.Topics.Match(r.To) || m.Failure() != "" {
		return false
	}
	return r.Original.ID > m.CountsAfter() && effectOn(m, r.Original).raises()
}

// keepsCharge reports whether a balance that the refund misses has the charge in its rows, and hasn't given it back through
// another topic.
func (r *Refunding) keepsCharge(ctx context.Context, m *meter.State) (bool, error) {
	charge := effectOn(m, r.Original)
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
