package metering

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
)

// A horizon never moves back, so it must not follow clocks that are ahead by mistake. Nobody can set the log's own time,
// but it stands still without a leader, so a horizon can't follow that alone either.
//
// Each time checkpoint pairs the two, and so predicts the clock. A horizon goes by the earliest recent prediction, and
// the leader adds a checkpoint as soon as its clock jumps back. So each error that ends leaves a correct checkpoint,
// which overrules the next error, even under another leader.

// probation is how long the clocks must stay ahead, without a break, before a horizon follows them.
const probation = 10 * time.Minute

// startTime is what this node's clock showed at its start. at is the same moment on the monotonic clock.
type startTime struct{ clock, at time.Time }

// horizonFor returns the time that was keep ago, or an earlier one while the clocks are in doubt. isChecked is false if
// the log has no checkpoint yet.
func (s *Service) horizonFor(ctx context.Context, keep time.Duration) (horizon time.Time, isChecked bool, err error) {
	now, err := s.Node.QuorumTime(ctx)
	if err != nil {
		return horizon, false, err
	}
	checkpoints, tick := s.Node.TimeCheckpoints()
	times := append(recentPredictions(checkpoints, tick), now)
	// In a new log, even the first checkpoint may be from the current error. The monotonic clock misses a test's skips.
	if start := s.started.Load(); start != nil && int64(tick) < probation.Milliseconds() && !s.HasTestClock {
		// Round drops the monotonic reading, or a comparison wouldn't notice that the clock was set.
		times = append(times, start.clock.Round(0).Add(time.Since(start.at)))
	}
	horizon = slices.MinFunc(times, time.Time.Compare).Add(-keep)
	byLog, isChecked := clockBefore(checkpoints, tick, keep)
	if isChecked && byLog.Before(horizon) {
		horizon = byLog
	}
	return horizon, isChecked, nil
}

// Ago returns the time up to which a horizon with this keep may move, or the zero time if that isn't known yet.
func (s *Service) Ago(ctx context.Context, keep time.Duration) (time.Time, error) {
	horizon, isChecked, err := s.horizonFor(ctx, keep)
	if !isChecked {
		return time.Time{}, err
	}
	return horizon, nil
}

// recentPredictions returns the time at tick according to each checkpoint that was the latest one within probation.
func recentPredictions(checkpoints []raftfsm.TimeCheckpoint, tick uint64) (times []time.Time) {
	for _, c := range slices.Backward(checkpoints) {
		if c.Clock != 0 {
			times = append(times, c.ClockAt(int64(tick)))
		}
		if int64(c.Tick)+probation.Milliseconds() <= int64(tick) {
			break
		}
	}
	return times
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
	return from.ClockAt(then), from.Clock != 0
}

// recordJump adds a checkpoint if this node leads, and its clock has jumped back since the last one. It doesn't need a
// meter, because a later meter's first horizon depends on the checkpoints too.
func (s *Service) recordJump(ctx context.Context) error {
	if _, leads := s.Node.Tick(); !leads {
		return nil
	}
	checkpoints, tick := s.Node.TimeCheckpoints()
	if len(checkpoints) == 0 || checkpoints[len(checkpoints)-1].Clock == 0 {
		return nil
	}
	quorum, err := s.Node.QuorumTime(ctx)
	if err != nil {
		return err
	}
	// A leader stamps its entries with the later of these. Any other clock could differ from each new checkpoint again.
	now := raftfsm.TimeCheckpoint{Tick: tick, Clock: max(quorum.UnixNano(), s.Clock().UnixNano())}
	// A jump ahead is left to the regular checkpoints. An entry with a wrong time would raise every later processed_at.
	if now.JumpSince(checkpoints[len(checkpoints)-1]) >= 0 {
		return nil
	}
	return s.recordTime(ctx)
}

// recordTime adds a checkpoint if this node leads.
func (s *Service) recordTime(ctx context.Context) error {
	last := s.Store.LastID() // before the time, so that no event seems older than it is
	tick, leads := s.Node.Tick()
	if !leads {
		return nil
	}
	_, err := s.Cluster.Propose(ctx, raftfsm.NewTimeCheckpoint(tick, last))
	return err
}
