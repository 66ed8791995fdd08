package metering

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// CheckGrants returns an [*oncelog.ValidationError] that names every new grant that its balance couldn't
// count. If such a grant were stored, its key would be used up, and the payment lost. now is about the
// events' processed_at.
//
// Only a request with grants waits for the check. It reserves nothing, so two grants that arrive at the same
// time can both pass although only one fits. The meter reports the other as skipped.
func (s *Service) CheckGrants(ctx context.Context, events []oncelog.Event, now time.Time) error {
	if len(s.grantedBy(events)) == 0 {
		return nil
	}
	// A downgrade may follow its allowance immediately, through another node.
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: grants can only be checked with a majority: %s", oncelog.ErrNotApplied, err.Error())
	}
	var faults []fault
	for _, m := range s.grantedBy(events) {
		err := s.Store.TryGrants(ctx, m, events, now, func(event int, reason error) {
			faults = append(faults, fault{event: event, FieldError: oncelog.FieldError{
				Pointer: fmt.Sprintf("/%d/payload", event),
				Detail:  fmt.Sprintf("isn't a valid grant for the meter %s: %v", m.Name, reason),
			}})
		})
		if err != nil {
			return fmt.Errorf("%w: the grants couldn't be checked: %w", oncelog.ErrNotApplied, err)
		}
	}
	slices.SortFunc(faults, func(a, b fault) int { return a.event - b.event })
	return s.errorFor(events, faults, oncelog.FailedGrant)
}

// grantedBy returns the meters for which some of the events are grants. A balance that is being built
// doesn't know the latest allowances yet, so it can't judge a grant. If balances share a topic, only the oldest
// one judges, so that a mistake in its successor's definition doesn't block all payments.
func (s *Service) grantedBy(events []oncelog.Event) (granted []*meter.Meter) {
	all := s.Store.Meters()
	for i := range all {
		m := all[i].Meter
		isGrant := func(e oncelog.Event) bool { return e.Topic == m.Grants }
		hasJudge := slices.ContainsFunc(granted, func(older *meter.Meter) bool { return older.Grants == m.Grants })
		if m.IsBalance() && all[i].IsReady() && !hasJudge && slices.ContainsFunc(events, isGrant) {
			granted = append(granted, m)
		}
	}
	return granted
}
