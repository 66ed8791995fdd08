package consume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

const (
	// stuckAfter is how long an event must have been failing before its consumer counts as stuck.
	stuckAfter = 2 * time.Minute
	// stuckAttempts is how many attempts take that long with the default pauses: 1 + 2 + … + 60 s.
	stuckAttempts = 8
)

// failure is the event of a consumer that has failed most often.
type failure struct {
	id, attempts uint64
	// storedAt is when the log stored the event, and failedAt when its last attempt failed.
	storedAt, failedAt time.Time
}

// isStuck reports whether the event has been failing for minutes. The log doesn't record when an
// event failed first, so the attempts stand in for that. A worker can choose its own pauses: with
// long ones, the last failure is old enough, and with short ones, the event's age keeps many quick
// attempts from counting.
func (f *failure) isStuck(now time.Time) bool {
	// A dead letter that was retried has no attempt yet.
	isOld := f.attempts > 0 && now.Sub(f.storedAt) >= stuckAfter
	return isOld && (f.attempts >= stuckAttempts || now.Sub(f.failedAt) >= stuckAfter)
}

// worstFailure returns the event of a consumer that has failed most often, or the zero failure.
func (k *Keeper) worstFailure(ctx context.Context, c *consumer.Consumer) (failure, error) {
	if c.CountFailing() == 0 {
		return k.firstShelvedFailure(ctx, c)
	}
	worst := slices.MaxFunc(c.Failing, func(a, b consumer.Failing) int { return cmp.Compare(a.Attempts, b.Attempts) })
	last, found, err := k.FSM.Failing(c.Name, worst.ID)
	if !found { // the event has just been settled
		return failure{}, err
	}
	r, _, err := k.event(ctx, new(oncelog.ConsumerSettings), worst.ID)
	failedAt := time.Unix(0, last.At)
	return failure{id: worst.ID, attempts: worst.Attempts, storedAt: r.ProcessedAt, failedAt: failedAt}, err
}

// firstShelvedFailure returns the oldest event that waits on a consumer's shelf because it has failed, or the zero failure.
func (k *Keeper) firstShelvedFailure(ctx context.Context, c *consumer.Consumer) (failure, error) {
	first, err := k.shelvedFailures(c, 1)
	if len(first) == 0 {
		return failure{}, err
	}
	e := first[0]
	r, _, err := k.event(ctx, new(oncelog.ConsumerSettings), e.ID)
	return failure{id: e.ID, attempts: e.Attempts, storedAt: r.ProcessedAt, failedAt: time.Unix(0, e.FailedAt)}, err
}

// heldLanes returns, for each lane that waits for a failing event, the position of that event.
func heldLanes(c *consumer.Consumer) map[int]uint64 {
	held := make(map[int]uint64)
	for _, f := range c.Failing {
		if !f.Aside {
			held[int(f.Lane)] = f.ID
		}
	}
	return held
}

// Troubled returns the consumers that are stuck or blocked, followed by the others that have dead letters. The latter
// only have their name and that number, because dead letters can stay for weeks, and need no count of the lag.
func (k *Keeper) Troubled() []oncelog.Consumer {
	troubled := k.stuck()
	for _, c := range k.FSM.Consumers().All() {
		isListed := func(other oncelog.Consumer) bool { return other.Name == c.Name }
		if len(c.Dead) > 0 && !slices.ContainsFunc(troubled, isListed) {
			troubled = append(troubled, oncelog.Consumer{Name: c.Name, Dead: len(c.Dead)})
		}
	}
	return troubled
}

// stuck returns the consumers that are stuck or blocked, as far as this node knows. It never waits,
// and counts events only while some consumer has failing events or is blocked.
func (k *Keeper) stuck() []oncelog.Consumer {
	mayBeStuck := func(c *consumer.Consumer) bool { return k.hasFailures(c) || c.IsBlocked() }
	// The measurements are for the next call.
	switch all := k.FSM.Consumers().All(); {
	case slices.ContainsFunc(all, mayBeStuck):
		k.measuring.DoChan("", k.measureAll)
	case len(all) > 0 && k.Store.RemovedEvents() > 0:
		k.measuring.DoChan("overtaken", k.measureOvertaken)
	default:
		return nil
	}
	return slices.DeleteFunc(k.lastMeasured(), func(c oncelog.Consumer) bool { return c.Stuck == 0 && c.Blocked == "" })
}

// measureOvertaken is measureAll for the consumers that retention has just overtaken, or that were moved since.
func (k *Keeper) measureOvertaken() (none any, err error) {
	for _, c := range k.FSM.Consumers().All() {
		k.mu.Lock()
		known := k.lags[c.Name]
		k.mu.Unlock()
		wasOvertaken := known != nil && known.isOvertaken
		if k.life.Err() == nil && k.isOvertaken(k.life, c) != wasOvertaken {
			_, _ = k.measure(k.life, c, true, k.soon())
		}
	}
	return none, nil
}

// isOvertaken reports whether a claim would fail because retention has removed events.
func (k *Keeper) isOvertaken(ctx context.Context, c *consumer.Consumer) bool {
	if k.Store.RemovedEvents() == 0 {
		return false
	}
	after, now := k.Store.LastID(), k.now()
	for _, lane := range c.Lanes {
		done := lane.Done
		// A worker can still finish the events that it has.
		if claim := c.Claim(lane.Claim); claim != nil && now < claim.Until {
			done = max(done, claim.LanesThrough())
		}
		after = min(after, done)
	}
	return errors.Is(k.checkKept(ctx, c, after+1), oncelog.ErrTrimmed)
}
