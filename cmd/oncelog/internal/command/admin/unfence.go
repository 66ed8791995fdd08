package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewUnfenceCommand returns the command "oncelog unfence".
func NewUnfenceCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var force, yes bool
	cmd := &cobra.Command{
		Use:   "unfence",
		Short: "Let a log that has yielded to another one accept events again",
		Long: `Let a log that has yielded to another one accept events again.

If one log was restored from a backup of another, only one of them accepts
events. The other one is fenced, even after a restart. "oncelog status" shows
whether a log is fenced, and why.

If the wrong log is fenced, stop the other one, and run this command with any
node of the fenced log in --targets. The other log is then fenced instead when
it starts again. Events that only the other log has aren't copied.

On a terminal, you must enter "unfence" to confirm.`,
		Example: `  oncelog unfence --targets http://10.0.0.1:8080
  oncelog unfence --force          the other log can't be stopped`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				const question = "This log will continue without the events that only the other log has.\n" +
					"To confirm, enter unfence:"
				if err := c.Confirm(cmd.Context(), question, "unfence"); err != nil {
					return err
				}
			}
			return q.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				u, err := log.Unfence(ctx, force)
				if err != nil {
					return err
				}
				if q.Output == cli.OutputJSON {
					return c.PrintJSON(wire.Encode(u))
				}
				_, err = fmt.Fprint(c.Out, describeUnfenced(u))
				return err
			})
		},
	}
	q.Declare(cmd.Flags())
	cli.YesVar(cmd.Flags(), &yes)
	cmd.Flags().BoolVar(&force, "force", false, "continue even if the other log is accepting events, too")
	return cmd
}

func describeUnfenced(u oncelog.Unfenced) string {
	text := "This log isn't fenced. Nothing has changed.\n"
	if u.InsteadOf != "" {
		text = fmt.Sprintf("This log continues instead of cluster %s.\n", u.InsteadOf)
	}
	if !u.Accepting {
		text += "It doesn't accept events yet: \"oncelog status\" shows why.\n"
	}
	return text
}
