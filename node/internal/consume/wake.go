package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// mostAwakeInOrder leaves room in the consumer's memory for dead letters that are retried.
const mostAwakeInOrder = 5000

// needsWaking reports whether a consumer could use more events from its shelf. A few hundred keep its workers busy,
// unless those all wait for one lane.
func (k *Keeper) needsWaking(c *consumer.Consumer) bool {
	enough := consumer.MaxWoken
	if c.KeepsOrder() {
		enough = mostAwakeInOrder
	}
	return c.HasShelf() && !c.IsStopped() && c.RoomAside() > 0 && len(c.Unclaimed(k.now())) < enough
}

// wake gives a consumer's due events back to its workers. No background job does that: it's part of a worker's request.
func (k *Keeper) wake(ctx context.Context, name string) error {
	// The store is never behind this state. If it's ahead by another Wake, the version rejects this one.
	c := k.FSM.Consumers().Find(name)
	if c == nil || !k.needsWaking(c) {
		return nil
	}
	// While one request wakes events, the others take the events that are already awake.
	if _, isTaken := k.waking.LoadOrStore(name, true); isTaken {
		return nil
	}
	defer k.waking.Delete(name)
	w := consumer.Wake{Name: name, Version: c.Shelf.Version, AreFirst: true}
	now, room := millisOf(k.Earliest()), min(c.RoomAside(), consumer.MaxWoken)
	err := k.Store.VisitShelf(name, c.Shelf.Floor, func(p consumer.Postponed) (more bool) {
		if p.Until > now {
			return false
		}
		w.Events = append(w.Events, p)
		return len(w.Events) < room
	})
	if err != nil || len(w.Events) == 0 {
		return err
	}
	if _, err := k.propose(ctx, name, raftfsm.NewWakeEvents(w)); err != nil && !errors.Is(err, consumer.ErrChanged) {
		return err
	}
	return k.awaitChange(ctx, name, c, 0)
}

// untilWake returns the time until [Keeper.wake] has something to do, or [oncelog.MaxClaimWait].
func (k *Keeper) untilWake(c *consumer.Consumer) time.Duration {
	left := oncelog.MaxClaimWait
	if !k.needsWaking(c) {
		return left
	}
	now := k.Earliest()
	// The next attempt runs into the same error.
	_ = k.Store.VisitShelf(c.Name, c.Shelf.Floor, func(p consumer.Postponed) (more bool) {
		left = min(left, dateOf(p).Sub(now))
		return false
	})
	return left
}

// wakeEarly takes events off the shelf, whatever their dates. It returns how many were there.
func (k *Keeper) wakeEarly(ctx context.Context, name string, ids []uint64) (woken uint64, _ error) {
	for len(ids) > 0 {
		_, c, err := k.find(ctx, name, true)
		if err != nil || !c.HasShelf() {
			return woken, err
		}
		some := ids[:min(len(ids), consumer.MaxWoken)]
		count, err := k.wakeSome(ctx, c, some)
		if errors.Is(err, consumer.ErrChanged) {
			continue
		}
		if err != nil {
			return woken, err
		}
		woken += count
		ids = ids[len(some):]
	}
	return woken, nil
}

func (k *Keeper) wakeSome(ctx context.Context, c *consumer.Consumer, ids []uint64) (uint64, error) {
	w := consumer.Wake{Name: c.Name, Version: c.Shelf.Version}
	for _, id := range ids {
		e, err := k.Store.Shelved(c.Name, id)
		if err != nil {
			return 0, err
		}
		if e != nil {
			w.Events = append(w.Events, e.Postponed)
		}
	}
	if len(w.Events) == 0 {
		return 0, nil
	}
	if len(w.Events) > c.RoomAside() {
		return 0, fmt.Errorf("%w: %d events of the consumer %s already wait for a retry; try again when there are fewer",
			oncelog.ErrRefused, c.Aside(), c.Name)
	}
	return k.propose(ctx, c.Name, raftfsm.NewWakeEvents(w))
}
