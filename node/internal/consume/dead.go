package consume

import (
	"context"
	"fmt"
	"math"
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

// RemoveDeadLetter removes a dead letter, or skips an event that keeps failing.
func (k *Keeper) RemoveDeadLetter(ctx context.Context, name string, id uint64) error {
	_, _, err := k.find(ctx, name, false)
	if err != nil {
		return err
	}
	removed := uint64(0)
	if id > 0 && id < math.MaxUint64 {
		letter := consumer.Delete{Name: name, Letter: id}
		if removed, err = k.propose(ctx, name, raftfsm.NewDeleteConsumer(letter)); err != nil {
			return err
		}
	}
	if removed == 0 {
		return fmt.Errorf("%w: event %d isn't a dead letter of the consumer %q, and doesn't fail there",
			oncelog.ErrNotFound, id, name)
	}
	return nil
}

// RetryDeadLetters gives dead letters back to the workers, or all of them if ids is empty. It returns their number.
func (k *Keeper) RetryDeadLetters(ctx context.Context, name string, ids []uint64) (uint64, error) {
	state, _, err := k.find(ctx, name, true)
	if err != nil {
		return 0, err
	}
	// A request without an effect stays out of the log, because its entry would raise the store's version.
	retry := consumer.Retry{Name: name, IDs: ids}
	if retried, err := state.Advance(k.now()).Change(0).Retry(&retry); retried == 0 {
		return 0, err
	}
	return k.propose(ctx, name, raftfsm.NewRetryLetters(retry))
}
