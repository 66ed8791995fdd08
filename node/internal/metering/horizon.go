package metering

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// SetKeep sets how long a meter keeps its rows, and ends its pause.
func (s *Service) SetKeep(ctx context.Context, name, text string) (status oncelog.MeterStatus, err error) {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return status, err
	}
	keep, err := m.ParseKeep(text)
	if err != nil {
		return status, err
	}
	if keep == m.Retention.Keep && !m.Retention.IsPaused {
		return s.status(ctx, m), nil
	}
	if err := s.propose(ctx, name, raftfsm.NewSetKeep(m.Number, keep)); err != nil {
		return status, err
	}
	status, err = s.Meter(ctx, name, oncelog.Linearizable)
	if err != nil { // the error of the read would claim that nothing has changed
		return status, fmt.Errorf("%w: keep is set, but the meter can't be read: %s", oncelog.ErrOutcomeUnknown, err.Error())
	}
	return status, nil
}

// advanceHorizons hides the rows that expire while this node leads, until ctx ends.
func (s *Service) advanceHorizons(ctx context.Context) {
	s.started.Store(&startTime{clock: s.Clock(), at: time.Now()})
	repeat(ctx, func() time.Duration {
		pause := idlePause
		if err := s.recordJump(ctx); err != nil {
			s.Logger.Debug("the clock could not be compared with the log's own time; retrying", "error", err)
			pause = expiryPause
		}
		for _, m := range s.Store.Meters() {
			if err := s.advanceHorizon(ctx, &m); err != nil {
				s.Logger.Debug("a meter's horizon could not be moved; retrying", "meter", m.Name, "error", err)
				pause = expiryPause
			}
		}
		return pause
	})
}

func (s *Service) advanceHorizon(ctx context.Context, m *meter.State) error {
	if !m.Retention.IsActive() {
		return nil
	}
	if _, leads := s.Node.Tick(); !leads {
		return nil
	}
	horizon, isChecked, err := s.horizonFor(ctx, m.Retention.Keep)
	switch {
	case err != nil:
	case !isChecked: // a new log would only record its time after a minute
		err = s.recordTime(ctx)
	case m.Plan.WindowOf(horizon) > m.Retention.Oldest():
		_, err = s.Cluster.Propose(ctx, raftfsm.NewAdvanceHorizon(m.Number, m.Retention.Keep, horizon))
	}
	return err
}
