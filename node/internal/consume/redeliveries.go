package consume

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// On average, one in redeliverEvery claims starts with the events that were set aside. The others
// start with the lanes. This way, neither failing events nor a long backlog can block the rest.
const redeliverEvery = 4

// laneOf returns the lane number for an event that is claimed individually. Regular lanes never use
// this number, so workers that track a position per lane don't mistake the event for an old one.
// The number fits into 32 bits.
func laneOf(id uint64) int { return oncelog.MaxLanes + int(id%(1<<30)) }

// offerRedeliveries offers individual events: events that were set aside and whose pause has ended,
// or dead letters if the request asks for them.
func (k *Keeper) offerRedeliveries(ctx context.Context, c *consumer.Consumer, d demand) (o offer, err error) {
	o.redeliveries = &consumer.Take{
		Name: c.Name, Member: d.member, Selection: consumer.SelectionOf(&c.Settings), Dead: d.dead,
	}
	if c.IsStopped() && !d.dead {
		return o, nil
	}
	if c.RedeliveryClaims(d.member, k.now()) >= consumer.MaxRedeliveryClaims {
		return o, nil // the state machine wouldn't grant another claim
	}
	candidates, selected := k.due(c), &c.Settings
	if d.dead {
		// The consumer may have had other topics.
		candidates = k.deadAfter(c, d.after)
		selected = new(oncelog.ConsumerSettings)
	}
	size := 0
	for _, next := range candidates {
		if len(o.events) == min(d.limit, consumer.MaxRedeliveries) || size > maxClaimBytes {
			break
		}
		record, found, err := k.event(ctx, selected, next.ID)
		if err != nil {
			return o, err
		}
		if !found {
			if !d.dead && len(o.redeliveries.Gone) < consumer.MaxRedeliveries {
				o.redeliveries.Gone = append(o.redeliveries.Gone, next.ID)
			}
			continue
		}
		attempts := next.Attempts
		if d.dead {
			letter, _, err := k.FSM.DeadLetter(c.Name, next.ID)
			if err != nil {
				return o, err
			}
			attempts = letter.Attempts
		}
		again := consumer.Redelivery{ID: next.ID, Attempts: attempts}
		o.redeliveries.Redeliveries = append(o.redeliveries.Redeliveries, again)
		o.redeliveries.Through = next.ID
		o.events = append(o.events, oncelog.Delivery{Record: record, Lane: laneOf(next.ID), Attempt: int(attempts) + 1})
		size += sizeOf(&record)
	}
	return o, nil
}

// due returns a consumer's set-aside events that can be retried now. An event that may have crashed
// its worker is returned alone.
func (k *Keeper) due(c *consumer.Consumer) (due []consumer.Failing) {
	now := k.now()
	for _, f := range c.Failing {
		if !f.Aside || now < f.Wait || c.IsRedelivering(f.ID, false, now) {
			continue
		}
		if f.Suspect {
			return []consumer.Failing{f}
		}
		due = append(due, f)
	}
	return due
}

// deadAfter returns a consumer's dead letters after a position, except those that a worker
// currently has.
func (k *Keeper) deadAfter(c *consumer.Consumer, after uint64) (dead []consumer.Failing) {
	now := k.now()
	for _, id := range c.Dead {
		if id > after && !c.IsRedelivering(id, true, now) {
			dead = append(dead, consumer.Failing{ID: id})
		}
	}
	return dead
}

// event returns one event, unless retention has removed it or the settings don't select it.
func (k *Keeper) event(
	ctx context.Context, s *oncelog.ConsumerSettings, id uint64,
) (r oncelog.Record, found bool, err error) {
	q := queryOf(s, id-1)
	q.Before = id + 1
	for r, err := range k.Store.Events(ctx, q) {
		return r, err == nil, err
	}
	return r, false, nil
}

// progressOfRedeliveries does the work of [Keeper.progress] for a claim of individual events.
func (k *Keeper) progressOfRedeliveries(c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack) progress {
	p := progress{ack: newAck(c, a)}
	for _, e := range claim.Redeliveries {
		i := slices.IndexFunc(a.Failed, func(f wire.Failure) bool { return f.ID == e.ID })
		switch {
		case i >= 0:
			step := failedStep(&a.Failed[i])
			if k.Store.Erased().Has(e.ID) {
				step.Reason = "" // it may quote the event, and must not reach the Raft log
			}
			p.ack.Steps = append(p.ack.Steps, step)
		case e.ID <= a.Through || slices.Contains(a.Events, e.ID):
			p.ack.Steps = append(p.ack.Steps, consumer.Step{Done: e.ID})
		default:
			p.left++
		}
	}
	return p
}

// describe adds the events that keep failing to a consumer.
func (k *Keeper) describe(
	ctx context.Context, shown *oncelog.Consumer, c *consumer.Consumer, waiting map[uint64]uint64,
) error {
	now := k.now()
	for _, f := range c.Failing[:min(len(c.Failing), oncelog.MaxFailures)] {
		known, _, err := k.FSM.Failing(c.Name, f.ID)
		if err != nil {
			return err
		}
		record, _, err := k.event(ctx, new(oncelog.ConsumerSettings), f.ID)
		if err != nil {
			return err
		}
		wait := f.Wait
		if !f.Aside {
			wait = c.Lanes[f.Lane].Wait
		}
		shown.Failures = append(shown.Failures, oncelog.FailingEvent{
			ID: f.ID, Topic: record.Topic, EventID: record.EventID, Attempts: int(f.Attempts), Waiting: waiting[f.ID],
			Reason: known.Reason, FailedAt: time.Unix(0, known.At).UTC(),
			Left: time.Duration(max(wait, now)-now) * time.Millisecond,
		})
	}
	return nil
}
