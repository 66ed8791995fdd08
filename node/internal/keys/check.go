package keys

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	tooOld = "is too old to check for duplicates; the event may have been stored before. " +
		"This topic's keys have expired up to %s, so only publish it with a later timestamp if you know that it's new"
	tooFarAhead = "is more than a day ahead, which would keep this topic's keys from expiring; check the sender's clock"
)

var errClocksInDoubt = fmt.Errorf("%w: an event's timestamp seems too old or too far ahead, "+
	`but a node's clock may be wrong; retry, and see "oncelog status"`, oncelog.ErrNotApplied)

// suspect is an event that is rejected if it's new.
type suspect struct {
	index int
	// horizon is zero if the event is too far ahead.
	horizon time.Time
}

// Check returns an [*oncelog.ValidationError] that names every event with an unknown key whose timestamp is at or before
// its topic's horizon, or too far ahead. If there is no majority to confirm that a key is unknown, or to confirm the
// time, the error is an [oncelog.ErrNotApplied].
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
	// The rule may have changed while this node caught up.
	unknown, err := s.unknownSuspects(events, holds)
	if err != nil || len(unknown) == 0 {
		return err
	}
	// If this machine was paused, even its memory of the other clocks is behind.
	if slices.ContainsFunc(unknown, suspect.isAhead) {
		s.CompareClocks(ctx)
	}
	return s.reject(events, unknown)
}

// unknownSuspects returns the suspects that are neither retries nor renewals.
func (s *Service) unknownSuspects(events, holds []oncelog.Event) (unknown []suspect, err error) {
	// The holds come first: if one is settled in the meantime, the lookup below finds its event.
	isRenewal, err := s.held(holds)
	if err != nil {
		return nil, err
	}
	for _, each := range s.suspects(events) {
		e := &events[each.index]
		_, isKnown, err := s.Store.Lookup(e)
		if err != nil {
			return nil, err
		}
		if !isKnown && !isRenewal[e.Key()] {
			unknown = append(unknown, each)
		}
	}
	return unknown, nil
}

// reject returns the error for new suspects. It only blames an event if no wrong clock could be the cause.
func (s *Service) reject(events []oncelog.Event, unknown []suspect) error {
	latest := s.Clock.Estimate().Latest.Add(raftfsm.MaxLead)
	var faults []oncelog.FieldError
	for _, each := range unknown {
		timestamp := events[each.index].Timestamp
		mayBeInTime := each.isAhead() && !timestamp.After(latest)
		// This node may have given the event its timestamp, and then a retry gets another.
		if !mayBeInTime && !s.Clock.MayBeGuess(timestamp) {
			faults = append(faults, each.fault())
		}
	}
	if faults == nil {
		return errClocksInDoubt
	}
	return &oncelog.ValidationError{Fields: faults}
}

func (s *Service) suspects(events []oncelog.Event) (all []suspect) {
	latest := s.Clock.Estimate().Time().Add(raftfsm.MaxLead)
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

func (s suspect) isAhead() bool { return s.horizon.IsZero() }

func (s suspect) fault() oncelog.FieldError {
	fault := oncelog.FieldError{Pointer: fmt.Sprintf("/%d/timestamp", s.index), Detail: tooFarAhead}
	if !s.isAhead() {
		fault.Detail = fmt.Sprintf(tooOld, s.horizon.Format(time.RFC3339Nano))
		fault.Code = oncelog.FieldTooOld
	}
	return fault
}
