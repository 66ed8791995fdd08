package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewDismissCommand returns the command "oncelog dismiss".
func NewDismissCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "dismiss",
		Short: "Confirm that you have repeated the changes that a log has lost",
		Long: `Confirm that you have repeated the changes that a log has lost.

If one log was restored from a backup of another, only one of them continues.
It lacks what people have changed in the other one, such as erasures and revoked
tokens. "oncelog status" lists these changes until you dismiss them.

This command doesn't repeat anything. On a terminal, you must enter "dismiss" to
confirm.`,
		Example: `  oncelog status                   lists the changes to repeat
  oncelog dismiss`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return dismiss(cmd.Context(), c, &q, yes) },
	}
	q.Declare(cmd.Flags())
	cli.YesVar(cmd.Flags(), &yes)
	return cmd
}

func dismiss(ctx context.Context, c *console.Console, q *cli.ClientOptions, yes bool) error {
	var view oncelog.Cluster
	err := q.Run(ctx, func(ctx context.Context, log *client.Client) (err error) {
		view, err = log.Cluster(ctx)
		return err
	})
	if err != nil {
		return err
	}
	lost := view.LostChanges
	if q.Output != cli.OutputJSON {
		showLostChanges(c, lost)
	}
	var left []oncelog.LostChange
	if len(lost) > 0 {
		if !yes {
			const question = "Nothing will remind you of these changes again.\nTo confirm, enter dismiss:"
			if err := c.Confirm(ctx, question, "dismiss"); err != nil {
				return err
			}
		}
		if left, err = dismissChanges(ctx, q, lost); err != nil {
			return err
		}
	}
	switch {
	case q.Output == cli.OutputJSON:
		return c.PrintJSON(wire.Encode(wire.Dismissed{Left: left}))
	case len(left) > 0:
		return fmt.Errorf(`the node reports other lost changes now: "oncelog status" lists all %d`, len(left))
	case len(lost) == 0:
		c.Print("There are no lost changes.")
	default:
		c.Print("Dismissed.")
	}
	return nil
}

// dismissChanges has a timeout of its own, because the person may have read the list for a while.
func dismissChanges(
	ctx context.Context, q *cli.ClientOptions, lost []oncelog.LostChange,
) (left []oncelog.LostChange, err error) {
	ids := cli.NamesOf(lost, func(change oncelog.LostChange) string { return change.ID })
	err = q.Run(ctx, func(ctx context.Context, log *client.Client) (err error) {
		left, err = log.Dismiss(ctx, ids)
		return err
	})
	return left, err
}

// showLostChanges prints one line per change. A table could cut off the positions of an erasure.
func showLostChanges(c *console.Console, lost []oncelog.LostChange) {
	if len(lost) > 0 {
		c.Print("Changes to repeat:")
	}
	for _, change := range lost {
		c.Print("%s", c.Wrap(change.At.UTC().Format(time.RFC3339)+"  "+change.Text))
	}
}
