package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// join returns the consumer with the settings from the flags. Nobody should take events from other
// workers by accident. So join first checks the existing consumer, and asks for confirmation if the
// command would only show the events.
func (o *consumeOptions) join(
	ctx context.Context, c *console.Console, log *client.Client, name string, onlyShows bool,
) (*client.Consumer, error) {
	state, err := log.ConsumerState(ctx, name)
	if errors.Is(err, oncelog.ErrNotFound) {
		state = oncelog.Consumer{Name: name, Done: o.settings.After, ConsumerSettings: o.settings}
		if o.database != nil {
			o.database.sink.StartOver()
		}
	} else if err != nil {
		return nil, err
	}
	var options []client.ConsumerOption
	if o.changeTopics {
		options = append(options, client.ChangeTopics())
	} else if err := checkTakeover(&state, &o.settings); err != nil {
		return nil, err
	}
	if onlyShows && !o.yes {
		if err := o.confirmTaking(ctx, c, &state); err != nil {
			return nil, err
		}
	}
	return log.Consumer(printingWarnings(ctx, c), name, o.settings, options...)
}

// printingWarnings returns a context that prints the warnings about a consumer.
func printingWarnings(ctx context.Context, c *console.Console) context.Context {
	w := &cli.Warner{Console: c}
	return client.OnWarning(ctx, func(warning oncelog.Warning) { w.Warn(warning) })
}

// await is join for a worker that creates and changes nothing.
func (o *consumeOptions) await(
	ctx context.Context, c *console.Console, log *client.Client, name string, onlyShows bool,
) (*client.Consumer, error) {
	consumer, err := log.AwaitConsumer(printingWarnings(ctx, c), name, func(err error) { c.Say("%v", err) })
	if err != nil || !onlyShows || o.yes {
		return consumer, err
	}
	return consumer, o.confirmTaking(ctx, c, &consumer.Consumer)
}

// checkTakeover returns an error if the settings would take events from the consumer. The nodes refuse
// that too, but this error comes before any question, and names the flag.
func checkTakeover(c *oncelog.Consumer, s *oncelog.ConsumerSettings) error {
	lost := query.DroppedEvents(&c.ConsumerSettings, s)
	switch {
	case lost == "":
		return nil
	case c.Asked.IsZero() && !hasWork(c):
		return fmt.Errorf("the consumer %s would no longer get the events of %s. "+
			"If this worker's flags are outdated, update them, or use --no-create instead. "+
			"To change the events of all workers, add --change-topics",
			c.Name, lost)
	case c.Asked.IsZero():
		left := "still has " + lagEvents(c.Lag)
		if c.Lag == 0 {
			left = "may still have events"
		}
		return fmt.Errorf("the consumer %s %s to do, and would skip those of %s. "+
			"If it belongs to another service, choose another name for this consumer. "+
			"To skip the events, add --change-topics",
			c.Name, left, lost)
	}
	return fmt.Errorf("another worker uses the consumer %s: "+
		"it asked for events %s ago, and would no longer get those of %s. "+
		"If it belongs to another service, choose another name for this consumer. "+
		"To change the events of all workers, add --change-topics",
		c.Name, waitText(c.Asked), lost)
}

// confirmTaking asks on a terminal whether events that are only shown may be marked as done.
func (o *consumeOptions) confirmTaking(ctx context.Context, c *console.Console, state *oncelog.Consumer) error {
	if c.Screen == nil {
		return nil
	}
	question := fmt.Sprintf("This shows the events of the consumer %s and marks them as done, "+
		"so its other workers won't get them.\n"+
		"To look at events without changing anything, run:\n  %s\nMark them as done? [y/N]",
		state.Name, o.lookCommand(state))
	return c.Confirm(ctx, question, "y", "Y", "yes", "Yes", "YES")
}

// lookCommand returns the command that shows the next events of a consumer without changing
// anything.
func (o *consumeOptions) lookCommand(state *oncelog.Consumer) string {
	words := []string{"oncelog", "events", "--limit", "20"}
	if state.Done > 0 {
		words = append(words, "--after", strconv.FormatUint(state.Done, 10))
	}
	if source := cmp.Or(o.settings.Source, state.Source); source != "" {
		words = append(words, "--source", source)
	}
	if state.Done == oncelog.Newest {
		words = []string{"oncelog", "tail"}
	}
	where := state.Where
	if o.settings.Where != nil {
		where = o.settings.Where
	}
	for _, condition := range where {
		words = append(words, "--where", condition)
	}
	topics := state.Topics
	if o.settings.Topics != nil {
		topics = o.settings.Topics
	}
	if len(topics) > 0 && !slices.Contains(topics, "*") {
		words = append(words, "--topic", flagtype.Join(topics...))
	}
	return shellwords.Join(append(words, o.Targets.Arguments()...))
}
