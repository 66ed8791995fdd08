package metering

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ChangeMeter changes how a meter reads new events, or its protection. hasEffect is false for a repeat.
func (s *Service) ChangeMeter(
	ctx context.Context, name string, c oncelog.MeterChange,
) (status oncelog.MeterStatus, hasEffect bool, err error) {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return status, false, err
	}
	// Even a rejected entry stays in the Raft log, so only a valid change that has an effect is proposed.
	planned, _, err := s.planChange(ctx, m, c)
	if err != nil {
		return status, false, err
	}
	hasEffect = planned != m.Meter
	if hasEffect {
		m, err = s.applyChange(ctx, m, c)
		if err != nil {
			return status, false, err
		}
	}
	// A repeat waits too, because the response to the first request may have been lost. See maxStaleness.
	if hasEffect || m.IsRevised() {
		s.awaitAllNodes(ctx)
	}
	return s.status(ctx, m), hasEffect, nil
}

// planChange checks a change, and returns the meter afterwards. That is m.Meter if the change has no effect.
func (s *Service) planChange(ctx context.Context, m *meter.State, c oncelog.MeterChange) (*meter.Meter, []oncelog.Warning, error) {
	changed, err := m.Changed(c, 0)
	if err != nil || changed == m.Meter {
		return changed, nil, err
	}
	if err := checkNewDoubts(&m.Meter.Meter, &changed.Meter); err != nil {
		return nil, nil, err
	}
	warnings, err := s.checkNewFields(ctx, &m.Meter.Meter, &changed.Meter)
	return changed, warnings, err
}

// applyChange proposes a change that planChange has accepted, and returns the meter afterwards.
func (s *Service) applyChange(ctx context.Context, m *meter.State, c oncelog.MeterChange) (*meter.State, error) {
	if err := checkReady(m); err != nil {
		return nil, err
	}
	err := s.propose(ctx, m.Name, raftfsm.NewChangeMeter(m.Number, c))
	if errors.Is(err, raftfsm.ErrBadChange) {
		detail := "has just been changed by another request, which this change no longer fits; read the meter, and try again"
		return nil, &oncelog.ValidationError{Fields: []oncelog.FieldError{{Detail: detail}}, What: "meter"}
	}
	if err != nil {
		return nil, err
	}
	changed, err := s.meter(ctx, m.Name, oncelog.Linearizable)
	if err != nil && !errors.Is(err, oncelog.ErrNotFound) { // the error of the read would claim that nothing has changed
		return nil, fmt.Errorf("%w: the meter has changed, but it can't be read: %s", oncelog.ErrOutcomeUnknown, err.Error())
	}
	return changed, err
}

// withCurrent calls use with a meter, and again if the meter changes before use has read its rows. So rights and
// histories always go by the revisions that the rows contain.
func (s *Service) withCurrent(ctx context.Context, name string, c oncelog.Consistency, use func(*meter.State) error) error {
	for {
		m, err := s.meter(ctx, name, c)
		if err != nil {
			return err
		}
		// The store shows a commit's meters a moment after its rows, so this may take a few rounds.
		if err := use(m); !errors.Is(err, store.ErrMeterChanged) {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

func protectedError(name string) error {
	return fmt.Errorf("%w: the meter %s is protected; if you really want to lose its totals, "+
		`run "oncelog meter change %[2]s --protect=false" first`, oncelog.ErrRefused, name)
}
