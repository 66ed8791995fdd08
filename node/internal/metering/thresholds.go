package metering

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// SetThresholds replaces the thresholds of a meter. needsNewRules means that a balance must have the new rules afterwards.
func (s *Service) SetThresholds(
	ctx context.Context, name string, t oncelog.Thresholds, needsNewRules bool,
) (status oncelog.MeterStatus, err error) {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return status, err
	}
	t, err = meter.NormalizeThresholds(&m.Meter.Meter, t)
	if err != nil {
		return status, err
	}
	if s.Store.Topics() >= s.MaxTopics && !s.Store.HasTopic(t.Notices) {
		return status, invalidThresholds("/notices",
			fmt.Sprintf("would be a new topic, but only %d are allowed (--max-topics); choose an existing one", s.MaxTopics))
	}
	// Until then, its totals are too low, so crossings would be missed.
	if err := checkReady(m); err != nil {
		return status, err
	}
	newRules := getsNewRules(m, t, needsNewRules)
	if err := s.changeThresholds(ctx, m, t, newRules); err != nil {
		return status, explainThresholds(err)
	}
	status = s.status(ctx, m)
	status.Thresholds = t
	status.NewRules = newRules
	return status, nil
}

// getsNewRules reports whether a meter is to have the new rules with these thresholds.
func getsNewRules(m *meter.State, t oncelog.Thresholds, isNeeded bool) bool {
	// Services repeat their thresholds at each start, which must not change a balance's rules.
	isRepeat := !isNeeded && t.Equal(m.Thresholds.Status())
	return m.Thresholds.HasNewRules() || m.IsBalance() && !isRepeat
}

// RemoveThresholds removes a meter's thresholds, if it has any.
func (s *Service) RemoveThresholds(ctx context.Context, name string) error {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return err
	}
	return s.changeThresholds(ctx, m, oncelog.Thresholds{}, false)
}

// changeThresholds only proposes what will have an effect.
func (s *Service) changeThresholds(ctx context.Context, m *meter.State, t oncelog.Thresholds, newRules bool) error {
	if t.Equal(m.Thresholds.Status()) && newRules == m.Thresholds.HasNewRules() {
		return nil
	}
	err := raftfsm.CheckNewThresholds(m.Number, t, s.Store.MeterSet())
	if errors.Is(err, raftfsm.ErrUnknownMeter) {
		return notFound(m.Name)
	}
	if err != nil {
		return err
	}
	if newRules {
		return s.propose(ctx, m.Name, raftfsm.NewSetNewRules(m.Number, t))
	}
	return s.propose(ctx, m.Name, raftfsm.NewSetThresholds(m.Number, t))
}

// explainThresholds adds the remedy if the state machine rejects thresholds.
func explainThresholds(err error) error {
	switch {
	case errors.Is(err, raftfsm.ErrTooManyWatched):
		return invalidThresholds("",
			fmt.Sprintf("can't be used, because %v, which is the limit; remove those of another meter first", err))
	case errors.Is(err, raftfsm.ErrNoticesAsGrants):
		return invalidThresholds("/notices", "is a balance's topic of grants; choose another topic")
	case raftfsm.IsRejection(err):
		return invalidThresholds("/notices", "is a topic that the meter has just begun to count; choose another topic")
	}
	return err
}

func invalidThresholds(pointer, detail string) error {
	fault := oncelog.FieldError{Pointer: pointer, Detail: detail}
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "set of thresholds"}
}
