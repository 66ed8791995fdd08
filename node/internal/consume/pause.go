package consume

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// blockedByPause is why a paused consumer's claims have no events.
const blockedByPause = "paused"

// PauseConsumer pauses a consumer, or resumes it if isPaused is false.
func (k *Keeper) PauseConsumer(ctx context.Context, name string, isPaused bool) (oncelog.Consumer, error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return oncelog.Consumer{}, err
	}
	if c.IsPaused() == isPaused {
		return k.Consumer(ctx, name)
	}
	if _, err := k.propose(ctx, name, raftfsm.NewPauseConsumer(consumer.Pause{Name: name, Resume: !isPaused})); err != nil {
		return oncelog.Consumer{}, err
	}
	return k.Consumer(ctx, name)
}

// isPaused reports whether a consumer is paused, as far as this node knows.
func (k *Keeper) isPaused(name string) bool {
	c := k.FSM.Consumers().Find(name)
	return c != nil && c.IsPaused()
}
