package consume

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// SeekConsumer moves a consumer to another position and ends its claims. It removes the dead letters that the consumer
// will deliver again, because they would otherwise stay dead after they have succeeded.
func (k *Keeper) SeekConsumer(ctx context.Context, name string, after uint64) (oncelog.Consumer, error) {
	for {
		operations, err := k.planSeek(ctx, name, after)
		if err != nil {
			return oncelog.Consumer{}, err
		}
		_, err = k.propose(ctx, name, operations...)
		if isOutdated(err) {
			continue
		}
		if err != nil {
			return oncelog.Consumer{}, err
		}
		return k.Consumer(ctx, name)
	}
}

// planSeek returns the operations of a seek. An event that becomes a dead letter before they are applied stays one, so
// it may run twice, but isn't lost.
func (k *Keeper) planSeek(ctx context.Context, name string, after uint64) ([]raftfsm.Operation, error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return nil, err
	}
	after, whole, err := k.start(ctx, after, c.Settings.Topics)
	if err != nil {
		return nil, err
	}
	// With another selection, the consumer might never deliver a removed letter.
	operations := guardOf(c)
	for _, id := range c.Dead {
		if id <= after {
			continue
		}
		_, isDelivered, err := k.event(ctx, &c.Settings, id)
		if err != nil {
			return nil, err
		}
		if isDelivered {
			operations = append(operations, raftfsm.NewDeleteConsumer(consumer.Delete{Name: name, Letter: id}))
		}
	}
	// The seek must come last. If a letter is a failing event by now, its removal moves the lane past it.
	return append(operations, raftfsm.NewSeekConsumer(consumer.Seek{Name: name, After: after, Whole: whole})), nil
}
