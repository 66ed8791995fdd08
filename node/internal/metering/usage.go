package metering

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Sender describes the publisher of some events.
type Sender struct {
	// CantCorrect means that the sender would drop a rejected event, or that the event was accepted once before.
	CantCorrect bool
	// MayUse reports whether the sender may publish to a topic.
	MayUse func(topic string) bool
}

// CheckUsage returns an [*oncelog.ValidationError] that names every new event that would be free by mistake, or would
// create credit although its sender may not grant any. If such an event were stored, its key would be used up.
//
// Only a request with such an event waits for the check. So a node that is behind can miss a new balance or hold, whose
// meter then reports the event as skipped.
func (s *Service) CheckUsage(ctx context.Context, events []oncelog.Event, from Sender) error {
	faults, err := s.usageFaults(events, from)
	if err != nil || faults == nil {
		return err
	}
	// The meter may have changed, or the event may be a retry.
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: a meter can't count an event, and only a majority knows whether it's a retry: %s",
			oncelog.ErrNotApplied, err.Error())
	}
	faults, err = s.usageFaults(events, from)
	if err != nil {
		return err
	}
	return s.errorFor(events, faults, oncelog.FailedUsage)
}

// usageFaults returns at most one fault for each event, in their order.
func (s *Service) usageFaults(events []oncelog.Event, from Sender) (faults []fault, _ error) {
	meters := s.Store.Meters()
	balances := balancesAmong(meters)
	checksSettlements := !from.CantCorrect && s.Store.Holds().Open() > 0
	if balances == nil && !checksSettlements {
		return nil, nil
	}
	for i := range events {
		e := &events[i]
		mistake := mistakeOnBalances(balances, e, from)
		if mistake == nil && checksSettlements {
			var err error
			mistake, err = s.mistakeInSettlement(meters, e)
			if err != nil {
				return nil, err
			}
		}
		if mistake != nil {
			mistake.Pointer = fmt.Sprintf("/%d%s", i, mistake.Pointer)
			faults = append(faults, fault{FieldError: *mistake, event: i})
		}
	}
	return faults, nil
}

// balancesAmong returns the balances that check usage.
func balancesAmong(meters []meter.State) (balances []*meter.State) {
	for i := range meters {
		if m := &meters[i]; m.IsBalance() && m.Failure() == "" {
			balances = append(balances, m)
		}
	}
	return balances
}

// mistakeOnBalances returns why the balances must not get an event, or nil.
func mistakeOnBalances(balances []*meter.State, e *oncelog.Event, from Sender) *oncelog.FieldError {
	// One balance's topics may include the grants of another one, and a payment must not fail because of that.
	isGrant := slices.ContainsFunc(balances, func(m *meter.State) bool { return m.Grants == e.Topic })
	var lack *oncelog.FieldError
	isCounted := false
	for _, m := range balances {
		r, isSelected := inspect(m, e)
		if !isSelected {
			continue
		}
		if meter.IsMeasured(&r) {
			isCounted = true
			if createsCredit(m, e, r.Amount, from) {
				return creditMistake(m, e)
			}
			continue
		}
		// With a limit, the check of limits rejects the event, and names that limit.
		if from.CantCorrect || isGrant || e.Limits[m.Name] != "" {
			continue
		}
		lack = lackIn(m, &r)
		// An event without the amount may be meant for another balance, but an amount such as "2,50" is meant for this one.
		if _, isPresent := m.Plan.FindAmount(e); isPresent && !r.HasAmount {
			return lack
		}
	}
	if isCounted {
		return nil
	}
	return lack
}

// mistakeInSettlement returns why an event would end its hold without being counted, or nil.
func (s *Service) mistakeInSettlement(meters []meter.State, e *oncelog.Event) (*oncelog.FieldError, error) {
	for i := range meters {
		m := &meters[i]
		r, isSelected := inspect(m, e)
		if !isSelected || meter.IsMeasured(&r) || e.Limits[m.Name] != "" {
			continue
		}
		// This comes last, because it delays the state machine.
		isHeld, err := s.Store.IsHeldIn(e.Key(), m.Number)
		if err != nil {
			return nil, err
		}
		if isHeld {
			return lackIn(m, &r), nil
		}
	}
	return nil, nil
}

// inspect returns the reading of an event, and whether the meter's topics and conditions select it as usage.
func inspect(m *meter.State, e *oncelog.Event) (r query.Reading, isSelected bool) {
	if e.Topic == m.Grants || !m.Topics.Match(e.Topic) {
		return r, false
	}
	return m.Plan.Inspect(e)
}

// createsCredit reports whether an event would give a customer money that its sender may not grant. A token that was
// given a topic for refunds is meant to do that.
func createsCredit(m *meter.State, e *oncelog.Event, amount query.Amount, from Sender) bool {
	return query.Amount{}.Exceeds(amount) && !from.MayUse(m.Grants) && !oncelog.IsRefundTopic(e.Topic)
}

func creditMistake(m *meter.State, e *oncelog.Event) *oncelog.FieldError {
	pointer, _ := m.Plan.FindAmount(e)
	return &oncelog.FieldError{Pointer: pointer, Detail: fmt.Sprintf("is negative, which would create credit in the meter %s; "+
		"publish it to a topic with the word refund in its name, or use a token that may also publish the meter's grants", m.Name)}
}

func lackIn(m *meter.State, r *query.Reading) *oncelog.FieldError {
	return &oncelog.FieldError{Pointer: "/payload", Detail: fmt.Sprintf("can't be counted by the meter %s: it %s", m.Name, m.Lack(r))}
}
