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
		Short: "Give dead letters back to the consumer's workers",
		Long: `Give dead letters back to the consumer's workers, with no attempt used.

They ignore their key's order. Nothing is published, so no other consumer gets
them again. Repeating the command only affects the events that are dead by then.`,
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
			return c.PrintJSON(wire.Encode(oncelog.Retried{Count: retried}))
		}
		s, err := log.ConsumerState(ctx, name)
		if err != nil {
			return err
		}
		c.Print("%s retries %s, and has %s left", name, english.Count(retried, "event"), english.Count(s.Dead, "dead letter"))
		printStuck(c, &s)
		return nil
	})
	cmd.Flags().BoolVar(&all, "all", false, "retry all dead letters")
	return cmd
}

// retry retries the dead letters that args name, or all of them, and returns their number.
func retry(ctx context.Context, log *client.Client, name string, args []string, all bool) (retried uint64, err error) {
	if all == (len(args) > 0) {
		return 0, cli.Usagef(`give either the ids of the events or --all: "oncelog consumers dead %s" lists them`, name)
	}
	if all {
		return log.RetryAllDeadLetters(ctx, name)
	}
	ids, err := parseEventIDs(args)
	if err != nil {
		return 0, err
	}
	for some := range slices.Chunk(ids, oncelog.MaxRetriedLetters) {
		n, err := log.RetryDeadLetters(ctx, name, some...)
		if err != nil {
			return retried, err
		}
		retried += n
	}
	return retried, nil
}
