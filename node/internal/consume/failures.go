package consume

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// This file shows the events that a consumer has taken out of their lanes, or that hold them up.

// maxDueCount limits how many due events of a shelf are counted for the lag.
const maxDueCount = 100_000

// showShelf adds the events on a consumer's shelf. Only the due events count as lag.
func (k *Keeper) showShelf(shown *oncelog.Consumer, c *consumer.Consumer) {
	if !c.HasShelf() {
		return
	}
	// Reading the store only fails if the node is stopping.
	all, failed, _ := k.Store.CountShelved(c.Name)
	shown.Postponed = all - failed
	shown.Failing += int(failed)
	if failed > 0 {
		if first, _ := k.Store.ShelvedFailures(c.Name, 0, 1); len(first) > 0 {
			shown.Done = min(shown.Done, first[0]-1)
		}
	}
	now, due := millisOf(k.Earliest()), uint64(0)
	_ = k.Store.VisitShelf(c.Name, c.Shelf.Floor, func(p consumer.Postponed) (more bool) {
		if p.Until > now {
			shown.NextDue = earlierOf(shown.NextDue, dateOf(p))
			return false
		}
		shown.Oldest = earlierOf(shown.Oldest, dateOf(p))
		due++
		return due < maxDueCount
	})
	shown.LagIsPartial = shown.LagIsPartial || due == maxDueCount
	shown.Lag = min(shown.Lag+due, oncelog.MaxLag)
}

// earlierOf returns the earlier of two times, unless it's zero.
func earlierOf(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// hasFailures reports whether any event of a consumer has failed and will be retried.
func (k *Keeper) hasFailures(c *consumer.Consumer) bool {
	if c.CountFailing() > 0 {
		return true
	}
	if !c.HasShelf() {
		return false
	}
	_, failed, _ := k.Store.CountShelved(c.Name) // It only fails if the node is stopping.
	return failed > 0
}

// isFailing reports whether an event of a consumer has failed and will be retried.
func (k *Keeper) isFailing(c *consumer.Consumer, id uint64) bool {
	e, _ := k.Store.Shelved(c.Name, id) // It only fails if the node is stopping.
	return c.FindFailing(id) != nil || e != nil && e.Reason != ""
}

// shelvedFailures returns up to most of the events that wait on a consumer's shelf because they have failed.
func (k *Keeper) shelvedFailures(c *consumer.Consumer, most int) (all []*consumer.Shelved, err error) {
	if !c.HasShelf() {
		return nil, nil
	}
	ids, err := k.Store.ShelvedFailures(c.Name, 0, most)
	for _, id := range ids {
		e, err := k.Store.Shelved(c.Name, id)
		if err != nil {
			return nil, err
		}
		if e != nil { // otherwise it has just been woken
			all = append(all, e)
		}
	}
	return all, err
}

// untilRetry returns the time until the next attempt of a failing event.
func (k *Keeper) untilRetry(c *consumer.Consumer, f *consumer.Failing) time.Duration {
	wait, now := f.Wait, k.now()
	if !f.Aside {
		wait = c.Lanes[f.Lane].Wait
	}
	return time.Duration(max(wait, now)-now) * time.Millisecond
}

// describe returns the first events of a consumer that keep failing.
func (k *Keeper) describe(ctx context.Context, c *consumer.Consumer, waiting map[uint64]uint64) (all []oncelog.FailingEvent, _ error) {
	for _, f := range c.Failing {
		if len(all) == oncelog.MaxFailures {
			break
		}
		if f.IsOnlyDue() {
			continue
		}
		known, _, err := k.FSM.Failing(c.Name, f.ID)
		if err != nil {
			return nil, err
		}
		all = append(all, oncelog.FailingEvent{
			ID: f.ID, Attempts: int(f.Attempts), Waiting: waiting[f.ID],
			Reason: known.Reason, FailedAt: time.Unix(0, known.At).UTC(), Left: k.untilRetry(c, &f),
		})
	}
	shelved, err := k.shelvedFailures(c, oncelog.MaxFailures-len(all))
	if err != nil {
		return nil, err
	}
	for _, e := range shelved {
		all = append(all, oncelog.FailingEvent{
			ID: e.ID, Attempts: int(e.Attempts), Reason: e.Reason, FailedAt: time.Unix(0, e.FailedAt).UTC(),
			Left: max(dateOf(e.Postponed).Sub(k.Clock()), 0),
		})
	}
	for i := range all {
		record, _, err := k.event(ctx, new(oncelog.ConsumerSettings), all[i].ID)
		if err != nil {
			return nil, err
		}
		all[i].Topic, all[i].EventID = record.Topic, record.EventID
	}
	return all, nil
}
