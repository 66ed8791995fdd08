package metering

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// SetThresholds replaces the thresholds of a meter.
func (s *Service) SetThresholds(ctx context.Context, name string, t oncelog.Thresholds) (status oncelog.MeterStatus, err error) {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return status, err
	}
	t, err = meter.NormalizeThresholds(&m.Meter.Meter, t)
	if err != nil {
		return status, err
	}
	// Until then, its totals are too low, so crossings would be missed.
	if err := checkReady(m); err != nil {
		return status, err
	}
	if err := s.changeThresholds(ctx, m, t); err != nil {
		return status, explainThresholds(err)
	}
	status = s.status(ctx, m)
	status.Thresholds = t
	return status, nil
}

// RemoveThresholds removes a meter's thresholds, if it has any.
func (s *Service) RemoveThresholds(ctx context.Context, name string) error {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return err
	}
	return s.changeThresholds(ctx, m, oncelog.Thresholds{})
}

// changeThresholds only proposes what will have an effect, because even a rejected entry prevents a downgrade.
func (s *Service) changeThresholds(ctx context.Context, m *meter.State, t oncelog.Thresholds) error {
	if t.Equal(m.Thresholds.Status()) {
		return nil
	}
	err := raftfsm.CheckNewThresholds(m.Number, t, s.Store.MeterSet())
	if errors.Is(err, raftfsm.ErrUnknownMeter) {
		return notFound(m.Name)
	}
	if err != nil {
		return err
	}
	if err := s.Cluster.Knows(ctx, raftfsm.KindThresholds); err != nil {
		return err
	}
	return s.propose(ctx, m.Name, raftfsm.NewSetThresholds(m.Number, t))
}

// explainThresholds adds the remedy if the state machine rejects thresholds.
func explainThresholds(err error) error {
	var fault oncelog.FieldError
	switch {
	case errors.Is(err, raftfsm.ErrTooManyWatched):
		fault.Detail = fmt.Sprintf("can't be set, because %v, which is the most; remove those of another meter first", err)
	case errors.Is(err, raftfsm.ErrNoticesAsGrants):
		fault = oncelog.FieldError{Pointer: "/notices", Detail: "is a balance's topic of grants; choose another topic"}
	default:
		return err
	}
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "set of thresholds"}
}
