package consume

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// ClearReasons replaces the reasons for the failures of events that retention has removed, because a reason may quote its
// event. The events stay dead or failing, so people still see that they were never done. Until all nodes can do that,
// it returns the consumers whose reasons are left. This node must have caught up.
func (k *Keeper) ClearReasons(ctx context.Context) (left []string, _ error) {
	for _, c := range k.FSM.Consumers().All() {
		err := k.clearReasonsOf(ctx, c)
		switch {
		case errors.Is(err, oncelog.ErrNotReady):
			left = append(left, c.Name)
		case err != nil && !errors.Is(err, oncelog.ErrNotFound): // A consumer takes its reasons with it.
			return nil, err
		}
	}
	return left, nil
}

func (k *Keeper) clearReasonsOf(ctx context.Context, c *consumer.Consumer) error {
	ids, err := k.Store.ShelvedFailures(c.Name, 0, math.MaxInt)
	if err != nil {
		return err
	}
	ids = append(ids, c.Dead...)
	for _, f := range c.Failing {
		ids = append(ids, f.ID)
	}
	_, lastRemoved := k.Store.RemovedFrom(oncelog.TopicPatterns{"*"})
	ids = slices.DeleteFunc(ids, func(id uint64) bool { return id > lastRemoved })
	slices.Sort(ids)
	for some := range slices.Chunk(slices.Compact(ids), consumer.MaxCleared) {
		request, err := k.planClear(ctx, c.Name, some)
		if err != nil {
			return err
		}
		if len(request.Failures) == 0 {
			continue
		}
		if err := k.CheckKind(ctx, raftfsm.KindPostponed); err != nil {
			return err
		}
		if _, err := k.propose(ctx, c.Name, raftfsm.NewClearReasons(request)); err != nil {
			return err
		}
	}
	return nil
}

// planClear returns the failures among some events that are removed, and still have a reason.
func (k *Keeper) planClear(ctx context.Context, name string, ids []uint64) (consumer.Clear, error) {
	request := consumer.Clear{Name: name}
	_, gone, err := k.sortOut(ctx, new(oncelog.ConsumerSettings), ids)
	if err != nil {
		return request, err
	}
	hasText := func(reason string) bool { return reason != "" && reason != consumer.ClearedReason }
	for _, id := range gone {
		letter, _, letterErr := k.FSM.DeadLetter(name, id)
		trouble, _, troubleErr := k.FSM.Failing(name, id)
		shelved, err := k.Store.Shelved(name, id)
		if err := errors.Join(letterErr, troubleErr, err); err != nil {
			return request, err
		}
		if hasText(letter.Reason) || hasText(trouble.Reason) || shelved != nil && hasText(shelved.Reason) {
			request.Failures = append(request.Failures, consumer.Failure{ID: id, Attempts: letter.Attempts, At: max(letter.GivenUpAt, trouble.At)})
		}
	}
	return request, nil
}
