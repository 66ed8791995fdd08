package consume

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
)

func newConsumersDead(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := consumerCommand(&q, &cobra.Command{
		Use:   "dead NAME",
		Short: "Show, retry and remove the dead letters of a consumer",
		Long: `Show the dead letters of a consumer: events that it has stopped retrying.

A consumer with 10,000 dead letters delivers no events until you retry or remove
some. To process them with another command than the workers have, run
"oncelog consume NAME --dead -- COMMAND".`,
		Example: `  oncelog consumers dead mailer
  oncelog consumers dead retry mailer --all
  oncelog consumers dead remove mailer 54107`,
		Args: checkDeadArgs,
	}, func(ctx context.Context, log *client.Client, name string, _ []string) error {
		return showDead(ctx, c, q.Output, log, name)
	})
	cmd.AddCommand(newConsumersDeadRemove(c), newConsumersDeadRetry(c))
	return cmd
}

// checkDeadArgs shows the right command to those who expect other subcommands. These can't be
// aliases, because a consumer may have such a name.
func checkDeadArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 1 && slices.Contains([]string{"list", "ls", "show"}, args[0]):
		return cli.Usagef("to list the dead letters, run: %s %s", cmd.CommandPath(), shellwords.Join(args[1:]))
	case len(args) > 1 && slices.Contains([]string{"delete", "rm"}, args[0]):
		return cli.Usagef("to remove dead letters, run: %s remove %s", cmd.CommandPath(), shellwords.Join(args[1:]))
	}
	return cli.MaxArgs(1)(cmd, args)
}

func showDead(ctx context.Context, c *console.Console, output string, log *client.Client, name string) error {
	out := cli.NewRows(c, output, "id", "topic", "attempts", "since", "reason")
	defer out.Flush()
	for l, err := range log.DeadLetters(ctx, name) {
		if err != nil {
			return err
		}
		if !out.JSON {
			out.AddRow(l.ID, l.Topic, l.Attempts, l.GivenUpAt.UTC().Format(time.RFC3339), cli.Shorten([]byte(l.Reason)))
			continue
		}
		if err := out.AddJSON(func(dst []byte) []byte { return wire.AppendDeadLetter(dst, &l) }); err != nil {
			return err
		}
	}
	return nil
}

func newConsumersDeadRemove(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var all bool
	cmd := consumerCommand(&q, &cobra.Command{
		Use:   "remove NAME ID...|--all",
		Short: "Remove dead letters, or drop failing or postponed events",
		Long: `Remove dead letters, or drop events that keep failing or are postponed.

The consumer doesn't deliver these events again. They stay in the log.
--all only removes dead letters.`,
		Example: `  oncelog consumers dead remove mailer 54107 54113
  oncelog consumers dead remove mailer --all`,
	}, func(ctx context.Context, log *client.Client, name string, args []string) error {
		if all == (len(args) > 0) {
			return cli.Usagef("give the ids of the events, or --all for all dead letters, but not both: " +
				`"oncelog consumers dead NAME" and "oncelog consumers show NAME" list them`)
		}
		if all {
			return removeAllDead(ctx, c, q.Output, log, name)
		}
		ids, err := parseEventIDs(args)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if err := log.RemoveDeadLetter(ctx, name, id); err != nil {
				return err
			}
			// One line each, so that the output is true even if a later removal fails.
			cli.ShowRemoved(c, q.Output, map[string]any{"name": name, "id": id}, "%d is removed", id)
		}
		return nil
	})
	cmd.Flags().BoolVar(&all, "all", false, "remove all dead letters")
	return cmd
}

func removeAllDead(ctx context.Context, c *console.Console, output string, log *client.Client, name string) error {
	removed, err := log.RemoveAllDeadLetters(ctx, name)
	if err != nil {
		return err
	}
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(wire.Removed{Count: removed}))
	}
	c.Print("removed %s of %s", english.Count(removed, "dead letter"), name)
	return nil
}

func parseEventIDs(args []string) (ids []uint64, err error) {
	ids = make([]uint64, len(args))
	for i, text := range args {
		if ids[i], err = strconv.ParseUint(text, 10, 64); err != nil {
			return nil, cli.Usagef("%q is not the id of an event; give its position in the log, not its event_id", text)
		}
	}
	return ids, nil
}
