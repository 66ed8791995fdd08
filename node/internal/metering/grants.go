package metering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// CheckGrants returns an [*oncelog.ValidationError] that names every new grant that its balance couldn't
// count. If such a grant were stored, its key would be used up, and the payment lost. now is about the
// events' processed_at.
//
// Only a request with grants waits for the check. It reserves nothing, so two grants that arrive at the same
// time can both pass although only one fits. The meter reports the other as skipped.
func (s *Service) CheckGrants(ctx context.Context, events []oncelog.Event, from Sender, now time.Time) error {
	if len(s.grantedBy(events)) == 0 {
		return nil
	}
	// A downgrade may follow its allowance immediately, through another node.
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: grants can only be checked with a majority: %s", oncelog.ErrNotApplied, err.Error())
	}
	var faults []fault
	for _, m := range s.grantedBy(events) {
		reject := func(event int, reason error) {
			faults = append(faults, fault{event: event, FieldError: oncelog.FieldError{
				Pointer: fmt.Sprintf("/%d/payload", event),
				Detail:  fmt.Sprintf("isn't a valid grant for the meter %s: %v", m.Name, reason),
			}})
		}
		if err := s.Store.TryGrants(ctx, m, events, now, reject); err != nil {
			return fmt.Errorf("%w: the grants couldn't be checked: %w", oncelog.ErrNotApplied, err)
		}
		for i := range events {
			if events[i].Topic == m.Grants && !from.CantCorrect && hasMisspelledStart(&events[i]) {
				reject(i, errMisspelledStart)
			}
		}
	}
	slices.SortFunc(faults, func(a, b fault) int { return a.event - b.event })
	return s.errorFor(events, faults, oncelog.FailedGrant)
}

var errMisspelledStart = errors.New(`it has a time in a field that resembles "starts", but would be valid immediately; ` +
	`rename that field, or add "starts": null`)

// hasMisspelledStart reports whether an allowance lacks "starts", but has a time in a field such as "start" or "startDate"
// that would have delayed it. Any other value there is a note, such as the start of a contract, or an amount.
func hasMisspelledStart(grant *oncelog.Event) bool {
	var fields map[string]jsontext.Value
	if err := json.Unmarshal(grant.Payload, &fields); err != nil {
		return false // The meter can't read such a grant either.
	}
	timeOf := func(v jsontext.Value) (time.Time, error) { return oncelog.ParseTimestamp(strings.Trim(string(v), `"`)) }
	expires, err := timeOf(fields["expires"])
	if err != nil || fields["starts"] != nil { // Credit has no time in "expires".
		return false
	}
	for name, value := range fields {
		if !strings.HasPrefix(strings.ToLower(name), "start") {
			continue
		}
		if at, err := timeOf(value); err == nil && at.After(grant.Timestamp) && at.Before(expires) {
			return true
		}
	}
	return false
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
