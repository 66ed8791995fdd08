package consume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// This file puts events on their consumer's shelf, and wake.go takes them off.

const (
	// shortestPostponement keeps a worker whose clock is behind from getting the same event in a tight loop.
	shortestPostponement = time.Second
	// longPause is the longest pause, in milliseconds, that a lane waits for if it needn't keep an order.
	longPause = 60_000
)

func millisOf(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }

func dateOf(p consumer.Postponed) time.Time { return time.UnixMilli(int64(p.Until)).UTC() }

// withPostponedAsDone returns an ack whose postponed events count as done, which they are for their lanes.
func withPostponedAsDone(a *wire.Ack) *wire.Ack {
	own := *a
	own.Events = slices.Clone(a.Events)
	for _, p := range a.Postponed {
		own.Events = append(own.Events, p.ID)
	}
	return &own
}

// postponements returns those of an ack's postponements that it settles, because a worker repeats them in each ack of its
// claim. settled has the failed attempts of each such event.
func (k *Keeper) postponements(ctx context.Context, a *wire.Ack, settled map[uint64]uint64) (all []consumer.Postponement, err error) {
	soonest := millisOf(k.Earliest().Add(shortestPostponement))
	for _, p := range a.Postponed {
		attempts, isSettled := settled[p.ID]
		if !isSettled {
			continue
		}
		until := max(millisOf(p.Until.Add(time.Millisecond-1)), soonest) // rounded up, so that no event is early
		all = append(all, consumer.Postponement{Postponed: consumer.Postponed{Place: consumer.Place{Until: until, ID: p.ID}, Attempts: attempts}})
	}
	return all, k.refuseLateDates(ctx, all)
}

// refuseLateDates refuses to postpone the events that retention would remove before their dates. Their owner then learns
// that today. It sorts the postponements by position.
func (k *Keeper) refuseLateDates(ctx context.Context, all []consumer.Postponement) error {
	slices.SortFunc(all, func(a, b consumer.Postponement) int { return cmp.Compare(a.ID, b.ID) })
	rules := k.FSM.Retention()
	if !slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool { return r.MaxAge > 0 }) {
		return nil
	}
	ids := make([]uint64, len(all))
	for i, p := range all {
		ids[i] = p.ID
	}
	ruleOf := ruleset.Finder(rules)
	return k.visitEvents(ctx, new(oncelog.ConsumerSettings), ids, func(i int, r *oncelog.Record) (more bool) {
		if p := &all[i]; r != nil && expiresBefore(r, ruleOf(r.Topic), p.Postponed) {
			p.Refusal = fmt.Sprintf("it was postponed until %s, but its topic's max-age would remove it before that",
				dateOf(p.Postponed).Format(time.RFC3339))
		}
		return true
	})
}

// expiresBefore reports whether a rule may remove an event before its date.
func expiresBefore(r *oncelog.Record, rule oncelog.RetentionRule, p consumer.Postponed) bool {
	return rule.MaxAge > 0 && !dateOf(p).Before(r.ProcessedAt.Add(rule.MaxAge))
}

// shelveLongPauses lets the failed events with long pauses wait on the shelf, if their consumer needn't keep an order. Until all
// nodes know shelves, these events are set aside instead.
func (k *Keeper) shelveLongPauses(ctx context.Context, c *consumer.Consumer, steps []consumer.Step) {
	isLong := func(s consumer.Step) bool { return !s.GiveUp && s.Pause > longPause }
	if !c.SetsAside() || !slices.ContainsFunc(steps, isLong) {
		return
	}
	now := k.Earliest()
	canShelve := !now.IsZero() && k.CheckKind(ctx, raftfsm.KindPostponed) == nil
	for i, s := range steps {
		steps[i].Aside = isLong(s)
		if isLong(s) && canShelve {
			steps[i].Until = millisOf(now) + s.Pause
		}
	}
}

// CheckRules returns an [oncelog.ErrRefused] if new retention rules would remove a postponed event before its date, and the
// old ones wouldn't.
func (k *Keeper) CheckRules(ctx context.Context, before, after []oncelog.RetentionRule) error {
	for _, c := range k.FSM.Consumers().All() {
		age := ruleset.ShortestNewAge(before, after, c.Settings.Topics)
		if !c.HasShelf() || age == 0 {
			continue
		}
		if err := k.checkShelf(ctx, c.Name, age, ruleset.Finder(before), ruleset.Finder(after)); err != nil {
			return err
		}
	}
	return nil
}

// checkShelf does the work of CheckRules for one consumer, if no new rule is shorter than age.
func (k *Keeper) checkShelf(ctx context.Context, name string, age time.Duration, before, after func(string) oncelog.RetentionRule) error {
	// Events are stored in the order of their positions. So each one that is read shows that all later ones stay at least
	// until safe, and few of them have to be read.
	var safe time.Time
	for last := uint64(0); ; {
		var next *consumer.Postponed
		err := k.Store.VisitShelfByID(name, last, func(p consumer.Postponed) (more bool) {
			if !dateOf(p).Before(safe) {
				next = new(p)
			}
			return next == nil
		})
		if err != nil || next == nil {
			return err
		}
		last = next.ID
		r, found, err := k.event(ctx, new(oncelog.ConsumerSettings), last)
		switch {
		case err != nil:
			return err
		case !found:
		case expiresBefore(&r, after(r.Topic), *next) && !expiresBefore(&r, before(r.Topic), *next) && !k.isShelvedFailure(name, last):
			return fmt.Errorf("%w: the rule would remove event %d before %s, the date until which the consumer %s has postponed it; "+
				"choose a longer max-age, or run or drop such events first", oncelog.ErrRefused, last, dateOf(*next).Format(time.RFC3339), name)
		default:
			safe = r.ProcessedAt.Add(age)
		}
	}
}

// isShelvedFailure reports whether an event only waits for its next attempt. Nobody has chosen its date, so it stops no rule.
func (k *Keeper) isShelvedFailure(name string, id uint64) bool {
	e, _ := k.Store.Shelved(name, id)
	return e != nil && e.Reason != ""
}
