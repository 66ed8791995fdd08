package consume

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// lookAgainAfter limits the wait for an event that isn't due, because a clock may be corrected in the meantime.
const lookAgainAfter = 500 * time.Millisecond

// schedule decides which of a consumer's events are due at one moment. processed_at never decreases, so if one event
// isn't due, no later one is.
type schedule struct {
	delay time.Duration
	// now is a time that most clocks have reached. It's zero while they are unknown.
	now time.Time
	// aged is the last event whose age the log's own time proves. That only matters after a leader's clock was
	// ahead, because processed_at then stays ahead, possibly for years.
	aged uint64
}

func (k *Keeper) scheduleOf(c *consumer.Consumer) schedule {
	delay := c.Settings.Delay
	if delay == 0 {
		return schedule{}
	}
	return schedule{delay: delay, now: k.Earliest(), aged: k.LastAged(delay)}
}

func (s schedule) dueAt(r *oncelog.Record) time.Time { return r.ProcessedAt.Add(s.delay) }

func (s schedule) isDue(r *oncelog.Record) bool {
	return s.delay == 0 || r.ID <= s.aged || !s.dueAt(r).After(s.now)
}

// untilDue returns the time until the first event is due that a waiting worker couldn't have, or [oncelog.MaxClaimWait].
func (k *Keeper) untilDue(at *observation) time.Duration {
	left := k.untilWake(at.consumer)
	if at.next == nil || at.consumer.IsPaused() { // A change wakes the workers of a paused consumer.
		return left
	}
	s := k.scheduleOf(at.consumer)
	if s.isDue(at.next) {
		return 0
	}
	return min(left, s.dueAt(at.next).Sub(s.now))
}

// checkDelay returns an error unless a consumer can get new settings. existing is nil for a new consumer.
func (k *Keeper) checkDelay(existing, changed *consumer.Consumer) error {
	s := &changed.Settings
	// Workers repeat their settings at each start, which must keep working even if a rule has slipped past the check.
	if existing != nil && existing.Settings.Delay == s.Delay && slices.Equal(existing.Settings.Topics, s.Topics) {
		return nil
	}
	return ruleset.CheckDelay(k.FSM.Retention(), changed.Name, s)
}
