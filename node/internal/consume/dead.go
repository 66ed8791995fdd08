package consume

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// DeadLetters returns up to limit dead letters with positions above after.
func (k *Keeper) DeadLetters(ctx context.Context, name string, after uint64, limit int) ([]oncelog.DeadLetter, error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return nil, err
	}
	letters := []oncelog.DeadLetter{}
	for _, id := range c.Dead {
		if id <= after || len(letters) == limit {
			continue
		}
		l, found, err := k.FSM.DeadLetter(name, id)
		if err != nil {
			return nil, err
		}
		if !found {
			continue // it has just been removed
		}
		record, _, err := k.event(ctx, new(oncelog.ConsumerSettings), id)
		if err != nil {
			return nil, err
		}
		record.ID = id // even if retention has removed the event
		letters = append(letters, oncelog.DeadLetter{
			Record: record, Attempts: int(l.Attempts), Reason: l.Reason, GivenUpAt: time.Unix(0, l.GivenUpAt).UTC(),
		})
	}
	return letters, nil
}

// RemoveDeadLetter removes a dead letter, skips an event that keeps failing, or drops a postponed event.
func (k *Keeper) RemoveDeadLetter(ctx context.Context, name string, id uint64) error {
	if _, _, err := k.find(ctx, name, true); err != nil {
		return err
	}
	missing := fmt.Errorf("%w: event %d isn't a dead letter of the consumer %q, and is neither failing nor postponed there",
		oncelog.ErrNotFound, id, name)
	if id == 0 || id == math.MaxUint64 {
		return missing
	}
	shelved, err := k.Store.Shelved(name, id)
	if err != nil {
		return err
	}
	removed, err := k.propose(ctx, name, raftfsm.NewDeleteConsumer(consumer.Delete{Name: name, Letter: id}))
	if err == nil && removed == 0 && shelved == nil {
		return missing
	}
	return err
}

// RemoveDeadLetters removes all dead letters of a consumer, and returns their number.
func (k *Keeper) RemoveDeadLetters(ctx context.Context, name string) (removed uint64, _ error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return 0, err
	}
	const perEntry = 250 // The state machine copies the remaining letters for each one.
	for ids := range slices.Chunk(c.Dead, perEntry) {
		operations := make([]raftfsm.Operation, len(ids))
		for i, id := range ids {
			operations[i] = raftfsm.NewDeleteConsumer(consumer.Delete{Name: name, Letter: id})
		}
		if _, err := k.propose(ctx, name, operations...); err != nil {
			return removed, err
		}
		removed += uint64(len(ids))
	}
	return removed, nil
}

// RetryDeadLetters gives dead letters back to the workers, or all of them if ids is empty. It also wakes the postponed events
// among the ids. A letter whose event is gone keeps its reason.
func (k *Keeper) RetryDeadLetters(ctx context.Context, name string, ids []uint64) (result oncelog.Retried, err error) {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	if result.Count, err = k.wakeEarly(ctx, name, ids); err != nil {
		return result, err
	}
	state, c, err := k.find(ctx, name, true)
	if err != nil {
		return result, err
	}
	wanted := slices.DeleteFunc(slices.Clone(c.Dead), func(id uint64) bool {
		_, isNamed := slices.BinarySearch(ids, id)
		return len(ids) > 0 && !isNamed
	})
	kept, gone, err := k.sortOut(ctx, &c.Settings, wanted)
	result.Gone = uint64(len(gone))
	if err != nil || len(kept) == 0 {
		return result, err
	}
	// A request without an effect stays out of the log, because its entry would raise the store's version.
	retry := consumer.Retry{Name: name, IDs: kept}
	if retried, err := state.Advance(k.now()).Change(0).Retry(&retry); retried == 0 {
		return result, err
	}
	retried, err := k.propose(ctx, name, raftfsm.NewRetryLetters(retry))
	result.Count += retried
	return result, err
}
