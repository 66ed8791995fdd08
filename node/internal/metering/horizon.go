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
	// A script that only repeats "forever" must not add an entry that prevents a downgrade.
	if keep == m.Retention.Keep && !m.Retention.IsPaused {
		return s.status(ctx, m), nil
	}
	if err := s.Cluster.Knows(ctx, raftfsm.KindFunctions); err != nil {
		return status, err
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
	for pause := idlePause; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = idlePause
		for _, m := range s.Store.Meters() {
			if err := s.advanceHorizon(ctx, &m); err != nil {
				s.Logger.Debug("a meter's horizon could not be moved; retrying", "meter", m.Name, "error", err)
				pause = expiryPause
			}
		}
	}
}

func (s *Service) advanceHorizon(ctx context.Context, m *meter.State) error {
	if !m.Retention.IsActive() {
		return nil
	}
	tick, leads := s.Node.Tick()
	if !leads {
		return nil
	}
	horizon, isChecked, err := s.horizonFor(ctx, m.Retention.Keep)
	switch {
	case err != nil:
	case !isChecked: // a new log would only record its time after a minute
		_, err = s.Cluster.Propose(ctx, raftfsm.NewTimeCheckpoint(tick, s.Store.LastID()))
	case m.Plan.WindowOf(horizon) > m.Retention.Oldest():
		_, err = s.Cluster.Propose(ctx, raftfsm.NewAdvanceHorizon(m.Number, m.Retention.Keep, horizon))
	}
	return err
}

// horizonFor returns the time that was keep ago. Someone may set all clocks ahead by days, but not the log's own time.
// And a checkpoint may have the time of a single wrong clock. So both must agree. isChecked is false if the log has no
// checkpoint yet.
func (s *Service) horizonFor(ctx context.Context, keep time.Duration) (horizon time.Time, isChecked bool, err error) {
	now, err := s.Node.QuorumTime(ctx)
	if err != nil {
		return horizon, false, err
	}
	horizon = now.Add(-keep)
	checkpoints, tick := s.Node.TimeCheckpoints()
	byLog, isChecked := clockBefore(checkpoints, tick, keep)
	if isChecked && byLog.Before(horizon) {
		horizon = byLog
	}
	return horizon, isChecked, nil
}

// clockBefore returns what the leader's clock showed some time ago, by the log's own time, which is now at tick. It
// counts from the last checkpoint that is at least that old, so no later change of a clock affects the result. If all
// checkpoints are younger, it counts back from the first one.
func clockBefore(checkpoints []raftfsm.TimeCheckpoint, tick uint64, ago time.Duration) (_ time.Time, known bool) {
	then := int64(tick) - ago.Milliseconds()
	var from raftfsm.TimeCheckpoint
	for _, c := range checkpoints {
		// A new log's first checkpoint has no clock.
		if from.Clock == 0 || int64(c.Tick) <= then {
			from = c
		}
	}
	return time.Unix(0, from.Clock).Add(time.Duration(then-int64(from.Tick)) * time.Millisecond), from.Clock != 0
}
