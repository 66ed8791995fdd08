package consume

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// On average, one in redeliverEvery claims starts with the events that were set aside. The others
// start with the lanes. This way, neither failing events nor a long backlog can block the rest.
const redeliverEvery = 4

// startsWithRedeliveries reports whether the claim after the last one prefers the events that were set aside.
func startsWithRedeliveries(c *consumer.Consumer, lastClaim uint64) bool {
	if c.KeepsOrder() { // Such a claim only has one event per lane, so it takes more of them to make the same progress.
		return lastClaim%(2*redeliverEvery) != 1
	}
	return lastClaim%redeliverEvery == 0
}

// laneOf returns the lane number for an event that is claimed individually. Regular lanes never use
// this number, so workers that track a position per lane don't mistake the event for an old one.
// The number fits into 32 bits.
func laneOf(id uint64) int { return oncelog.MaxLanes + int(id%(1<<30)) }

// offerRedeliveries offers individual events: events that were set aside and whose pause has ended,
// or dead letters if the request asks for them.
func (k *Keeper) offerRedeliveries(ctx context.Context, c *consumer.Consumer, d demand) (o offer, err error) {
	take := &consumer.Take{Name: c.Name, Member: d.member, Selection: consumer.SelectionOf(&c.Settings), Dead: d.dead}
	o.redeliveries = take
	others := c.RedeliveryClaims(d.member, k.now())
	if c.IsStopped() && !d.dead || others >= consumer.MaxRedeliveryClaims {
		return o, nil // the state machine wouldn't grant a claim
	}
	most, selected := min(d.limit, c.MostRedeliveries()), &c.Settings
	var ids []uint64
	if d.dead {
		ids = k.deadAfter(c, d.after)
		selected = new(oncelog.ConsumerSettings) // The consumer may have had other topics.
	} else {
		ids = c.Unclaimed(k.now())
	}
	if len(ids) == 0 {
		return o, nil
	}
	turns := k.turnsOf(c, d.member)
	if !d.dead {
		ids = k.suspectFirst(ctx, c, turns, ids)
	}
	switch {
	case d.dead: // Their worker passes over any letter before the last one that it gets.
	case turns != nil:
		ids = turns.narrow(ids)
	case others > 0:
		ids = randomRun(ids, most)
	}
	size := 0
	err = k.visitEvents(ctx, selected, ids, func(i int, r *oncelog.Record) (more bool) {
		isFirstLetter := d.dead && len(o.events) == 0
		switch {
		case r == nil && d.dead:
		case r == nil:
			take.Gone = append(take.Gone, ids[i])
		case turns != nil && !turns.take(r) && (!isFirstLetter || !k.reserve(ctx, c, turns, r)):
			o.seen.isHeldUp = d.dead
			return !d.dead
		default:
			o.events = append(o.events, oncelog.Delivery{Record: *r, Lane: laneOf(r.ID)})
			size += sizeOf(r)
		}
		return len(o.events) < most && len(take.Gone) < c.MostRedeliveries() && size <= maxClaimBytes
	})
	if err != nil || len(o.events) == 0 {
		return o, err
	}
	if turns != nil && k.CheckKind(ctx, raftfsm.KindPostponed) == nil {
		take.Held = turns.taken
	}
	return o, k.addRedeliveries(c, &o)
}

// addRedeliveries adds an offer's events to its operation, and tells the worker about their earlier attempts.
func (k *Keeper) addRedeliveries(c *consumer.Consumer, o *offer) error {
	take := o.redeliveries
	for i := range o.events {
		e := &o.events[i]
		again := consumer.Redelivery{ID: e.ID}
		if take.Dead {
			letter, _, err := k.FSM.DeadLetter(c.Name, e.ID)
			if err != nil {
				return err
			}
			again.Attempts = letter.Attempts
		} else {
			again.Attempts = c.FindFailing(e.ID).Attempts
		}
		e.Attempt = int(again.Attempts) + 1
		take.Redeliveries = append(take.Redeliveries, again)
		take.Through = e.ID
	}
	return nil
}

// suspectFirst returns the first event that may have crashed its worker and whose lane is free, because it must run alone.
// If there is none, it returns the events that aren't suspect. turns may be nil.
func (k *Keeper) suspectFirst(ctx context.Context, c *consumer.Consumer, turns *turns, ids []uint64) []uint64 {
	for _, f := range c.Failing {
		if !f.Suspect {
			continue
		}
		i, isDue := slices.BinarySearch(ids, f.ID)
		if !isDue {
			continue
		}
		if turns == nil {
			return []uint64{f.ID}
		}
		if lane, found, _ := k.realLane(ctx, c, f.ID); !found || turns.isFree[lane] { // The offer runs into the same error.
			return []uint64{f.ID}
		}
		ids = slices.Delete(ids, i, i+1)
	}
	return ids
}

// randomRun returns up to n neighbors among the ids, in order, so that workers that ask at the same time choose different
// events. A run can wrap around, or the first events would hardly ever be chosen.
func randomRun(ids []uint64, n int) []uint64 {
	if len(ids) <= n {
		return ids
	}
	start := rand.IntN(len(ids))
	wrapped := max(start+n-len(ids), 0)
	return slices.Concat(ids[:wrapped], ids[start:start+n-wrapped])
}

// deadAfter returns a consumer's dead letters after a position, except those that a worker
// currently has.
func (k *Keeper) deadAfter(c *consumer.Consumer, after uint64) []uint64 {
	claimed := c.Redelivering(true, k.now())
	return slices.DeleteFunc(slices.Clone(c.Dead), func(id uint64) bool { return id <= after || claimed[id] })
}

// progressOfRedeliveries does the work of [Keeper.progress] for a claim of individual events.
func (k *Keeper) progressOfRedeliveries(c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack) progress {
	p := progress{ack: newAck(c, a), settled: make(map[uint64]uint64)}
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
			p.settled[e.ID] = e.Attempts
		default:
			p.left++
		}
	}
	return p
}
