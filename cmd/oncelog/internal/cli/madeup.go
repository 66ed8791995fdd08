package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// MadeUp describes the events that a command makes up.
type MadeUp struct {
	Topics []string
	// Includes reports whether an event is one of them.
	Includes func(*oncelog.Event) bool
	// Meter is the name of the command's own meter, if it has one.
	Meter string
}

// ConfirmMadeUp asks before made-up events reach a meter or a consumer whose topic has real events. It ignores whatever
// the token may not read.
func (o *Confirmation) ConfirmMadeUp(ctx context.Context, c *console.Console, log *client.Client, events MadeUp) error {
	if o.Yes {
		return nil
	}
	for _, topic := range events.Topics {
		readers, err := events.realReaders(ctx, log, topic)
		if err != nil {
			return fmt.Errorf("nothing was published, because the topic %q can't be checked for real events: %w", topic, err)
		}
		if len(readers) > 0 {
			const format = "The topic %q has real events, and made-up ones would permanently reach %s."
			return o.Confirm(ctx, c, fmt.Sprintf(format, topic, strings.Join(readers, ", ")))
		}
	}
	return nil
}

// realReaders names the meters and consumers of a topic, unless the topic is empty or its newest event is made up.
func (e MadeUp) realReaders(ctx context.Context, log *client.Client, topic string) (names []string, _ error) {
	isReal := false
	newest := oncelog.Query{Topics: []string{topic}, Order: oncelog.ByIDDescending, Limit: 1}
	err := EachEvent(log.Events(ctx, newest, oncelog.Linearizable), func(r *oncelog.Record) error {
		isReal = !e.Includes(&r.Event)
		return nil
	})
	if !isReal {
		return nil, unlessForbidden(err)
	}
	meters, metersErr := log.Meters(ctx, oncelog.Linearizable)
	for _, m := range meters {
		if m.Name != e.Meter && m.AllTopics().Match(topic) {
			names = append(names, "the meter "+m.Name)
		}
	}
	consumers, consumersErr := log.Consumers(ctx)
	for _, consumer := range consumers {
		if len(consumer.Topics) == 0 || consumer.Topics.Match(topic) {
			names = append(names, "the consumer "+consumer.Name)
		}
	}
	return names, errors.Join(unlessForbidden(metersErr), unlessForbidden(consumersErr))
}

func unlessForbidden(err error) error {
	if errors.Is(err, oncelog.ErrForbidden) {
		return nil
	}
	return err
}
