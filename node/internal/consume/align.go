package consume

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// This file keeps stopped workers from leaving a lane behind.
//
// For example, lane 3 is busy with the slow event 10, and the other lanes reach 500. The worker is
// stopped, and reports event 10. Lane 3 has no other events, but its position is still 10. If retention
// now removes everything up to 400, nothing shows that those events were in other lanes, and the next
// worker would get 410. A request for events would have moved the lane, but a stopped worker sends none.

// afterEnd aligns a consumer's lanes after an ack has ended its claim. state is the state before the ack.
func (k *Keeper) afterEnd(ctx context.Context, state consumer.State, a *consumer.Ack) {
	// A follower only applies the ack a moment later, which the worker shouldn't have to wait for.
	change := state.Change(0)
	if _, err := change.Ack(a); err != nil {
		return
	}
	c := change.Find(a.Name)
	if first, last := spreadOf(c); first == last {
		return
	}
	if len(holdersOf(c, "", k.now())) == 0 {
		// A lone worker's next claim would miss lanes that move at that moment, and break the log's order.
		k.align(ctx, c.Name, a.Claim)
		return
	}
	// The other claims may be ending right now. Only this node's next state shows that, and on a follower,
	// waiting for it would slow down each ack of a team.
	k.inBackground(func() { k.align(ctx, c.Name, a.Claim) })
}

// align moves all lanes past the settled events, unless the consumer still has a claim. It first waits until this
// node knows that a claim has ended, if ended isn't 0.
func (k *Keeper) align(ctx context.Context, name string, ended uint64) {
	// The worker may exit without waiting for the response.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*maxReadTime)
	defer cancel()
	_ = k.tryAlign(ctx, name, ended) // The worker's request has succeeded, and the next claim moves the lanes too.
}

func (k *Keeper) tryAlign(ctx context.Context, name string, ended uint64) error {
	var c *consumer.Consumer
	err := k.FSM.Wait(ctx, func() bool {
		c = k.FSM.Consumers().Find(name)
		return c == nil || c.Claim(ended) == nil
	})
	if err != nil || c == nil || len(holdersOf(c, "", k.now())) > 0 {
		return err
	}
	settled, err := k.settledThrough(ctx, c)
	if err != nil {
		return err
	}
	// Without a member, the operation ends no claim.
	take := consumer.Take{Name: name, Selection: consumer.SelectionOf(&c.Settings), Through: settled}
	for i, lane := range c.Lanes {
		if lane.Done < settled {
			take.Idle = append(take.Idle, consumer.SeenLane{Lane: uint8(i), Done: lane.Done})
		}
	}
	if len(take.Idle) == 0 {
		return nil
	}
	if _, err := k.propose(ctx, name, raftfsm.NewTakeLanes(take)); err != nil {
		return err
	}
	return k.awaitChange(ctx, name, c, 0)
}

// settledThrough returns a position up to which all events are settled. It reads the log from the lane that is
// furthest behind, until it finds an unsettled event or its time is up. A real gap is an [oncelog.TrimmedError].
func (k *Keeper) settledThrough(ctx context.Context, c *consumer.Consumer) (uint64, error) {
	first, last := spreadOf(c)
	if first == last {
		return first, nil
	}
	q, sorter := queryOf(&c.Settings, first), newSorter(&c.Settings)
	q.Whole = max(first+1, c.Whole)
	settled := last
	reached, err := k.read(ctx, k.soon(), q, last, func(r oncelog.Record) (more bool) {
		if r.ID <= c.Lanes[sorter.lane(&r)].Done {
			return true
		}
		settled = r.ID - 1
		return false
	})
	return min(settled, reached), err
}

// spreadOf returns the lowest and the highest position of a consumer's lanes.
func spreadOf(c *consumer.Consumer) (first, last uint64) {
	first, last = c.Lanes[0].Done, c.Lanes[0].Done
	for _, lane := range c.Lanes {
		first = min(first, lane.Done)
		last = max(last, lane.Done)
	}
	return first, last
}
