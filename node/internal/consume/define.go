package consume

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// DefineConsumer is like [Keeper.PutConsumer], but returns an [oncelog.ErrUnauthorized] instead of changing the
// topics, source or conditions of an existing consumer.
//
// That also holds if the consumer is created, changed or removed during the call, with one exception. If it's
// created without any selection, the state machine can't tell it from the one that this call creates.
func (k *Keeper) DefineConsumer(
	ctx context.Context, name string, s oncelog.ConsumerSettings,
) (oncelog.Consumer, bool, error) {
	for {
		put, state, err := k.planPut(ctx, name, s)
		if err != nil {
			return oncelog.Consumer{}, false, err
		}
		existing := state.Find(name)
		if existing != nil && !keepsSelection(&s, &existing.Settings) {
			return oncelog.Consumer{}, false, fmt.Errorf("%w: the consumer %q gets other events", oncelog.ErrUnauthorized, name)
		}
		_, err = k.propose(ctx, name, guardedPut(put, state)...)
		if isOutdated(err) {
			continue
		}
		if err != nil {
			return oncelog.Consumer{}, false, err
		}
		shown, err := k.Consumer(ctx, name)
		return shown, existing == nil, err
	}
}

// guardedPut returns a batch that applies put, or fails as a whole if the consumer's selection differs from the
// selection in state.
func guardedPut(put consumer.Put, state consumer.State) []raftfsm.Operation {
	bare := put
	bare.Settings.Topics, bare.Settings.Source, bare.Settings.Where = nil, "", nil
	if existing := state.Find(put.Name); existing != nil {
		return append(guardOf(existing), raftfsm.NewPutConsumer(bare))
	}
	// The guard needs a consumer to compare, so this first creates one without a selection.
	expected := state.Change(0)
	_, _ = expected.Put(&bare) // planPut has tried it
	batch := []raftfsm.Operation{raftfsm.NewPutConsumer(bare)}
	batch = append(batch, guardOf(expected.Find(put.Name))...)
	return append(batch, raftfsm.NewPutConsumer(put))
}

// keepsSelection reports whether wanted only repeats or omits the current topics, source and conditions.
func keepsSelection(wanted, current *oncelog.ConsumerSettings) bool {
	topics := current.Topics
	if len(topics) == 0 {
		topics = oncelog.TopicPatterns{"*"}
	}
	return (wanted.Topics == nil || isSameSet(wanted.Topics, topics)) &&
		(wanted.Source == "" || wanted.Source == current.Source) &&
		(wanted.Where == nil || isSameSet(wanted.Where, current.Where))
}

func isSameSet(a, b []string) bool {
	return slices.Equal(slices.Compact(slices.Sorted(slices.Values(a))), slices.Compact(slices.Sorted(slices.Values(b))))
}
