package consume

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

func newConsumersDeadRetry(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var all bool
	cmd := q.Command(&cobra.Command{
		Use:   "retry NAME ID...|--all",
		Short: "Retry dead letters, or run postponed events now",
		Long: `Give dead letters back to the consumer's workers, with no attempt used.
With its ID, a postponed event runs now. So does an event that was set aside for
over a minute after a failure, which keeps its attempts. --all only affects dead
letters.

If the consumer has a key or one lane, these events wait for their lane, so two
events of one key never run at the same time. Nothing is published, so no other
consumer gets them again. If retention has removed the event of a dead letter,
the letter stays as it is.`,
		Example: `  oncelog consumers dead retry mailer 54107 54113
  oncelog consumers dead retry mailer --all`,
		ValidArgsFunction: completeConsumer(&q.Targets),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 && !all { // This is "consumers dead NAME" if a consumer has that name.
			if _, err := log.ConsumerState(ctx, "retry"); !errors.Is(err, oncelog.ErrNotFound) {
				return showDead(ctx, c, q.Output, log, "retry")
			}
		}
		name, err := consumerName(args)
		if err != nil {
			return err
		}
		retried, err := retry(ctx, log, name, args[1:], all)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return c.PrintJSON(wire.Encode(retried))
		}
		s, err := log.ConsumerState(ctx, name)
		if err != nil {
			return err
		}
		c.Print("%s retries %s, and has %s left", name, english.Count(retried.Count, "event"), english.Count(s.Dead, "dead letter"))
		printGone(c, name, retried.Gone)
		if len(args) > 1 && retried == (oncelog.Retried{}) {
			c.Say("%s\n  oncelog get %s --jobs", c.Wrap("only dead letters and events that wait for a date can run now; to see an event's state, run:"), args[1])
		}
		printStuck(c, &s)
		return nil
	})
	cmd.Flags().BoolVar(&all, "all", false, "retry all dead letters")
	return cmd
}

// printGone explains why some dead letters weren't retried.
func printGone(c *console.Console, name string, gone uint64) {
	if gone == 0 {
		return
	}
	text := english.Count(gone, "dead letter") + " can't be retried, because retention has removed the events, " +
		"or the consumer no longer selects them. To see the letters, run:"
	c.Print("%s\n  oncelog consumers dead %s", c.Paint(console.Orange, c.Wrap(text)), name)
}

// retry retries the events that args name, or all dead letters.
func retry(ctx context.Context, log *client.Client, name string, args []string, all bool) (retried oncelog.Retried, err error) {
	if all == (len(args) > 0) {
		return retried, cli.Usagef(`give either the ids of the events or --all: "oncelog consumers dead %s" lists them`, name)
	}
	if all {
		return log.Retry(ctx, name, wire.Retry{All: true})
	}
	ids, err := parseEventIDs(args)
	if err != nil {
		return retried, err
	}
	for some := range slices.Chunk(ids, oncelog.MaxRetriedLetters) {
		part, err := log.Retry(ctx, name, wire.Retry{IDs: some})
		if err != nil {
			return retried, err
		}
		retried.Count += part.Count
		retried.Gone += part.Gone
	}
	return retried, nil
}
