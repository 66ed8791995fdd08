package keys

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	tooOld = "is too old to check for duplicates; the event may have been stored before. " +
		"This topic's keys have expired up to %s, so only publish it with a later timestamp if you know that it's new"
	tooFarAhead = "is more than a day ahead, which would keep this topic's keys from expiring; check the sender's clock"
)

// suspect is an event that is rejected if it's new.
type suspect struct {
	index int
	// horizon is zero if the event is too far ahead.
	horizon time.Time
}

// Check returns an [*oncelog.ValidationError] that names every event with an unknown key whose timestamp is at or before
// its topic's horizon, or too far ahead. If there is no majority to confirm that a key is unknown, the error is an
// [oncelog.ErrNotApplied].
//
// The state machine checks the horizon again, because it can move in the meantime.
func (s *Service) Check(ctx context.Context, events []oncelog.Event) error {
	return s.check(ctx, events, nil)
}

// CheckHolds is like [Service.Check] for the events of holds, but lets renewals pass.
func (s *Service) CheckHolds(ctx context.Context, events []oncelog.Event) error {
	return s.check(ctx, events, events)
}

// check checks events. holds has those of them that ask for a hold.
func (s *Service) check(ctx context.Context, events, holds []oncelog.Event) error {
	if !s.FSM.Uses(raftfsm.KindEras) || len(s.suspects(events)) == 0 {
		return nil
	}
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: an event's timestamp is too old or too far ahead, and only a majority knows whether it's a retry: %s",
			oncelog.ErrNotApplied, err.Error())
	}
	// The holds come first: if one is settled in the meantime, the lookup below finds its event.
	isRenewal, err := s.held(holds)
	if err != nil {
		return err
	}
	var faults []oncelog.FieldError
	for _, each := range s.suspects(events) { // the rule may have changed while this node caught up
		e := &events[each.index]
		_, isKnown, err := s.Store.Lookup(e)
		if err != nil {
			return err
		}
		if !isKnown && !isRenewal[e.Key()] {
			faults = append(faults, each.fault())
		}
	}
	if faults == nil {
		return nil
	}
	return &oncelog.ValidationError{Fields: faults}
}

func (s *Service) suspects(events []oncelog.Event) (all []suspect) {
	latest := s.Clock().Add(raftfsm.MaxLead)
	var horizon time.Time
	for i := range events {
		e := &events[i]
		if i == 0 || e.Topic != events[i-1].Topic {
			horizon = s.Store.KeyHorizon(e.Topic)
		}
		switch {
		case !horizon.IsZero() && !e.Timestamp.After(horizon):
			all = append(all, suspect{i, horizon})
		case e.Timestamp.After(latest) && s.FSM.KeysExpire(e.Topic):
			all = append(all, suspect{index: i})
		}
	}
	return all
}

// held returns the keys of the events that have an open hold.
func (s *Service) held(events []oncelog.Event) (map[oncelog.Key]bool, error) {
	isHeld := make(map[oncelog.Key]bool)
	if len(events) == 0 {
		return isHeld, nil
	}
	settles, err := s.Store.Settles(events)
	for i := range settles {
		if settles[i] {
			isHeld[events[i].Key()] = true
		}
	}
	return isHeld, err
}

func (s suspect) fault() oncelog.FieldError {
	fault := oncelog.FieldError{Pointer: fmt.Sprintf("/%d/timestamp", s.index), Detail: tooFarAhead}
	if !s.horizon.IsZero() {
		fault.Detail = fmt.Sprintf(tooOld, s.horizon.Format(time.RFC3339Nano))
	}
	return fault
}
